import Coherence
import Support

/// The table that merges a peer's own requests for a block. A load outlives its waiters: the block
/// still reaches the cache if the READ that needed it has already timed out or failed.
///
/// Only the owner of a load finishes it. That is the caller that started it, until `beginFetch`,
/// and then the caller whose `endFetch` succeeds. The lock may be taken inside the exchange's.
final class BlockLoads: Sendable {
  typealias Completion = @Sendable (_ index: UInt32, Result<LoadedBlock, BlockFailure>) -> Void

  /// What a caller of `join` has to do next.
  enum Step { case start, wait, promoteFetch, fail }

  private struct Load: Sendable {
    var waiters: [Completion] = []
    let expectedBytes: Int?
    /// Whether the load started as a prefetch.
    var isPrefetch = false
    /// Whether a reader is waiting, which gives the load priority over prefetches.
    var isDemand = false
    /// When the block was requested over the network; nil unless that request is pending.
    var fetchingSince: Instant?
  }

  private struct State: Sendable {
    var loads: [BlockKey: Load] = [:]
    /// The number of loads that started as a prefetch, by export.
    var prefetchCounts: [UInt32: Int] = [:]

    mutating func countPrefetch(of key: BlockKey, _ change: Int) {
      let count = prefetchCounts[key.version.file.export, default: 0] + change
      prefetchCounts[key.version.file.export] = count > 0 ? count : nil
    }
  }

  /// The maximum number of READs that wait for one block. Further READs fail.
  private static let waiterLimit = 4096
  /// The maximum number of prefetches in flight for one export. Further prefetches are skipped.
  private static let prefetchLimit = 1024
  private static let loadLimit = 8192

  private let state = TableLock(State())

  var count: Int { state.withLock { $0.loads.count } }
  var keys: [BlockKey] { state.withLock { Array($0.loads.keys) } }
  func contains(_ key: BlockKey) -> Bool { state.withLock { $0.loads[key] != nil } }
  func isDemand(_ key: BlockKey) -> Bool { state.withLock { $0.loads[key]?.isDemand == true } }
  func isFetching(_ key: BlockKey) -> Bool {
    state.withLock { $0.loads[key]?.fetchingSince != nil }
  }

  /// Adds a waiter to a block's load, unless the result is `fail`.
  func join(_ key: BlockKey, of file: BlockFile, isDemand: Bool, _ waiter: @escaping Completion)
    -> Step
  {
    state.withLock { state in
      if let load = state.loads[key] {
        guard load.waiters.count < Self.waiterLimit else { return .fail }
        state.loads[key]?.waiters.append(waiter)
        guard isDemand, !load.isDemand else { return .wait }
        state.loads[key]?.isDemand = true
        return load.fetchingSince == nil ? .wait : .promoteFetch
      }
      guard state.loads.count < Self.loadLimit else { return .fail }
      state.loads[key] = Load(
        waiters: [waiter], expectedBytes: file.expectedBytes(ofBlock: key.index), isDemand: isDemand
      )
      return .start
    }
  }

  /// Adds a load without waiters, and returns whether the caller must start it.
  func addPrefetch(_ key: BlockKey, of file: BlockFile) -> Bool {
    state.withLock { state in
      guard state.loads[key] == nil, state.loads.count < Self.loadLimit / 2,
        state.prefetchCounts[key.version.file.export, default: 0] < Self.prefetchLimit
      else { return false }
      state.loads[key] = Load(
        expectedBytes: file.expectedBytes(ofBlock: key.index), isPrefetch: true)
      state.countPrefetch(of: key, 1)
      return true
    }
  }

  /// Records that a load now waits for the network.
  func beginFetch(_ key: BlockKey, now: Instant) {
    state.withLock { $0.loads[key]?.fetchingSince = now }
  }

  /// Takes over a load that waits for the network, and returns when it began to wait. The result is
  /// nil for a duplicate, and for a block that was fetched only for other peers.
  func endFetch(_ key: BlockKey) -> Instant? {
    state.withLock { $0.loads[key]?.fetchingSince.take() }
  }

  /// Removes a load and calls its waiters. The caller must not hold a lock.
  func finish(_ key: BlockKey, _ result: Result<LoadedBlock, BlockFailure>) {
    let load = state.withLock { state in
      let load = state.loads.removeValue(forKey: key)
      if load?.isPrefetch == true { state.countPrefetch(of: key, -1) }
      return load
    }
    guard let load else { return }
    var result = result
    // If the block was signed for a different file size than the grant's, the file was growing.
    if case .success(let block) = result, let size = load.expectedBytes,
      block.bytes.readableBytes != size
    {
      result = .failure(.unavailable)
    }
    for waiter in load.waiters { waiter(key.index, result) }
  }
}

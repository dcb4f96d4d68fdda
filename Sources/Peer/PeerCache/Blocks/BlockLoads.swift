import ClusterWire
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

  /// The loads of one export. They wait in the same queues, here and at their sources.
  private struct Export: Sendable {
    var count = 0
    /// The number of loads that started as a prefetch.
    var prefetchCount = 0
    /// The size of the blocks that are requested over the network.
    var fetchingBytes = 0
    /// When a load last succeeded, and when one last did so over the network.
    var loadedAt = Instant.zero
    var fetchedAt = Instant.zero
  }

  private struct State: Sendable {
    var loads: [BlockKey: Load] = [:]
    /// The exports that have loads.
    private var exports: [UInt32: Export] = [:]

    subscript(exportOf key: BlockKey) -> Export {
      get { exports[key.version.file.export] ?? Export() }
      set { exports[key.version.file.export] = newValue.count > 0 ? newValue : nil }
    }

    mutating func add(_ load: Load, for key: BlockKey) {
      loads[key] = load
      self[exportOf: key].count += 1
      if load.isPrefetch { self[exportOf: key].prefetchCount += 1 }
    }

    /// Sets when a block was requested over the network, and returns the previous value.
    mutating func setFetching(_ key: BlockKey, since: Instant?) -> Instant? {
      guard let load = loads[key] else { return nil }
      let change = (since == nil ? 0 : 1) - (load.fetchingSince == nil ? 0 : 1)
      self[exportOf: key].fetchingBytes += change * (load.expectedBytes ?? 0)
      loads[key]?.fetchingSince = since
      return load.fetchingSince
    }

    /// - Parameter source: where the block came from, or nil if the load has failed.
    mutating func remove(_ key: BlockKey, source: BlockSource?, now: Instant) -> Load? {
      guard let load = loads.removeValue(forKey: key) else { return nil }
      var export = self[exportOf: key]
      export.count -= 1
      if load.isPrefetch { export.prefetchCount -= 1 }
      if source != nil { export.loadedAt = now }
      if source == .peer || source == .mds { export.fetchedAt = now }
      self[exportOf: key] = export
      return load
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

  /// Returns when the queue in which a block's load waits last moved, or nil if it has no load.
  /// Reads from disk say nothing about a load that waits for the network.
  func lastProgress(of key: BlockKey) -> Instant? {
    state.withLock { state in
      let export = state[exportOf: key]
      return state.loads[key].map { $0.fetchingSince == nil ? export.loadedAt : export.fetchedAt }
    }
  }

  /// Returns the size of an export's blocks that are requested over the network.
  func fetchingBytes(inExportOf key: BlockKey) -> Int {
    state.withLock { $0[exportOf: key].fetchingBytes }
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
      let size = file.expectedBytes(of: key.index)
      state.add(Load(waiters: [waiter], expectedBytes: size, isDemand: isDemand), for: key)
      return .start
    }
  }

  /// Adds a load without waiters, and returns whether the caller must start it.
  func addPrefetch(_ key: BlockKey, of file: BlockFile) -> Bool {
    state.withLock { state in
      guard state.loads[key] == nil, state.loads.count < Self.loadLimit / 2,
        state[exportOf: key].prefetchCount < Self.prefetchLimit
      else { return false }
      let size = file.expectedBytes(of: key.index)
      state.add(Load(expectedBytes: size, isPrefetch: true), for: key)
      return true
    }
  }

  /// Records that a load now waits for the network.
  func beginFetch(_ key: BlockKey, now: Instant) {
    state.withLock { _ = $0.setFetching(key, since: now) }
  }

  /// Takes over a load that waits for the network, and returns when it began to wait. The result is
  /// nil for a duplicate, and for a block that was fetched only for other peers.
  func endFetch(_ key: BlockKey) -> Instant? {
    state.withLock { $0.setFetching(key, since: nil) }
  }

  /// Removes a load and calls its waiters. The caller must not hold a lock.
  func finish(_ key: BlockKey, _ result: Result<LoadedBlock, BlockFailure>) {
    let now = MonotonicClock.now()
    let load = state.withLock { $0.remove(key, source: try? result.get().source, now: now) }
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

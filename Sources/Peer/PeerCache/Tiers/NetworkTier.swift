import BlockStore
import ClusterWire
import NIOCore
import Support
import Swarm

/// The other peers and the MDS. `Exchange` chooses among them, and `BlockExchange` verifies and
/// caches what arrives. This tier accepts every block, so it is the last.
///
/// A fetch starts when the write queue will have room for its blocks. A block that finds the queue
/// full is not cached, so the next node would get it from the MDS again.
///
/// The blocks in transit count as queued, but only against their own export, whose server may hang.
final class NetworkTier: BlockTier {
  /// Blocks of one chunk. Each has an entry in `BlockLoads`, which bounds their number.
  private struct Fetch: Sendable {
    let keys: [BlockKey]
    let file: BlockFile
    /// Since when a reader has waited for it.
    var demandedAt: Instant?
    var isCounted = false

    /// Readers go first, and among them those of smaller files, so that a program can start while
    /// a model is loading.
    var rank: (Int, UInt64) { (demandedAt == nil ? 1 : 0, min(file.size, 64 << 20)) }
  }

  private static let interval = TimeAmount.milliseconds(10)

  private let exchange: BlockExchange
  private let waitLimit: Duration
  /// Nil unless a call of `release` is scheduled or running.
  private let waiting = TableLock<[Fetch]?>(nil)

  init(exchange: BlockExchange, waitLimit: Duration) {
    self.exchange = exchange
    self.waitLimit = waitLimit
  }

  func contains(_ key: BlockKey) -> Bool { false }

  func load(_ request: TierRequest, else next: @escaping Fallback) {
    // A block that the cache has lost has already waited for the disk once.
    guard !request.isRetry else { return exchange.fetch(request.keys, of: request.file) }
    fetch(request.keys, of: request.file, isDemand: request.isDemand)
  }

  func promote(_ key: BlockKey, of file: BlockFile) { exchange.promote(key, of: file) }

  /// Calls `BlockExchange.fetch`, now or later.
  private func fetch(_ keys: [BlockKey], of file: BlockFile, isDemand: Bool) {
    guard !keys.isEmpty else { return }
    let backlogBytes = exchange.store.backlogBytes
    let isNext = !isBehind(backlogBytes) || waiting.withLock { $0 == nil }
    // A program that reads small files in turn would wait for each, and spare the disk little.
    if file.size <= 64 << 10 || isNext && fits(keys, of: file, isDemand, after: backlogBytes) {
      return exchange.fetch(keys, of: file)
    }
    let chunks = Dictionary(grouping: keys) { Chunk(of: $0) }.sorted { $0.key < $1.key }
    let isFirst = waiting.withLock { waiting in
      let earlier = waiting.take()
      waiting = (earlier ?? []) + chunks.map { Fetch(keys: $0.value, file: file) }
      return earlier == nil
    }
    if isFirst { scheduleRelease() }
  }

  private func isBehind(_ backlogBytes: Int) -> Bool {
    backlogBytes > exchange.memory.budget.writeQueueBytes / 4
  }

  /// The last eighth of the queue is left for small files and for the fetches of other peers.
  private func fits(
    _ keys: [BlockKey], of file: BlockFile, _ isDemand: Bool, after backlogBytes: Int
  ) -> Bool {
    if isDemand, !isBehind(backlogBytes) { return true }
    let comingBytes =
      exchange.loads.fetchingBytes(inExportOf: keys[0]) + keys.count * file.blockBytes
    return backlogBytes + comingBytes
      <= exchange.memory.budget.writeQueueBytes / 8 * (isDemand ? 7 : 5)
  }

  /// Whether a fetch starts even without room. A READ times out if its export makes no progress,
  /// so the fetch then waits only a third as long.
  private func isDue(_ fetch: Fetch, now: Instant) -> Bool {
    guard let since = fetch.demandedAt, now - since >= waitLimit / 3 else { return false }
    let movedAt = exchange.loads.lastProgress(of: fetch.keys[0]) ?? since
    return now - since >= waitLimit || now - movedAt >= waitLimit / 3
  }

  private func scheduleRelease() {
    exchange.control.loop.scheduleTask(in: Self.interval) { self.release() }
  }

  private func release() {
    let now = MonotonicClock.now()
    var fetches = waiting.withLock { waiting in
      defer { waiting = [] }
      return waiting ?? []
    }
    for index in fetches.indices where fetches[index].demandedAt == nil {
      guard fetches[index].keys.contains(where: exchange.loads.isDemand) else { continue }
      fetches[index].demandedAt = now
    }
    var backlogBytes = exchange.store.backlogBytes
    if isBehind(backlogBytes), fetches.contains(where: { $0.demandedAt != nil }) {
      exchange.counters.waits.recordDelay(now: now)
    }
    var kept: [Fetch] = []
    for var fetch in fetches.sorted(by: { $0.rank < $1.rank }) {
      if !fetch.isCounted, isBehind(backlogBytes) {
        fetch.isCounted = true
        exchange.counters.delayedBlocks.wrappingAdd(fetch.keys.count, ordering: .relaxed)
      }
      let isDemand = fetch.demandedAt != nil
      if isDue(fetch, now: now) || fits(fetch.keys, of: fetch.file, isDemand, after: backlogBytes) {
        exchange.fetch(fetch.keys, of: fetch.file)
        backlogBytes = exchange.store.backlogBytes
      } else {
        kept.append(fetch)
      }
    }
    let isMore = waiting.withLock { waiting in
      kept += waiting ?? []
      waiting = kept.isEmpty ? nil : kept
      return !kept.isEmpty
    }
    if isMore { scheduleRelease() }
  }
}

import Dispatch
import PeerCache
import PeerNFS
import Synchronization
import Telemetry

extension Problem.Kind {
  static let cacheDirectoryLost = Self(
    "cache_directory_lost",
    summary: "the cache directory was removed, emptied or replaced while the peer was running",
    remedy: "exclude cache.path from cleanup jobs; the peer sets it up again by itself")
  static let cacheDirectoryUnusable = Self(
    "cache_directory_unusable",
    summary: "the cache directory cannot be set up, so nothing is cached on disk",
    remedy: "mount or create cache.path; the peer retries every second")
}

/// Watches the cache directory and, if it is lost, repeats the peer's startup initialization of it.
final class CacheDirectoryMonitor: Sendable {
  private let path: String
  private let exchange: BlockExchange
  private let identity: PeerIdentity
  private let service: ServiceSwitch
  private let problems: ProblemTracker
  /// A queue of its own, because a check blocks for as long as the disk does.
  private let queue = DispatchQueue(label: "p2pnfs.CacheDirectoryMonitor")
  private let isChecking = Atomic<Bool>(false)
  /// The store's `reopenCount` at the last check. A slow first opening ends between two checks.
  private let knownReopenCount: Atomic<Int>

  init(
    path: String, exchange: BlockExchange, identity: PeerIdentity, service: ServiceSwitch,
    problems: ProblemTracker
  ) {
    self.path = path
    self.exchange = exchange
    self.identity = identity
    self.service = service
    self.problems = problems
    knownReopenCount = Atomic(exchange.store.reopenCount.load(ordering: .acquiring))
  }

  /// Starts a check unless one is running. Call it once a second; it never blocks.
  func tick() {
    exchange.store.checkWriter()
    // Wait for the initial load of the cache. If it finished after a loss was handled, it would
    // advertise the lost blocks.
    guard exchange.held.hasLoaded.load(ordering: .acquiring),
      !isChecking.exchange(true, ordering: .acquiring)
    else { return }
    queue.async {
      self.check()
      self.isChecking.store(false, ordering: .releasing)
    }
  }

  private func check() {
    switch exchange.store.checkDirectory() {
    case .lost:
      problems.report(Problem(.cacheDirectoryLost, subject: path), for: Problem.recurrence)
      forgetBlocksInMemory()
    case .unusable(let error):
      problems.report(Problem(.cacheDirectoryUnusable, subject: path, detail: "\(error)"))
    case .intact, .restored:
      problems.resolve(.cacheDirectoryUnusable, subject: path)
      let count = exchange.store.reopenCount.load(ordering: .acquiring)
      let isNew = knownReopenCount.exchange(count, ordering: .relaxed) != count
      if isNew || identity.isUnsaved { saveFiles() }
      if isNew { exchange.held.loadHoldings() }
    }
  }

  /// Stops advertising the lost blocks. Their copies in memory go as well: a block that is served
  /// from memory is never fetched again, so it would not return to the disk or to other peers.
  private func forgetBlocksInMemory() { _ = exchange.held.forget { _ in true } }

  private func saveFiles() {
    identity.save()
    service.save()
  }
}

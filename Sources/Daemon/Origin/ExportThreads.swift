import DequeModule
import Dispatch
import NIOPosix
import Support

/// Worker threads for blocking I/O, with a separate pool for each busy export. A
/// slow or hung file system therefore does not delay the others.
///
/// An export keeps its pool while it has work and then releases it for reuse. A pool that stays
/// unused ends, and pools are small once there are many threads.
///
/// Each client or peer may use three quarters of a
/// pool, and those with queued work take turns. Work is rejected instead of queued if the export
/// makes no progress for `timeLimit`, or is slow and has a long queue, because it would tie up
/// client slots and memory that all exports share.
package final class ExportThreads: Sendable {
  /// Tells a work item whether to run.
  package enum Turn: Sendable {
    /// Run the work on the calling thread.
    case now
    /// The export is unresponsive. Fail without blocking.
    case silent
    /// The server is stopping.
    case never
  }

  package typealias Work = @Sendable (Turn) -> Void

  /// How long an export may make no progress before its queued work is rejected.
  static let timeLimit = Duration.seconds(5)

  /// The number of threads beyond which a new pool has only `smallPoolThreads`. Refusing it would
  /// let hung exports block the others.
  package static let threadBudget = 1024
  private static let smallPoolThreads = 4
  /// The size of the pools while the MDS exports a filer. Each call in flight there takes a thread.
  private static let filerPoolThreads = 64
  /// The upper half of the queue of an export during an outage.
  private static let outageQueue = UInt64(UInt32.max) << 32
  /// How long an unused pool keeps its threads.
  private static let idleTime = Duration.seconds(60)

  /// A call to a file system counts as slow if it takes longer than this.
  private static let slowTime = Duration.milliseconds(500)
  /// The maximum queue of a slow export. Each request holds 1 MiB of the `ConnectionBudget`.
  private static let slowQueueLimit = 128

  /// A client ID or a member ID; nil for the server's own work.
  package typealias Owner = UInt64?

  /// One owner's work on one export.
  private struct Share {
    /// When each running work item started.
    var running: [Instant] = []
    var waiting = Deque<Work>()
    /// When a work item last finished, or when the first one was submitted.
    var progress: Instant
  }

  /// A work item that has been given a thread.
  private struct Started {
    let work: Work
    let owner: Owner
    let time: Instant
  }

  /// The thread pool and queues of a busy export.
  private struct ExportPool {
    let pool: NIOThreadPool
    let threadCount: Int
    /// When a work item last finished, or when the first one started.
    var progress: Instant
    var busyCount = 0, waitingCount = 0
    var shares: [Owner: Share] = [:]
    /// Owners whose requests are waiting, in round-robin order.
    var turns = Deque<Owner>()

    /// Whether an owner may use no further thread. A peer's session has 32 slots.
    private func isAtLimit(_ owner: Owner) -> Bool {
      owner != nil && shares[owner]?.running.count ?? 0 >= min(24, max(1, threadCount * 3 / 4))
    }

    /// Whether an owner's work would wait for threads that make no progress.
    func isStuck(_ owner: Owner, now: Instant) -> Bool {
      busyCount == threadCount && now - progress > timeLimit
        || isAtLimit(owner) && now - (shares[owner]?.progress ?? now) > timeLimit
    }

    mutating func enter(_ work: @escaping Work, _ owner: Owner, isSlow: Bool, now: Instant)
      -> Destination
    {
      guard busyCount == threadCount || isAtLimit(owner) else {
        shares[owner, default: Share(progress: now)].running.append(now)
        busyCount += 1
        return .thread(pool)
      }
      let isFull = isSlow && owner != nil && waitingCount >= slowQueueLimit
      guard !isFull, !isStuck(owner, now: now) else { return .nowhere(.silent) }
      if shares[owner]?.waiting.isEmpty != false { turns.append(owner) }
      shares[owner, default: Share(progress: now)].waiting.append(work)
      waitingCount += 1
      return .queue
    }

    /// Records that a thread has finished a work item, and returns its next one, if any.
    mutating func next(after ended: Started, now: Instant) -> Started? {
      progress = now
      shares[ended.owner]?.progress = now
      if let index = shares[ended.owner]?.running.firstIndex(of: ended.time) {
        shares[ended.owner]?.running.remove(at: index)
      }
      defer { releaseIfUnused(ended.owner) }
      guard let turn = turns.firstIndex(where: { !isAtLimit($0) }),
        case let owner = turns.remove(at: turn), let work = shares[owner]?.waiting.popFirst()
      else {
        busyCount -= 1
        return nil
      }
      waitingCount -= 1
      shares[owner]?.running.append(now)
      if shares[owner]?.waiting.isEmpty == false { turns.append(owner) }
      return Started(work: work, owner: owner, time: now)
    }

    /// Removes the queued work that is stuck, or all of it if `now` is nil.
    mutating func takeWaiting(stuckAt now: Instant?) -> [Work] {
      var taken: [Work] = []
      for owner in exchange(&turns, with: []) {
        if let now, !isStuck(owner, now: now) {
          turns.append(owner)
        } else {
          taken += shares[owner]?.waiting ?? []
          shares[owner]?.waiting = []
          releaseIfUnused(owner)
        }
      }
      waitingCount -= taken.count
      return taken
    }

    private mutating func releaseIfUnused(_ owner: Owner) {
      if shares[owner].map({ $0.running.isEmpty && $0.waiting.isEmpty }) == true {
        shares[owner] = nil
      }
    }

    /// When the oldest running request of a client or peer started. The server's own work may take
    /// long, so it counts only if it occupies all threads.
    var blockedSince: Instant? {
      let oldest = shares.lazy.compactMap { $0.key == nil ? nil : $0.value.running.first }.min()
      return oldest ?? (busyCount == threadCount ? progress : nil)
    }
  }

  /// The destination of a work item.
  private enum Destination {
    case thread(NIOThreadPool)
    case queue
    case nowhere(Turn)
    /// A new pool must be started first.
    case newThreads
  }

  private struct Table {
    var pools: [UInt64: ExportPool] = [:]
    var idle: [ExportPool] = []
    /// The size of a new pool.
    var threadCount: Int
    var threadTotal = 0
    var isStopped = false
    /// For each export, the requests that have finished in this period and how many were slow.
    var finished: [UInt64: (count: Int, slowCount: Int)] = [:]
    var periodStart = Instant.zero
    var slow: Set<UInt64> = []
    /// See `setOutages`.
    var outages: Set<UInt64> = []

    mutating func enter(
      _ work: @escaping Work, _ export: UInt64, _ owner: Owner, budget: Int, now: Instant
    ) -> Destination {
      guard !isStopped else { return .nowhere(.never) }
      let fits = idle.last?.threadCount ?? 0 >= threadCount || threadTotal >= budget
      if pools[export] == nil, fits, var pool = idle.popLast() {
        pool.progress = now
        pools[export] = pool
      }
      let isSlow = slow.contains(export)
      return pools[export]?.enter(work, owner, isSlow: isSlow, now: now) ?? .newThreads
    }

    mutating func next(_ export: UInt64, after ended: Started, now: Instant) -> Started? {
      if ended.owner != nil {
        let (count, slowCount) = finished[export] ?? (0, 0)
        finished[export] = (count + 1, slowCount + (now - ended.time > slowTime ? 1 : 0))
      }
      let next = pools[export]?.next(after: ended, now: now)
      if pools[export]?.busyCount == 0, let unused = pools.removeValue(forKey: export) {
        // Small pools are reused last.
        idle.insert(unused, at: unused.threadCount < idle.last?.threadCount ?? 0 ? 0 : idle.count)
      }
      return next
    }

    /// Removes the queued work that is stuck, or all of it if `now` is nil.
    mutating func takeWaiting(stuckAt now: Instant?) -> [Work] {
      Array(pools.keys).flatMap { pools[$0]?.takeWaiting(stuckAt: now) ?? [] }
    }
  }

  private let table: TableLock<Table>
  private let threadCount: Int
  private let budget: Int
  private let now: @Sendable () -> Instant

  /// - Parameters:
  ///   - threadCount: the number of threads per export.
  ///   - budget: see `threadBudget`.
  ///   - now: a monotonic clock.
  package init(threadCount: Int, budget: Int = threadBudget, now: @escaping @Sendable () -> Instant)
  {
    self.budget = budget
    self.threadCount = threadCount
    self.now = now
    table = TableLock(Table(threadCount: threadCount))
  }

  /// Sets whether any export is of a filer. An export gets its new pool when it is next idle.
  package func setHasFilers(_ hasFilers: Bool) {
    table.withLock { $0.threadCount = max(threadCount, hasFilers ? Self.filerPoolThreads : 0) }
  }

  /// Sets the exports whose cached state is served while their filers are out of reach. Their new
  /// work gets other threads, because changes that began earlier keep theirs until the end.
  package func setOutages(_ exports: [UInt32]) {
    table.withLock { $0.outages = Set(exports.map { UInt64($0) }) }
  }

  /// Queues work on the threads of an export. If the work is rejected, the closure is called on the
  /// calling thread, with an argument that indicates the rejection.
  /// - Parameter export: the ID of an export, or a result of `MetadataOperations.queue(for:)`.
  package func submit(_ export: UInt64, for owner: Owner = nil, _ work: @escaping Work) {
    let now = now()
    while true {
      let (export, destination) = table.withLock { table in
        let queue = table.outages.contains(export) ? export | Self.outageQueue : export
        return (queue, table.enter(work, queue, owner, budget: budget, now: now))
      }
      switch destination {
      case .thread(let pool):
        return start(Started(work: work, owner: owner, time: now), export, on: pool)
      case .queue: return
      case .nowhere(let turn): return work(turn)
      case .newThreads: addThreads()
      }
    }
  }

  private func start(_ first: Started, _ export: UInt64, on pool: NIOThreadPool) {
    pool.submit { state in
      guard case .active = state else { return first.work(.never) }
      var next: Started? = first
      while let started = next {
        started.work(.now)
        let now = self.now()
        next = self.table.withLock { $0.next(export, after: started, now: now) }
      }
    }
  }

  private func addThreads() {
    let count = table.withLock { table in
      let count = min(table.threadCount, table.threadTotal < budget ? .max : Self.smallPoolThreads)
      table.threadTotal += count
      return count
    }
    let pool = NIOThreadPool(numberOfThreads: count)
    let unused = ExportPool(pool: pool, threadCount: count, progress: now())
    pool.start()
    let isStopped = table.withLock { table in
      if !table.isStopped { table.idle.append(unused) }
      return table.isStopped
    }
    if isStopped { pool.shutdownGracefully(queue: .global()) { _ in } }
  }

  /// Rejects queued work that is stuck, and updates `slowExports`. Call it about once a second.
  package func tick() {
    let now = now()
    let stuck = table.withLock { table in
      if now - table.periodStart >= Self.timeLimit {
        let finished = exchange(&table.finished, with: [:])
        table.slow = Set(finished.filter { $1.count >= 3 && 2 * $1.slowCount > $1.count }.keys)
        table.periodStart = now
      }
      return table.takeWaiting(stuckAt: now)
    }
    for work in stuck { work(.silent) }
    let ended = table.withLock { table in
      let ended = table.idle.filter { now - $0.progress > Self.idleTime }
      table.idle.removeAll { now - $0.progress > Self.idleTime }
      for unused in ended { table.threadTotal -= unused.threadCount }
      return ended.map(\.pool)
    }
    for pool in ended { pool.shutdownGracefully(queue: .global()) { _ in } }
  }

  /// The number of threads in all pools.
  var threadTotal: Int { table.withLock { $0.threadTotal } }

  /// The exports on which most of the recent requests took more than half a second.
  package var slowExports: Set<UInt64> { table.withLock { $0.slow } }

  /// Returns the exports on which a request has been blocked for longer than `timeLimit`, each with
  /// the duration of its stall.
  package func silent(for timeLimit: Duration) -> [(export: UInt64, since: Duration)] {
    let now = now()
    return table.withLock { table in
      table.pools.compactMap { export, pool in
        pool.blockedSince.flatMap { now - $0 > timeLimit ? (export, now - $0) : nil }
      }
    }
  }

  /// Stops all threads and waits for running work, except on unresponsive exports, where it may
  /// never finish.
  package func stop() async {
    let now = now()
    let (responsive, others, waiting) = table.withLock { table in
      table.isStopped = true
      let pools = Dictionary(grouping: table.pools) {
        now - ($0.value.blockedSince ?? $0.value.progress) > Self.timeLimit
      }
      .mapValues { $0.map(\.value.pool) }
      return (
        table.idle.map(\.pool) + (pools[false] ?? []), pools[true] ?? [],
        table.takeWaiting(stuckAt: nil)
      )
    }
    for work in waiting { work(.never) }
    for pool in others { pool.shutdownGracefully(queue: .global()) { _ in } }
    for pool in responsive { try? await pool.shutdownGracefully() }
  }
}

extension ExportThreads {
  package var tableSizes: [TableSize] {
    [
      TableSize(
        "export_work", table.withLock { $0.pools.values.reduce(0) { $0 + $1.waitingCount } })
    ]
  }
}

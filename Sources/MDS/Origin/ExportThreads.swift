import DequeModule
import Dispatch
import NIOPosix
import Support

/// Worker threads for blocking I/O, of which each export may use a limited number. A slow or hung
/// file system therefore does not delay the others.
///
/// Threads start when work needs them, and end when they stay unused. Each client or peer may use
/// three quarters of an export's threads, and those with queued work take turns. Work is rejected
/// instead of queued if the export makes no progress for `timeLimit`, or is slow and has a long
/// queue, because it would tie up client slots and memory that all exports share.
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

  /// The filer of an export.
  package struct Filer: Hashable, Sendable {
    let host: String
    /// Whether cached state is served in its place. The export's new work then gets other threads,
    /// because changes that began earlier keep theirs until the end.
    let isOutOfReach: Bool

    package init(host: String, isOutOfReach: Bool) {
      self.host = host
      self.isOutOfReach = isOutOfReach
    }
  }

  /// How long an export may make no progress before its queued work is rejected.
  static let timeLimit = Duration.seconds(5)

  /// The number of threads in use beyond which an export gets only `smallPoolThreads`. None would
  /// let hung exports block the others.
  package static let threadBudget = 1024
  private static let smallPoolThreads = 4
  /// The threads of a filer's export, where each call in flight takes one, and those of one owner.
  private static let filerThreads = (export: 512, owner: 48)
  /// The upper half of the queue of an export during an outage.
  private static let outageQueue = UInt64(UInt32.max) << 32
  /// How long an unused thread is kept.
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

  /// The running and queued work of a busy export.
  private struct ExportPool {
    /// The most threads that it may use, and that one owner may.
    var threadCount = 0, ownerLimit = 0
    /// When a work item last finished, or when the first one started.
    var progress: Instant
    var busyCount = 0, waitingCount = 0
    var shares: [Owner: Share] = [:]
    /// Owners whose requests are waiting, in round-robin order.
    var turns = Deque<Owner>()

    /// Whether an owner may use no further thread.
    private func isAtLimit(_ owner: Owner) -> Bool {
      owner != nil && shares[owner]?.running.count ?? 0 >= ownerLimit
    }

    /// Whether an owner's work would wait for threads that make no progress.
    func isStuck(_ owner: Owner, now: Instant) -> Bool {
      busyCount >= threadCount && now - progress > timeLimit
        || isAtLimit(owner) && now - (shares[owner]?.progress ?? now) > timeLimit
    }

    mutating func enter(_ work: @escaping Work, _ owner: Owner, isSlow: Bool, now: Instant)
      -> Destination
    {
      guard busyCount >= threadCount || isAtLimit(owner) else {
        shares[owner, default: Share(progress: now)].running.append(now)
        busyCount += 1
        return .thread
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
      guard busyCount <= threadCount, let turn = turns.firstIndex(where: { !isAtLimit($0) }),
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
      return oldest ?? (busyCount >= threadCount ? progress : nil)
    }
  }

  /// The destination of a work item.
  private enum Destination {
    case thread
    case queue
    case nowhere(Turn)
  }

  private struct Table {
    var pools: [UInt64: ExportPool] = [:]
    /// Each has one thread. The most recently used comes last.
    var idle: [(thread: NIOThreadPool, since: Instant)] = []
    /// The threads in use, with their queues.
    var busy: [ObjectIdentifier: (thread: NIOThreadPool, export: UInt64)] = [:]
    var isStopped = false
    /// For each export, the requests that have finished in this period and how many were slow.
    var finished: [UInt64: (count: Int, slowCount: Int)] = [:]
    var periodStart = Instant.zero
    var slow: Set<UInt64> = []
    var filers: [UInt32: Filer] = [:]

    mutating func next(_ export: UInt64, after ended: Started, now: Instant) -> Started? {
      if ended.owner != nil {
        let (count, slowCount) = finished[export] ?? (0, 0)
        finished[export] = (count + 1, slowCount + (now - ended.time > slowTime ? 1 : 0))
      }
      let next = pools[export]?.next(after: ended, now: now)
      if pools[export]?.busyCount == 0 { pools[export] = nil }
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
    table = TableLock(Table())
  }

  /// Sets the exports that are of filers.
  package func setFilers(_ filers: [UInt32: Filer]) { table.withLock { $0.filers = filers } }

  package func filer(of export: UInt32) -> Filer? { table.withLock { $0.filers[export] } }

  /// Queues work on the threads of an export. If the work is rejected, the closure is called on the
  /// calling thread, with an argument that indicates the rejection.
  /// - Parameter export: the ID of an export, or a result of `MetadataOperations.queue(for:)`.
  package func submit(_ export: UInt64, for owner: Owner = nil, _ work: @escaping Work) {
    let now = now()
    let (export, destination, thread) = table.withLock {
      table -> (UInt64, Destination, NIOThreadPool?) in
      guard !table.isStopped else { return (export, .nowhere(.never), nil) }
      let filer = table.filers[UInt32(truncatingIfNeeded: export)]
      let queue = filer?.isOutOfReach == true ? export | Self.outageQueue : export
      var pool = table.pools.removeValue(forKey: queue) ?? ExportPool(progress: now)
      let full = filer == nil ? threadCount : Self.filerThreads.export
      pool.threadCount =
        table.busy.count < budget ? full : min(full, max(Self.smallPoolThreads, pool.busyCount))
      // A peer's session has 32 slots.
      pool.ownerLimit = min(filer == nil ? 24 : Self.filerThreads.owner, max(1, full * 3 / 4))
      let destination = pool.enter(work, owner, isSlow: table.slow.contains(queue), now: now)
      table.pools[queue] = pool
      guard case .thread = destination else { return (queue, destination, nil) }
      let thread = table.idle.popLast()?.thread ?? NIOThreadPool(numberOfThreads: 1)
      // This does nothing to a running thread. It would trap once `stop` has found the thread.
      thread.start()
      table.busy[ObjectIdentifier(thread)] = (thread, queue)
      return (queue, destination, thread)
    }
    if case .nowhere(let turn) = destination { return work(turn) }
    if let thread { start(Started(work: work, owner: owner, time: now), export, on: thread) }
  }

  private func start(_ first: Started, _ export: UInt64, on thread: NIOThreadPool) {
    thread.submit { state in
      guard case .active = state else { return first.work(.never) }
      var next: Started? = first
      while let started = next {
        started.work(.now)
        let now = self.now()
        next = self.table.withLock { table in
          if let next = table.next(export, after: started, now: now) { return next }
          table.busy[ObjectIdentifier(thread)] = nil
          table.idle.append((thread, now))
          return nil
        }
      }
    }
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
      let ended = table.idle.prefix { now - $0.since > Self.idleTime }.map(\.thread)
      table.idle.removeFirst(ended.count)
      return ended
    }
    for thread in ended { thread.shutdownGracefully(queue: .global()) { _ in } }
  }

  /// The number of threads, in use or not.
  var threadTotal: Int { table.withLock { $0.idle.count + $0.busy.count } }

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
      let busy = Dictionary(grouping: table.busy.values) { [pools = table.pools] in
        pools[$0.export].map { now - ($0.blockedSince ?? $0.progress) > Self.timeLimit } ?? false
      }
      .mapValues { $0.map(\.thread) }
      return (
        table.idle.map(\.thread) + (busy[false] ?? []), busy[true] ?? [],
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

import DequeModule
import Dispatch
import NIOPosix
import Support
import Synchronization

/// Worker threads for blocking I/O, with a separate, equally sized pool for each busy export. A
/// slow or hung file system therefore does not delay the others.
///
/// An export keeps its pool while it has work and then releases it for reuse, so the number of
/// pools equals the peak number of busy exports. Work is queued when all of an export's threads are
/// busy. It is rejected if the export makes no progress for `timeLimit`, because it would tie up
/// client slots and server resources that all exports share.
final class ExportThreads: Sendable {
  /// Tells a work item whether to run.
  enum Turn: Sendable {
    /// Run the work on the calling thread.
    case now
    /// The export is unresponsive. Fail without blocking.
    case silent
    /// The server is stopping.
    case never
  }

  typealias Work = @Sendable (Turn) -> Void

  /// How long an export may make no progress before its queued work is rejected.
  static let timeLimit = Duration.seconds(5)

  /// The thread pool and queue of a busy export.
  private struct ExportPool {
    let pool: NIOThreadPool
    var busyCount = 0
    var waiting = Deque<Work>()
    /// When a work item last finished, or when the first one started.
    var progress: Instant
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
    var idle: [NIOThreadPool] = []
    var isStopped = false

    mutating func enter(
      _ work: @escaping Work, _ export: UInt64, threadCount: Int, now: Instant
    ) -> Destination {
      guard !isStopped else { return .nowhere(.never) }
      let dedicated = pools[export]
      guard var crew = dedicated ?? idle.popLast().map({ ExportPool(pool: $0, progress: now) })
      else {
        return .newThreads
      }
      if crew.busyCount == threadCount {
        guard now - crew.progress <= ExportThreads.timeLimit else { return .nowhere(.silent) }
        crew.waiting.append(work)
        pools[export] = crew
        return .queue
      }
      crew.busyCount += 1
      pools[export] = crew
      return .thread(crew.pool)
    }

    /// Records that a thread finished a work item.
    /// - Returns: the thread's next work item, if any.
    mutating func next(_ export: UInt64, now: Instant) -> Work? {
      guard var crew = pools[export] else { return nil }
      crew.progress = now
      let next = crew.waiting.popFirst()
      if next == nil { crew.busyCount -= 1 }
      pools[export] = crew.busyCount > 0 ? crew : nil
      if crew.busyCount == 0 { idle.append(crew.pool) }
      return next
    }

    /// Removes the queued work of unresponsive exports, or of all exports if `now` is nil.
    mutating func takeWaiting(silentAt now: Instant?) -> [Work] {
      var taken: [Work] = []
      for (export, crew) in pools {
        if let now, now - crew.progress <= ExportThreads.timeLimit { continue }
        taken += crew.waiting
        pools[export]?.waiting = []
      }
      return taken
    }
  }

  private let table = Mutex(Table())
  private let threadCount: Int
  private let now: @Sendable () -> Instant

  /// - Parameters:
  ///   - threadCount: the number of threads per export.
  ///   - now: a monotonic clock.
  init(threadCount: Int, now: @escaping @Sendable () -> Instant) {
    self.threadCount = threadCount
    self.now = now
  }

  /// Queues work on the threads of an export. If the work is rejected, the closure is called on the
  /// calling thread, with an argument that indicates the rejection.
  /// - Parameter export: the ID of an export, or a result of `MetadataOperations.queue(for:)`.
  func submit(_ export: UInt64, _ work: @escaping Work) {
    let (now, threadCount) = (now(), threadCount)
    while true {
      let destination = table.withLock { table in
        table.enter(work, export, threadCount: threadCount, now: now)
      }
      switch destination {
      case .thread(let pool): return start(work, export, on: pool)
      case .queue: return
      case .nowhere(let turn): return work(turn)
      case .newThreads: addThreads()
      }
    }
  }

  private func start(_ work: @escaping Work, _ export: UInt64, on pool: NIOThreadPool) {
    pool.submit { state in
      guard case .active = state else { return work(.never) }
      var next: Work? = work
      while let work = next {
        work(.now)
        let now = self.now()
        next = self.table.withLock { $0.next(export, now: now) }
      }
    }
  }

  private func addThreads() {
    let pool = NIOThreadPool(numberOfThreads: threadCount)
    pool.start()
    let isStopped = table.withLock { table in
      if !table.isStopped { table.idle.append(pool) }
      return table.isStopped
    }
    if isStopped { pool.shutdownGracefully(queue: .global()) { _ in } }
  }

  /// Rejects the queued work of unresponsive exports. Call it about once a second.
  func rejectWorkOfUnresponsiveExports() {
    let now = now()
    for work in table.withLock({ $0.takeWaiting(silentAt: now) }) { work(.silent) }
  }

  /// Returns the exports that have work but have made no progress for longer than `timeLimit`, each
  /// with the duration of its stall.
  func silent(for timeLimit: Duration) -> [(export: UInt64, since: Duration)] {
    let now = now()
    return table.withLock { table in
      table.pools.compactMap { export, crew in
        now - crew.progress > timeLimit ? (export, now - crew.progress) : nil
      }
    }
  }

  /// Stops all threads and waits for running work, except on unresponsive exports, where it may
  /// never finish.
  func stop() async {
    let silent = Set(silent(for: Self.timeLimit).map(\.export))
    let (responsive, others, waiting) = table.withLock { table in
      table.isStopped = true
      let pools = Dictionary(grouping: table.pools) { silent.contains($0.key) }
        .mapValues { $0.map(\.value.pool) }
      return (
        table.idle + (pools[false] ?? []), pools[true] ?? [], table.takeWaiting(silentAt: nil)
      )
    }
    for work in waiting { work(.never) }
    for pool in others { pool.shutdownGracefully(queue: .global()) { _ in } }
    for pool in responsive { try? await pool.shutdownGracefully() }
  }
}

extension ExportThreads {
  var tableSizes: [TableSize] {
    [
      TableSize(
        "export_work", table.withLock { $0.pools.values.reduce(0) { $0 + $1.waiting.count } })
    ]
  }
}

import NIOCore
import Synchronization

/// The event loop that runs a daemon's periodic work, with one timer for all of it.
///
/// Ticks fall on multiples of their interval, so that work with different intervals shares
/// wake-ups. While the daemon is idle, all ticks wait for the next multiple of the idle interval.
/// While the host is short of CPU time they are stretched, up to the same interval.
/// Tasks that prefer this executor run on the loop, and so wake no other thread. They must not
/// block. This class is thread-safe.
public final class ControlLoop: TaskExecutor {
  /// The daemon is idle after this long without activity. It exceeds the time for which a member
  /// advertises its last download rate.
  static let idleAfter = TimeAmount.seconds(5)

  /// The lateness in seconds that a tick has when one other thread is using the processor.
  private static let usualLateness = 0.003

  /// A repeating timer.
  public struct Timer: Sendable {
    fileprivate let control: ControlLoop
    fileprivate let id: UInt64

    /// Stops the timer. A tick that has already begun still runs.
    public func cancel() { control.remove(id) }
  }

  private struct Entry: Sendable {
    var interval: TimeAmount
    var due: NIODeadline
    /// Returns whether the entry stays. It is called with true instead when the entry is removed.
    var run: @Sendable (_ isCancelled: Bool) -> Bool
  }

  private struct State: Sendable {
    var entries: [UInt64: Entry] = [:]
    var idleInterval: TimeAmount?
    var activeAt: NIODeadline
    /// The moving average of how late ticks have run, in seconds.
    var lateness = 0.0
    var timer: (at: NIODeadline, task: Scheduled<Void>)?
  }

  /// The underlying loop, which may also carry connections for control messages.
  public let loop: any EventLoop
  private let state: Mutex<State>
  private let lastID = Atomic<UInt64>(0)
  /// Whether there has been activity since the last tick.
  private let isActive = Atomic<Bool>(false)
  private let isStopped = Mutex(false)
  /// The origin of the multiples. It keeps nodes that booted together from ticking together.
  private let origin: NIODeadline

  /// Creates an instance that is never idle until ``setIdleInterval(_:)`` is called.
  public init(_ loop: any EventLoop) {
    self.loop = loop
    origin = loop.now
    state = Mutex(State(activeAt: loop.now))
  }

  /// Sets the time between the ticks of an idle daemon.
  public func setIdleInterval(_ interval: Duration) {
    state.withLock { $0.idleInterval = TimeAmount(interval) }
    armSoon()
  }

  /// Whether nothing has called ``recordActivity()`` for five seconds.
  public var isIdle: Bool { state.withLock { idleInterval(&$0) != nil } }

  /// The time to add to a timeout because this host is short of CPU time, at most ten seconds.
  ///
  /// It is a large multiple of how late recent ticks have run, because a block passes through many
  /// threads and members. Other hosts are probably just as busy, as at the start of a job, and
  /// repeating a request elsewhere would only add to their work.
  public var slack: Duration { state.withLock { Self.slack($0) } }

  /// The factor, from 1 to 21, by which periodic work slows down while this host is short of CPU
  /// time. At its usual rate, that work could use up a small share of a processor.
  public var stretch: Double { Self.stretch(slack) }

  /// Ends the idle state. It is cheap enough to call for every request.
  public func recordActivity() {
    guard !isActive.load(ordering: .relaxed), !isActive.exchange(true, ordering: .relaxed) else {
      return
    }
    let wasIdle = state.withLock { state in
      defer { state.activeAt = loop.now }
      return loop.now - state.activeAt >= Self.idleAfter
    }
    if wasIdle { armSoon() }
  }

  /// Calls `body` on the loop at every tick.
  public func repeating(every interval: Duration, _ body: @escaping @Sendable () -> Void) -> Timer {
    let id = lastID.add(1, ordering: .relaxed).newValue
    add(id, interval) { isCancelled in
      if !isCancelled { body() }
      return true
    }
    return Timer(control: self, id: id)
  }

  /// Waits for the first tick at which `condition`, which runs on the loop, holds.
  /// - Throws: `CancellationError`.
  public func tick(
    every interval: Duration, until condition: @escaping @Sendable () -> Bool = { true }
  ) async throws {
    let id = lastID.add(1, ordering: .relaxed).newValue
    await withTaskCancellationHandler {
      await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
        add(id, interval) { isCancelled in
          if isCancelled { continuation.resume() }
          return !isCancelled && !condition()
        }
        if Task.isCancelled { remove(id) }
      }
    } onCancel: {
      remove(id)
    }
    try Task.checkCancellation()
  }

  /// Moves the remaining tasks to the global executor. Call it before the loop shuts down.
  public func stop() { isStopped.withLock { $0 = true } }

  public func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    let run: @Sendable () -> Void = { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    isStopped.withLock { if $0 { Task.detached { run() } } else { loop.execute(run) } }
  }

  private func add(_ id: UInt64, _ interval: Duration, _ run: @escaping @Sendable (Bool) -> Bool) {
    let interval = max(.milliseconds(1), TimeAmount(interval))
    let due = multiple(of: interval, from: loop.now + .nanoseconds(1))
    state.withLock { $0.entries[id] = Entry(interval: interval, due: due, run: run) }
    if loop.inEventLoop { arm() } else { armSoon() }
  }

  private func armSoon() { isStopped.withLock { if !$0 { loop.execute(arm) } } }

  private func remove(_ id: UInt64) {
    _ = state.withLock { $0.entries.removeValue(forKey: id) }?.run(true)
  }

  /// Returns the first multiple of `interval` that is not before `time`.
  private func multiple(of interval: TimeAmount, from time: NIODeadline) -> NIODeadline {
    let step = interval.nanoseconds
    return origin + .nanoseconds(((time - origin).nanoseconds + step - 1) / step * step)
  }

  private static func stretch(_ slack: Duration) -> Double { 1 + slack / .milliseconds(500) }

  private static func slack(_ state: State) -> Duration {
    .seconds(min(10, max(0, state.lateness - usualLateness) * 4000))
  }

  /// Returns nil unless the daemon is idle.
  private func idleInterval(_ state: inout State) -> TimeAmount? {
    loop.now - state.activeAt >= Self.idleAfter ? state.idleInterval : nil
  }

  /// Schedules the timer for the next tick.
  @Sendable private func arm() {
    state.withLock { state in
      var due = state.entries.values.lazy.map(\.due).min()
      if let idle = idleInterval(&state) { due = due.map { multiple(of: idle, from: $0) } }
      guard due != state.timer?.at else { return }
      state.timer?.task.cancel()
      // A tick that is due as the idle state ends is not late.
      let now = loop.now
      let fire = fire
      state.timer = due.map { due in
        (due, loop.scheduleTask(deadline: due) { fire(max(due, now)) })
      }
    }
  }

  /// Runs the ticks that are due. The timer was set for `expected`.
  @Sendable package func fire(_ expected: NIODeadline) {
    let now = loop.now
    let due = state.withLock { state in
      if isActive.exchange(false, ordering: .relaxed) { state.activeAt = now }
      // One long pause does not predict another.
      let late = min(0.04, max(0, Duration(now - expected).inSeconds))
      state.lateness += (late - state.lateness) / 16
      let slack = Self.slack(state)
      state.timer = nil
      let due = state.entries.filter { $0.value.due <= now }
      for (id, entry) in due {
        let stretched = TimeAmount(Duration(entry.interval) * Self.stretch(slack))
        let pause = max(.zero, min(stretched, state.idleInterval ?? .zero) - entry.interval)
        state.entries[id]?.due = multiple(of: entry.interval, from: now + pause + .nanoseconds(1))
      }
      return due
    }
    for (id, entry) in due where !entry.run(false) { remove(id) }
    arm()
  }
}

import Glibc

/// The state machine of a supervisor. A healthy child sends a heartbeat about once per second.
///
/// The child goes from running (starting → sending heartbeats → killed if they stop) to exited,
/// then waits for its restart and runs again. Supervision can finish in any state. This type does
/// no I/O: `Supervisor` feeds it events and executes its directives.
///
/// It counts one-second checks instead of elapsed time, so that a suspended machine, or a
/// supervisor that was paused together with its child, is not mistaken for a hang.
struct SupervisorState {
  /// How a process ended.
  enum Ending: Equatable {
    case code(Int32)
    case signal(Int32)
  }

  enum Event: Equatable {
    /// The child sent a heartbeat.
    case beat
    /// One second passed without another event.
    case check
    /// The same, but the child has made progress or may be waiting for memory.
    case slowCheck
    /// The child closed its heartbeat pipe because it is shutting down.
    case shuttingDown
    /// The supervisor has started or stopped holding the child's listening socket for NFS mounts.
    case keepsSocket(Bool)
    case ended(Ending)
    /// The child runs the program from before an upgrade.
    case adopted
    /// The supervisor received a signal.
    case signal(Int32)
  }

  enum Directive: Equatable {
    case start
    /// Load the installed program into this process.
    case execute
    case forward(Int32)
    /// Kill the child, which has stopped responding.
    case kill
    /// The child died and will be restarted after this many checks.
    case restarting(Ending, afterChecks: Int)
    /// Exit with this status.
    case finish(Int32)
  }

  /// The number of heartbeats after which the child is considered stable and the backoff is reset.
  static let stableBeats = 60
  /// The maximum restart delay, in checks. It is at most one while mounts may be waiting.
  static let longestDelay = 32

  private enum Phase {
    case running
    case waiting(checks: Int)
  }

  private var phase = Phase.running
  private var beats = 0
  private var stall = Stall()
  private var isShuttingDown = false
  private var isReloadPending = false
  private(set) var isStopping = false
  private(set) var isReplacing = false
  private var nextDelay = 0
  private var keepsSocket = false
  private let restartStatus: Int32?

  /// - Parameter restartStatus: the exit status with which a child asks to be replaced. If it is
  ///   set, a child that dies is also always replaced, within one check.
  init(restartStatus: Int32? = nil) { self.restartStatus = restartStatus }

  /// Handles an event. The first child must already be running when the first event arrives.
  /// - Returns: the directives to execute, in order.
  mutating func handle(_ event: Event) -> [Directive] {
    switch event {
    case .beat:
      beats += 1
      stall = Stall()
      if beats == Self.stableBeats { nextDelay = 0 }
      return exchange(&isReloadPending, with: false) ? [.forward(SIGHUP)] : []
    case .check, .slowCheck: return check(isSlow: event == .slowCheck)
    case .shuttingDown:
      isShuttingDown = true
      return []
    case .keepsSocket(let keeps):
      keepsSocket = keeps
      return []
    case .ended(let ending): return ended(ending)
    case .adopted:
      isReplacing = true
      return [.forward(SIGINT)]
    // A child that is starting has no handler yet, so the signal would kill it.
    case .signal(SIGHUP) where beats == 0:
      isReloadPending = true
      return []
    // The supervisor of an MDS holds its place in the election, which a new program would lose.
    case .signal(SIGUSR2): return isStopping || restartStatus != nil ? [] : [.execute]
    case .signal(let signal):
      isStopping = isStopping || signal != SIGHUP
      guard case .waiting = phase else { return [.forward(signal)] }
      return isStopping ? [.finish(0)] : []
    }
  }

  private mutating func check(isSlow: Bool) -> [Directive] {
    switch phase {
    case .waiting(let checks) where checks > 1:
      phase = .waiting(checks: checks - 1)
      return []
    case .waiting:
      begin()
      return [.start]
    case .running where isReplacing:
      return stall.check(isSlow: isSlow || isShuttingDown) ? [.kill] : []
    case .running:
      // There is no timeout before the first heartbeat, because opening a large cache is slow.
      guard beats > 0, !isShuttingDown else { return [] }
      // A slow MDS gets no extra time, because a standby can take its place.
      return stall.check(isSlow: isSlow && restartStatus == nil) ? [.kill] : []
    }
  }

  private mutating func ended(_ ending: Ending) -> [Directive] {
    if isReplacing, !isStopping { return restart(after: ending, delay: 0) }
    switch ending {
    case .code(let code) where code == restartStatus:
      return isStopping ? [.finish(0)] : restart(after: ending, delay: 0)
    case .code(let code): return [.finish(code)]
    case .signal(let signal) where restartStatus != nil:
      guard !isStopping else { return [.finish(signal == SIGTERM ? 0 : 128 + signal)] }
      return restart(after: ending, delay: signal == SIGKILL || beats > 2 ? 0 : 1)
    case .signal(let signal):
      // A child that died before its first heartbeat would fail again, so it is not restarted.
      guard !isStopping, beats > 0 else { return [.finish(128 + signal)] }
      // A child that ran for some seconds is not in a tight crash loop.
      let delay = keepsSocket ? min(beats > 2 ? 0 : 1, nextDelay) : nextDelay
      nextDelay = min(max(1, 2 * nextDelay), Self.longestDelay)
      return restart(after: ending, delay: delay)
    }
  }

  private mutating func restart(after ending: Ending, delay: Int) -> [Directive] {
    guard delay > 0 else {
      begin()
      return [.restarting(ending, afterChecks: 0), .start]
    }
    phase = .waiting(checks: delay)
    return [.restarting(ending, afterChecks: delay)]
  }

  private mutating func begin() {
    phase = .running
    beats = 0
    stall = Stall()
    isShuttingDown = false
    isReplacing = false
  }
}

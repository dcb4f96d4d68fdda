import Glibc

/// Decides when a thread or a process that does not respond counts as hung.
///
/// Killing a peer that is only slow makes its clients wait longer, because the next process has to
/// start under the same load.
struct Stall {
  /// The number of consecutive checks without progress that mean a hang. It leaves time to restart
  /// before a mount has waited for ten seconds.
  static let checkLimit = 6
  /// The number of checks that mean a hang in any case, because an endless loop looks like
  /// progress. It leaves time to restart within Linux's default `timeo` of 60 seconds.
  static let slowCheckLimit = 30

  private var checks = 0
  private var checksWithoutProgress = 0
  private var isHung = false

  /// Records a check without a response. Returns true once, when a limit is reached.
  mutating func check(isSlow: Bool) -> Bool {
    guard !isHung else { return false }
    checks += 1
    checksWithoutProgress = isSlow ? 0 : checksWithoutProgress + 1
    isHung = checksWithoutProgress == Self.checkLimit || checks == Self.slowCheckLimit
    return isHung
  }
}

/// Observes the CPU time of a thread or a process from outside.
struct ProgressClock {
  private let clock: clockid_t
  private var last: Duration?

  /// Observes the calling thread.
  init?() {
    var clock = clockid_t()
    guard pthread_getcpuclockid(pthread_self(), &clock) == 0 else { return nil }
    self.clock = clock
  }

  init?(process: pid_t) {
    var clock = clockid_t()
    guard clock_getcpuclockid(process, &clock) == 0 else { return nil }
    self.clock = clock
  }

  /// Returns whether it has run since the previous call, or may be waiting for memory.
  mutating func isSlow() -> Bool {
    var time = timespec()
    guard clock_gettime(clock, &time) == 0 else { return false }
    let used = Duration(time)
    guard let previous = exchange(&last, with: used) else { return false }
    return used > previous || HostMemory.read()?.isShort == true
  }
}

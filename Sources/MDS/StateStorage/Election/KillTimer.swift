import CLinux
import Glibc
import Settings
import Support

/// A kernel timer that sends SIGKILL to this process (timer_create(2)). It fires even if the
/// process and its supervisor are stopped, and it counts the time that the host was suspended.
package struct KillTimer: Sendable {
  private let id: Int

  /// The time on the timer's clock.
  package static var now: Instant { Instant(sinceOrigin: .nanoseconds(clinux_uptime())) }

  /// Creates a timer that is not set.
  init() throws(StartError) {
    var event = sigevent()
    event.sigev_notify = Int32(SIGEV_SIGNAL)
    event.sigev_signo = SIGKILL
    var timer: timer_t?
    guard timer_create(CLOCK_BOOTTIME, &event, &timer) == 0 else {
      throw StartError(
        "failover: cannot create the timer that stops a frozen leader: "
          + String(cString: strerror(errno)))
    }
    id = Int(bitPattern: timer)
  }

  /// Replaces the time at which the process is killed. A time in the past kills it now.
  func set(to deadline: Instant) {
    var time = itimerspec()
    time.it_value.tv_sec = Int(deadline.sinceOrigin.components.seconds)
    time.it_value.tv_nsec = Int(deadline.sinceOrigin.components.attoseconds / 1_000_000_000)
    let result = timer_settime(UnsafeMutableRawPointer(bitPattern: id), TIMER_ABSTIME, &time, nil)
    precondition(result == 0, "a leader must not run without its timer")
  }
}

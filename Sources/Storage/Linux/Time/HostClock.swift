import Glibc

/// The clocks of this host.
package enum HostClock {
  /// The current time on the clock that the kernel uses for file timestamps.
  package static var realtimeNanoseconds: Int64 {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return Int64(time.tv_sec) &* 1_000_000_000 &+ Int64(time.tv_nsec)
  }

  /// The time of the kernel's last tick. A change that starts now gets no earlier timestamp.
  package static var coarse: SettlingClock.Time {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME_COARSE, &time)
    return (Int64(time.tv_sec), UInt32(time.tv_nsec))
  }

  /// Returns the current or an earlier time in the format of a change attribute.
  package static func change(secondsAgo: Int64 = 0) -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return UInt64(clamping: Int64(time.tv_sec) - secondsAgo) << 30 | UInt64(time.tv_nsec)
  }

  /// A time just before this host booted, in the format of a change attribute.
  package static var bootChange: UInt64 { change(secondsAgo: secondsSinceBoot + 1) }

  /// Unlike `uptime`, it includes suspensions.
  private static var secondsSinceBoot: Int64 {
    var time = timespec()
    clock_gettime(CLOCK_BOOTTIME, &time)
    return Int64(time.tv_sec)
  }

  /// The number of days since 1970.
  package static var day: UInt32 { UInt32(clamping: coarse.seconds / 86_400) }

  /// The monotonic time, in seconds.
  package static var uptime: Int64 {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC_COARSE, &time)
    return Int64(time.tv_sec)
  }
}

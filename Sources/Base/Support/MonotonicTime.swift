import Glibc

/// Reads CLOCK_MONOTONIC, in nanoseconds.
public func monotonicNanoseconds() -> UInt64 { nanoseconds(on: CLOCK_MONOTONIC) }

func nanoseconds(on clock: clockid_t) -> UInt64 {
  var time = timespec()
  clock_gettime(clock, &time)
  return UInt64(time.tv_sec) &* 1_000_000_000 &+ UInt64(time.tv_nsec)
}

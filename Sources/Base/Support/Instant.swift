import Glibc

/// A point in time on a monotonic clock, real or simulated.
///
/// Instants of one clock can be compared and subtracted. They mean nothing to another process, so a
/// message carries a `Duration` instead.
public struct Instant: InstantProtocol {
  /// The time between the clock's origin and this instant.
  public var sinceOrigin: Duration

  @inlinable public init(sinceOrigin: Duration) { self.sinceOrigin = sinceOrigin }

  /// The clock's origin, such as the start of the process or of a simulation.
  @inlinable public static var zero: Instant { Instant(sinceOrigin: .zero) }

  /// Returns the instant this many seconds after the origin.
  @inlinable public static func seconds(_ count: some BinaryInteger) -> Instant {
    Instant(sinceOrigin: .seconds(count))
  }

  /// Returns the instant this many seconds after the origin.
  @inlinable public static func seconds(_ count: Double) -> Instant {
    Instant(sinceOrigin: .seconds(count))
  }

  /// Returns the instant this many milliseconds after the origin.
  @inlinable public static func milliseconds(_ count: some BinaryInteger) -> Instant {
    Instant(sinceOrigin: .milliseconds(count))
  }

  @inlinable public func advanced(by duration: Duration) -> Instant {
    Instant(sinceOrigin: sinceOrigin + duration)
  }

  @inlinable public func duration(to other: Instant) -> Duration { other.sinceOrigin - sinceOrigin }

  @inlinable public static func == (a: Instant, b: Instant) -> Bool {
    a.sinceOrigin == b.sinceOrigin
  }
  @inlinable public static func < (a: Instant, b: Instant) -> Bool { a.sinceOrigin < b.sinceOrigin }
  @inlinable public static func + (a: Instant, b: Duration) -> Instant { a.advanced(by: b) }
  @inlinable public static func += (a: inout Instant, b: Duration) { a.sinceOrigin += b }
  @inlinable public static func - (a: Instant, b: Duration) -> Instant { a.advanced(by: .zero - b) }
  // In `now - .seconds(1)`, the operand is a duration.
  @_disfavoredOverload
  @inlinable public static func - (a: Instant, b: Instant) -> Duration { b.duration(to: a) }
}

/// A clock whose origin is its creation. It keeps advancing during system suspend, as leases
/// require.
public struct MonotonicClock: Sendable {
  private static let process = MonotonicClock()
  private let originNanoseconds = nanoseconds(on: CLOCK_BOOTTIME)

  public init() {}

  /// The current time on this clock.
  public var now: Instant {
    let elapsed = nanoseconds(on: CLOCK_BOOTTIME) &- originNanoseconds
    return Instant(sinceOrigin: Duration(attoseconds: Int128(elapsed) &* 1_000_000_000))
  }

  /// Returns the current time on the clock that the whole process shares.
  public static func now() -> Instant { process.now }
}

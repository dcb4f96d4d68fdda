import Synchronization

/// Decides whether a change is old enough that the next one cannot get the same timestamp.
///
/// A timestamp in the future either comes from another machine's clock, and may belong to a change
/// in progress, or means that this machine's clock was set back. In the latter case its age is
/// measured against the old clock until the current one approaches it again.
public final class SettlingClock: Sendable {
  /// How old a change must be before the next one is certain to get a different change attribute. A
  /// few kernel clock ticks would suffice, but a large write sets the time before it copies its
  /// data, so this also exceeds the expected duration of one write(2).
  public static let settlingNanoseconds: Int64 = 2_000_000_000

  /// The largest observed offset of the wall clock from the monotonic clock, in seconds.
  private let lead = Atomic<Int64>(.min)

  /// Returns the wall-clock time in seconds and nanoseconds since 1970.
  package typealias Time = (seconds: Int64, nanoseconds: UInt32)

  package init() {}

  /// Records the wall-clock time. A backward step is detected only if this was called before it.
  /// - Parameter uptime: the monotonic time in seconds.
  package func record(_ now: Time, uptime: Int64) {
    if now.seconds &- uptime > lead.load(ordering: .relaxed) {
      lead.max(now.seconds &- uptime, ordering: .relaxed)
    }
  }

  /// - Parameter isLocal: whether the timestamp comes from this machine's clock.
  package func isSettled(_ changed: Time, isLocal: Bool, now: Time, uptime: Int64) -> Bool {
    record(now, uptime: uptime)
    let (seconds, overflow) = now.seconds.subtractingReportingOverflow(changed.seconds)
    guard !overflow else { return false }
    if seconds > 3 { return true }
    // Comparing the whole seconds of two clocks is off by at most two.
    if seconds < -3 {
      return isLocal && changed.seconds < uptime &+ lead.load(ordering: .relaxed) &- 3
    }
    let past = seconds * 1_000_000_000 + Int64(now.nanoseconds) - Int64(changed.nanoseconds)
    return past >= Self.settlingNanoseconds
  }
}

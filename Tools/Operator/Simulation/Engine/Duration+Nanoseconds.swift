import Support

extension Duration {
  /// The duration in nanoseconds, rounded up so that no timer fires early, and clamped to the range
  /// of Int64 (292 years).
  ///
  /// The engine uses Int64 internally, because a heap of `Duration`s is twice as slow.
  var wholeNanoseconds: Int64 {
    let (seconds, attoseconds) = components
    let (whole, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
    guard !overflow else { return seconds < 0 ? .min : .max }
    let (sum, carry) = whole.addingReportingOverflow(Self.roundedUp(attoseconds))
    return carry ? (seconds < 0 ? .min : .max) : sum
  }

  /// Integer division already rounds negative numbers up.
  private static func roundedUp(_ attoseconds: Int64) -> Int64 {
    (attoseconds + (attoseconds > 0 ? 999_999_999 : 0)) / 1_000_000_000
  }
}

extension Instant {
  /// Returns the instant this many nanoseconds after the start of the simulation.
  static func nanoseconds(_ count: some BinaryInteger) -> Instant {
    Instant(sinceOrigin: .nanoseconds(count))
  }

  /// The nanoseconds since the start of the simulation.
  var wholeNanoseconds: Int64 { sinceOrigin.wholeNanoseconds }
}

import Support

/// The rate of a stream over the last quarter to half of a second.
struct RecentRate: Sendable {
  private typealias Mark = (bytes: Int, at: Instant)

  /// The total so far, to which the owner adds.
  var bytes = 0
  private var older: Mark = (0, .zero)
  private var newer: Mark = (0, .zero)
  private(set) var sampledAt: Instant?

  /// The rate at the last sample, or nil if the samples do not cover a quarter of a second.
  private(set) var bytesPerSecond: Double?

  /// Updates the rate. Call it at every tick.
  /// - Returns: false if the last tick was long ago, because this member was idle or did not run.
  ///   Such a time says nothing about any link, so the measurement starts again.
  @discardableResult
  mutating func sample(now: Instant, slack: Duration) -> Bool {
    defer { sampledAt = now }
    guard let sampledAt, now - sampledAt < Timing.ratePeriod + slack / 8 else {
      newer = (bytes, now)
      older = newer
      bytesPerSecond = nil
      return false
    }
    if now - newer.at >= Timing.ratePeriod / 2 { older = exchange(&newer, with: (bytes, now)) }
    if older.at < newer.at {
      bytesPerSecond = Double(bytes &- older.bytes) / (now - older.at).inSeconds
    }
    return true
  }
}

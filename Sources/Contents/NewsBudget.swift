/// When a member tells the others what it holds: all together no more than gossip can spread.
public struct NewsBudget: Sendable {
  /// Bytes of one delta: one datagram with room for other news.
  public static let deltaBytes = 900
  /// How often news is looked for.
  public static let interval = Duration.milliseconds(50)
  /// Deltas that may follow each other at once after some quiet.
  static let burst = 3.0
  /// Deltas a second of the whole cluster while there is news all the time: n members share
  /// `deltasPerSecond / n` each, but at least one every ten seconds. It is what membership gossip
  /// can spread, with each delta sent on eight times by everybody; more would only be dropped.
  /// During a storm the homes know better anyway who has what.
  static let deltasPerSecond = 12.0
  /// Seconds between two announcements, at least; in a cluster of n members, n.
  static let announcementSeconds = 10

  private var tokens = Self.burst
  private var tickCount: UInt64 = 0
  private var announcedAt = Duration.zero

  public init() {}

  /// To be called once in every `interval`.
  /// - Parameter memberCount: with this one.
  /// - Returns: whether a delta may be sent now; and whether it is time, as five times a second, to
  ///   look at the own load, the announcement and what was missed.
  public mutating func tick(memberCount: Int) -> (mayTell: Bool, isTurn: Bool) {
    let rate = max(0.1, Self.deltasPerSecond / Double(max(1, memberCount)))
    tokens = min(Self.burst, tokens + rate * (Self.interval / .seconds(1)))
    tickCount &+= 1
    return (tokens >= 1, tickCount.isMultiple(of: 4))
  }

  /// A delta was sent.
  public mutating func told() { tokens -= 1 }

  /// Whether the digest of what is held is to be repeated, for whoever missed the last news.
  public func isAnnouncementDue(memberCount: Int, now: Duration) -> Bool {
    now - announcedAt >= .seconds(max(Self.announcementSeconds, memberCount))
  }

  /// It was repeated.
  public mutating func announced(now: Duration) { announcedAt = now }
}

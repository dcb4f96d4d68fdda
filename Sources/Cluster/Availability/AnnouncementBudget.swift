import Support

/// Rate-limits a member's broadcasts of block availability, so that the cluster's total stays
/// within what gossip can spread.
///
/// In a small cluster a member uses a token bucket and can send immediately. In a large one it
/// waits for its turn. Otherwise the first deltas of a thousand members starting together would
/// saturate gossip for half a minute and crowd out reports of slow peers.
public struct AnnouncementBudget: Sendable {
  /// The maximum size of a delta. It fits in one datagram with space for other updates.
  public static let deltaBytes = 900
  /// How often to check for changes.
  public static let interval = Duration.milliseconds(50)
  /// The number of deltas that may be sent back to back after an idle period.
  static let burst = 3.0
  /// The sustained cluster-wide rate of deltas; each of n members gets `deltasPerSecond / n`. This
  /// is what gossip can spread when every member retransmits each delta eight times; more would
  /// only be dropped. During a burst of reads, the trackers have better information anyway.
  static let deltasPerSecond = 12.0
  /// Above this cluster size, members take turns.
  static let smallClusterLimit = 120
  /// The time between rounds of periodic work, less a tolerance for late ticks.
  private static let period = interval * 3.5

  private var tokens = Self.burst
  private var tickedAt: Instant?
  private var periodicAt = Instant.zero
  /// The elapsed fraction of the interval between two turns, in 0..<1.
  private var round: Double

  /// - Parameter seed: a random number that staggers the members' turns.
  public init(seed: UInt64) { round = Double(seed % 65_536) / 65_536 }

  /// Advances the budget. Call it once every `interval`, or less often while idle.
  /// - Parameter memberCount: the cluster size, including this member.
  /// - Returns: whether a delta may be sent now, and whether the periodic work is due (five times a
  ///   second): reporting the load and pulling missed changes.
  public mutating func tick(
    memberCount: Int, now: Instant
  ) -> (maySendDelta: Bool, isPeriodicWorkDue: Bool) {
    let elapsed = exchange(&tickedAt, with: now).map { now - $0 } ?? Self.interval
    let share = Self.deltasPerSecond / Double(max(1, memberCount)) * elapsed.inSeconds
    tokens = min(Self.burst, tokens + share)
    round += share
    let hasTurn = round >= 1
    round.formTruncatingRemainder(dividingBy: 1)
    let isDue = now - periodicAt >= Self.period
    if isDue { periodicAt = now }
    let maySendDelta = memberCount <= Self.smallClusterLimit ? tokens >= 1 : hasTurn
    return (maySendDelta, isDue)
  }

  /// Records that a delta was sent.
  public mutating func recordDeltaSent() { tokens = max(0, tokens - 1) }
}

/// The fixed durations of the block exchange. The only others are the settings `hedge_after` and
/// `client_hysteresis`.
///
/// These durations do not depend on link speed. Those that do are derived from measured reply times
/// (`SourceHealth`) and rates (`Pace`).
enum Timing {
  /// How often timeouts are checked while work is pending.
  static let tick = Duration.milliseconds(50)
  /// How long a peer waits before it repeats a request to an MDS that was busy or unreachable.
  static let originRetry = Duration.milliseconds(100)
  /// The longest wait for a reply that carries no data. A higher limit tolerates fuller queues on
  /// a link, and stalls readers for longer when the source behind that link fails.
  static let replyLimit = Duration.milliseconds(900)
  /// How long a source may make no progress before the MDS sends the blocks that no other peer has.
  /// A longer time outlasts longer pauses of a busy node, and stalls readers for longer when the
  /// only holder has died without closing its connections.
  static let busyLimit = Duration.seconds(3)
  /// How long a reader waits for a parent that claims to be waiting itself. This is the delay that
  /// a dishonest parent can cause. It must exceed the time that a block takes through a chain.
  static let waitLimit = Duration.seconds(15)
  /// The longest wait for a parent that is still delivering other blocks. If a reader left a long
  /// queue that is moving, the MDS would send its blocks twice.
  static let queueLimit = Duration.seconds(35)
  /// How long a peer is skipped after a timeout or a lost connection. A shorter value retries a
  /// dead peer more often; a longer one leaves a recovered peer's bandwidth unused.
  static let failureBackoff = Duration.seconds(5)
  /// How long a peer is avoided when it is first found to send slowly. A shorter time costs another
  /// trial if it is still slow; a longer one delays its own readers if it has recovered. If it is
  /// soon found to be slow again, `memory` applies.
  static let probation = Duration.seconds(10)
  /// How long a peer is skipped after it sent a block that failed verification.
  static let quarantine = Duration.seconds(600)
  /// The period over which a rate is measured. A shorter one detects slow members sooner, but
  /// mistakes more scheduling delays for slow links.
  static let ratePeriod = Duration.milliseconds(500)
  /// How long a measured rate counts as current. A member advertises its best download rate for
  /// this long, and limits its window to what it can download in this time.
  static let recentRate = Duration.seconds(3)
  /// How long measurements and assignments are remembered after their last use.
  static let memory = Duration.seconds(60)
  /// In a cluster of N members, each announces its block availability after about N times this.
  static let announcementSpacing = Duration.seconds(1)
  /// How often a tracker records a decision for diagnostics.
  static let decisionInterval = Duration.seconds(1)
  /// The assumed transfer time of a block until a rate has been measured.
  static let initialBlockTime = Duration.milliseconds(20)
}

/// An optimization that can be switched off in the simulator to measure what it gains.
public enum Heuristic: String, CaseIterable, Hashable, Sendable {
  /// A seeder with an unmeasured link swaps places with its child, which reveals a slow link.
  case seederTrial = "seeder-trial"
  /// Uploaders report slow transfers, and the end that causes them moves to the end of its chain.
  case slowDownloaders = "slow-downloaders"
  /// The racks of a large zone form a tree instead of one long chain.
  case rackTree = "rack-tree"
  /// The first reader of a rack waits until the chain that feeds the rack has formed.
  case chainWait = "chain-wait"
  /// A member that joins its rack's chain late takes over the uploads to the next rack.
  case exportHandover = "export-handover"
  /// The MDS prefers the seeder that is slightly behind in the same file.
  case fileOrder = "file-order"
  /// The members of a chain keep their order from one chunk to the next.
  case stableOrder = "stable-order"
}

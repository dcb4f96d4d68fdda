import Support

/// One pull of the blocks that a member has announced, page by page, until the digests match or the
/// list ends.
///
/// The caller sends ``request``, passes the response to ``AvailabilityView/receive(_:in:now:)``,
/// and repeats until there is no request. If the connection fails, it calls
/// ``AvailabilityView/end(_:now:)``.
///
/// A member always asks the announcing member and never relays the lists of third members. Relayed
/// claims could not be disproved to their source, would resurrect dead members and would need a
/// version order.
public struct SyncPull: Sendable {
  /// The maximum number of pages in one pull, enough for 2 million versions.
  static let pageLimit = 1024
  /// The time after which a pull requests no further page. A longer time lets a larger list cross a
  /// slow link, but also lets a member that replies slowly delay the pulls from others.
  static let timeLimit = Duration.seconds(30)

  /// The member whose blocks are being pulled.
  public let member: MemberID
  /// When `timeLimit` has passed.
  let deadline: Instant
  /// The next request to send; nil when the pull is over.
  public internal(set) var request: SyncRequest?
  /// The number of pages received.
  var pageCount = 0
  /// The summary of the first response. Every page is at least as recent.
  var firstSummary: AvailabilitySummary?
}

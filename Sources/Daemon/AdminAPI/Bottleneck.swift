/// What has recently limited the reads through a peer. It is not a problem, because a program that
/// reads as fast as it can always meets some limit.
public struct Bottleneck: Codable, Hashable, Sendable {
  /// The name of the peer.
  public var node = ""
  /// `link`, `cache_disk`, `cpu` or `connection`.
  public var limit: String
  /// The measurement that shows the limit.
  public var detail: String
  /// How to raise the limit.
  public var remedy: String
  /// The rate at which clients read meanwhile.
  public var bytesPerSecond: Int
  /// The peer's uptime when it last met the limit.
  public var uptimeSeconds: Int
  /// The time since then. Reports omit it, so that those of an idle peer do not change.
  public var secondsAgo: Int?

  /// Creates an entry without a node and an age.
  public init(
    limit: String, detail: String, remedy: String, bytesPerSecond: Int, uptimeSeconds: Int
  ) {
    self.limit = limit
    self.detail = detail
    self.remedy = remedy
    self.bytesPerSecond = bytesPerSecond
    self.uptimeSeconds = uptimeSeconds
  }

  /// Returns the entry for a status document, given the peer's name and its present uptime.
  public func listed(for node: String, uptimeSeconds now: Int) -> Bottleneck {
    var listed = self
    listed.node = node
    listed.secondsAgo = now.growth(since: uptimeSeconds)
    return listed
  }
}

/// What has recently limited reads. That alone is not a problem, because a program that reads as
/// fast as it can always meets some limit. It is one if a peer is the ``Culprit``.
public struct Bottleneck: Codable, Hashable, Sendable {
  /// The part of an entry that says that a node or a rack is far slower than the others, and has
  /// delayed them.
  public struct Culprit: Codable, Hashable, Sendable {
    /// What ``Bottleneck/node`` names.
    public enum Kind: String, Codable, Hashable, Sendable { case peer, rack, mds }

    public var kind: Kind
    /// The rate that its transfers were compared with: what the links usually carry.
    public var usualBytesPerSecond: Int
    /// How much longer its transfers took than they would have at the usual rate. Transfers that
    /// overlap count once.
    public var delaySeconds: Double
    /// The number of nodes whose downloads were slow because of the culprit.
    public var delayedNodes: Int

    /// Creates the description.
    public init(kind: Kind, usualBytesPerSecond: Int, delaySeconds: Double, delayedNodes: Int) {
      self.kind = kind
      self.usualBytesPerSecond = usualBytesPerSecond
      self.delaySeconds = delaySeconds
      self.delayedNodes = delayedNodes
    }
  }

  /// The name of the peer. A culprit can also be the MDS, or a rack as `zone/rack`.
  public var node = ""
  /// For a culprit `uplink`, `downlink`, `rack_link`, `packet_loss`, `cache_disk`, `storage`,
  /// `cpu`, or `link` if the other end may be the slow one. Otherwise `link`, `cache_disk`, `cpu`
  /// or `connection`.
  public var limit: String
  /// The measurement that shows the limit.
  public var detail: String
  /// How to raise the limit.
  public var remedy: String
  /// The rate at which clients read meanwhile, or the rate of a culprit's transfers.
  public var bytesPerSecond: Int
  /// The peer's uptime when it last met the limit.
  public var uptimeSeconds: Int
  /// The time since then. Reports omit it, so that those of an idle peer do not change.
  public var secondsAgo: Int?
  /// Nil if the limit concerns only the peer's own clients.
  public var culprit: Culprit?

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

  /// Returns the list for a status document. A peer cannot tell its link from a slow source, so
  /// peers that have waited for the network are omitted as victims if there is a culprit.
  public static func list(culprits: [Bottleneck], limits: [Bottleneck]) -> [Bottleneck] {
    culprits + limits.filter { $0.culprit == nil && (culprits.isEmpty || $0.limit != "link") }
  }

  /// Returns the entry for a status document, given the peer's name and its present uptime.
  public func listed(for node: String, uptimeSeconds now: Int) -> Bottleneck {
    var listed = self
    listed.node = node
    listed.secondsAgo = now.growth(since: uptimeSeconds)
    return listed
  }
}

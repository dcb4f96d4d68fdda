/// The work that peers have spared the MDS since it started.
public struct Savings: Codable, Hashable, Sendable {
  /// The gain and the cost in one unit.
  public struct Balance: Codable, Hashable, Sendable {
    /// What peers have served to clients in place of the MDS.
    public let served: Int
    /// What the MDS has served only because there are peers.
    public let cost: Int
    /// The difference. It is negative if peers have cost more than they have served.
    public let net: Int

    /// Creates a balance of two counts that are not negative.
    public init(served: Int = 0, cost: Int = 0) {
      self.served = served
      self.cost = cost
      net = served - cost
    }
  }

  /// RPCs. The cost is the peers' own calls, and clients' calls for layouts and referrals. A
  /// relayed call counts on neither side.
  public var requests = Balance()
  /// File data. The cost is the compressed blocks and directory objects that peers have fetched.
  public var bytes = Balance()

  /// Creates savings of zero.
  public init() {}
}

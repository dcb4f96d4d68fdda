/// The bandwidth of a full-duplex link, in bytes per second. Nil means unlimited.
public struct LinkRates: Hashable, Sendable {
  /// The outbound bandwidth of the node, rack or zone.
  public var up: Int?
  /// The inbound bandwidth.
  public var down: Int?

  /// Creates link rates, which are unlimited by default.
  public init(up: Int? = nil, down: Int? = nil) {
    self.up = up
    self.down = down
  }
}

/// Nodes, racks, zones and the links between them.
///
/// A message between racks in one zone crosses four links: the sender's uplink, its rack's uplink,
/// the other rack's downlink and the receiver's downlink. A message between zones crosses two more.
public struct Topology: Hashable, Sendable {
  /// A machine.
  public struct Node: Hashable, Sendable {
    /// The display name, unique within the topology.
    public var name: String
    /// The index of the node's rack in ``Topology/racks``.
    public var rack: Int
    /// The link to the rack's switch.
    public var link: LinkRates
    /// The node's disk.
    public var disk = DiskSpeed()
    /// The CPU time that messages cost, or nil if they are free.
    public var processor: ProcessorCost?
    /// A peer's `limits.egress_bytes_per_second`, if it has one.
    public var egressBytesPerSecond: Int?
  }

  /// Machines under one switch.
  public struct Rack: Hashable, Sendable {
    /// The index of the rack's zone in ``Topology/zones``.
    public var zone: Int
    /// The link to the other racks of the zone.
    public var link = LinkRates()
  }

  /// Racks that are near each other.
  public struct Zone: Hashable, Sendable {
    /// The link to the other zones.
    public var link = LinkRates()
  }

  /// The nodes, which are identified by their index in this array.
  public var nodes: [Node]
  /// The racks, which are identified by their index in this array.
  public var racks: [Rack]
  /// The zones, which are identified by their index in this array.
  public var zones: [Zone]
  /// The one-way latency between nodes, in addition to the transmission time on the links.
  public var latency: Tiered<Duration> = Topology.usualLatency
  /// The maximum random latency that is added, uniformly distributed. It can reorder datagrams.
  public var jitter: Tiered<Duration> = Topology.noJitter
  /// The probability, at each link it crosses, that a datagram is lost.
  public var lossProbability: Double = 0

  /// Returns a topology with one rack of nodes that have identical links.
  public static func oneRack(
    nodeCount: Int, link: LinkRates, latency: Duration = .microseconds(100)
  ) -> Topology {
    var tiers = usualLatency
    tiers.sameRack = latency
    return Topology(
      nodes: (0..<nodeCount).map { Node(name: "node-\($0)", rack: 0, link: link) },
      racks: [Rack(zone: 0)], zones: [Zone()], latency: tiers)
  }

  /// The default latencies: 20 µs within a node, 100 µs in a rack, 250 µs in a zone and 10 ms
  /// between zones.
  public static let usualLatency = Tiered<Duration>(
    sameNode: .microseconds(20), sameRack: .microseconds(100), sameZone: .microseconds(250),
    elsewhere: .milliseconds(10))

  /// Zero jitter for every tier.
  public static let noJitter = Tiered<Duration>(
    sameNode: .zero, sameRack: .zero, sameZone: .zero, elsewhere: .zero)

  /// Returns the network distance between two nodes.
  public func tier(_ one: Int, _ other: Int) -> Tier {
    if one == other { return .sameNode }
    let (rack, otherRack) = (nodes[one].rack, nodes[other].rack)
    if rack == otherRack { return .sameRack }
    return racks[rack].zone == racks[otherRack].zone ? .sameZone : .elsewhere
  }
}

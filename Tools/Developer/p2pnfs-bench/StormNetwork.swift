import Benchmarks
import Foundation
import Lab
import Support
import Terminal

/// The network of a storm: one switch per rack, nodes attached to their rack's switch, and an
/// uplink from each further rack to the first.
///
/// ```
///  rack1 ─┬─ mds            every link is rate-limited in both directions
///         ├─ peer1
///         ├─ peer2
///         └─ (uplink) ─ rack2 ─┬─ peer3
///                              └─ peer4
/// ```
///
/// A switch is a lab node that is used only for its bridge. Its port counters measure the traffic
/// on the links.
final class StormNetwork: Sendable {
  /// A link's rate, and how long a packet may be queued before it is dropped.
  struct Limit: Sendable {
    var rate: LinkRate
    var queueMilliseconds: Int
    /// If set, the link carries single frames with this MTU, instead of offloaded segments.
    var mtu: Int?

    var burstBytes: Int {
      mtu.map { max(2 * $0, Int(rate.bytesPerSecond / 400)) } ?? rate.burstBytes
    }
  }

  let network: Network
  private let racks: [Node]
  private let congestionControl: String

  private init(network: Network, racks: [Node], congestionControl: String) {
    self.network = network
    self.congestionControl = congestionControl
    self.racks = racks
  }

  /// Creates the switches, the node of the MDS and the nodes of the peers.
  static func create(for options: StormOptions, on network: Network) async throws
    -> (topology: StormNetwork, mdsNode: Node, nodes: [Node])
  {
    let limit = options.limit(options.rate)
    let topology = try await StormNetwork.create(
      on: network, rackCount: options.racks, between: options.limit(options.rackRate),
      congestionControl: options.congestionControl)
    let mdsNode = try await topology.node("mds", rack: 1, limit: limit)
    var nodes: [Node] = []
    for number in 1...options.peers {
      nodes.append(
        try await topology.node("peer\(number)", rack: options.rack(of: number), limit: limit))
    }
    try await StormNetwork.introduce([mdsNode] + nodes)
    return (topology, mdsNode, nodes)
  }

  /// Creates the switches.
  /// - Parameters:
  ///   - between: the limit on the links between racks.
  ///   - congestionControl: the TCP congestion control algorithm of every node.
  static func create(
    on network: Network, rackCount: Int, between: Limit, congestionControl: String
  ) async throws
    -> StormNetwork
  {
    var racks: [Node] = []
    for number in 1...rackCount {
      let rack = try await network.node("rack\(number)")
      // Detach from the lab's own switch, which would be a second path between racks.
      try await rack.run(["ip", "link", "del", "dev", "eth0"])
      if let first = racks.first {
        try await plug(rack, "uplink", into: first, port: "rack\(number)", limit: between)
      }
      racks.append(rack)
    }
    return StormNetwork(
      network: network, racks: racks, congestionControl: congestionControl)
  }

  /// Adds a node.
  /// - Parameter rack: the rack number, starting at 1.
  func node(_ name: String, rack: Int, limit: Limit) async throws -> Node {
    let node = try await network.node(name)
    try await node.run(["ip", "link", "del", "dev", "eth0"])
    // No guests attach to this node, so its bridge would only add overhead.
    try await node.run(["ip", "link", "del", "dev", "br0"])
    try await Self.plug(
      node, "eth0", into: racks[rack - 1], port: name, limit: limit, isBridged: false)
    try await node.run(["ip", "link", "set", "dev", "eth0", "address", Self.hardwareAddress(node)])
    try await node.run(["ip", "addr", "add", "\(node.address)/16", "dev", "eth0"])
    try await node.inside { [congestionControl] in
      do {
        try congestionControl.write(
          toFile: "/proc/sys/net/ipv4/tcp_congestion_control", atomically: false, encoding: .utf8)
      } catch {
        throw LabError(
          "--congestion-control: invalid value '\(congestionControl)', expected one of "
            + "/proc/sys/net/ipv4/tcp_allowed_congestion_control")
      }
    }
    return node
  }

  /// Gives each node permanent ARP entries for all others. The kernel keeps only 1,024 dynamic ones
  /// for all namespaces together, and drops packets beyond that.
  static func introduce(_ nodes: [Node]) async throws {
    guard let path = nodes.first.map({ $0.network.directory + "/neighbors" }) else { return }
    try nodes.map { "neigh replace \($0.address) lladdr \(hardwareAddress($0)) dev eth0\n" }
      .joined().write(toFile: path, atomically: false, encoding: .utf8)
    for node in nodes { try await node.run(["ip", "-batch", path]) }
  }

  private static func hardwareAddress(_ node: Node) -> String {
    let bytes = node.address.split(separator: ".").map { String(Int($0) ?? 0, radix: 16) }
    return (["02", "00"] + bytes).joined(separator: ":")
  }

  /// Connects a node, or its bridge, to a rack's bridge with a link limited in both directions.
  private static func plug(
    _ node: Node, _ interface: String, into rack: Node, port: String, limit: Limit,
    isBridged: Bool = true
  ) async throws {
    try await rack.run([
      "ip", "link", "add", port, "type", "veth", "peer", "name", interface, "netns",
      node.requireNamespace(),
    ])
    let frames = limit.mtu.map { ["mtu", "\($0)", "gso_max_segs", "1"] } ?? []
    try await rack.run(["ip", "link", "set", "dev", port] + frames + ["master", "br0", "up"])
    let bridge = isBridged ? ["master", "br0"] : []
    try await node.run(["ip", "link", "set", "dev", interface] + frames + bridge + ["up"])
    try await Self.limit(rack, port, to: limit)
    try await Self.limit(node, interface, to: limit)
  }

  /// Changes the rates at which a node sends and receives.
  /// - Parameter rack: the rack number, starting at 1.
  func limit(_ node: Node, rack: Int, up: Limit, down: Limit) async throws {
    try await Self.limit(node, "eth0", to: up)
    try await Self.limit(racks[rack - 1], node.name, to: down)
  }

  private static func limit(_ node: Node, _ interface: String, to limit: Limit) async throws {
    try await node.run([
      "tc", "qdisc", "replace", "dev", interface, "root", "tbf", "rate", "\(limit.rate)", "burst",
      "\(limit.burstBytes)", "latency", "\(limit.queueMilliseconds)ms",
    ])
  }

  /// A snapshot of the traffic counters of all links.
  struct Counters: Sendable {
    fileprivate var tables: [InterfaceTable]

    /// Returns the counters of a node's link.
    /// - Parameter rack: the rack number, starting at 1.
    func node(_ name: String, rack: Int) -> InterfaceTable.Counters {
      tables[rack - 1][name].fromTheOtherEnd
    }

    /// The counters of each link between racks, as seen from the first rack.
    var rackLinks: [InterfaceTable.Counters] {
      tables.indices.dropFirst().map { tables[0]["rack\($0 + 1)"] }
    }
  }

  func counters() async throws -> Counters {
    var tables: [InterfaceTable] = []
    for rack in racks {
      tables.append(
        try await rack.inside {
          InterfaceTable(
            String(decoding: try WholeFile.read("/proc/thread-self/net/dev") ?? [], as: UTF8.self))
        })
    }
    return Counters(tables: tables)
  }
}

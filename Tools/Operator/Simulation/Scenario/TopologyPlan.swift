import Settings
import Support

/// Parses a scenario's `topology` and `mds` sections. Peers are either uniform racks or listed
/// individually.
struct TopologyPlan {
  var nodeNames: NodeNames
  var topology: Topology

  private static let keys = [
    "zones", "racks", "peers", "link", "rack_link", "zone_link", "latency", "jitter",
    "loss_percent", "disk", "cpu", "nodes",
  ]
  private static let nodeKeys = [
    "name", "zone", "rack", "up", "down", "rack_link", "cache", "egress_limit",
  ]

  init(_ root: Section) {
    let section = root.section("topology", keys: Self.keys)
    let nodes = section.sections(
      "nodes", keys: Self.nodeKeys, mayBeEmpty: true, limit: Scenario.peerLimit)
    nodeNames = nodes.isEmpty ? Self.nodeNames(root, section) : Self.nodeNames(nodes, section)
    let link = section.link("link")
    let rackLink = section.link("rack_link")
    let zoneLink = section.link("zone_link")
    let disk = DiskSpeed(section.section("disk", keys: DiskSpeed.keys))
    let processor = ProcessorCost(in: section)
    var topology = Topology(
      nodes: [], racks: [], zones: [],
      latency: section.tiers("latency", Topology.usualLatency),
      jitter: section.tiers("jitter", Topology.noJitter),
      lossProbability: (section.fraction("loss_percent", "a percentage", 0...100) ?? 0) / 100)
    topology.zones = Array(repeating: Topology.Zone(link: zoneLink), count: nodeNames.zoneCount)
    topology.racks = nodeNames.zoneOfRack.map { Topology.Rack(zone: $0, link: rackLink) }
    topology.nodes.append(Self.mds(root, nodeNames, link, processor, &topology))
    for (peer, rack) in nodeNames.rackOfPeer.enumerated() {
      var node = Topology.Node(
        name: "peer-\(peer + 1)", rack: rack, link: link, disk: disk, processor: processor)
      if nodes.indices.contains(peer) {
        node.take(nodes[peer])
        topology.racks[rack].link = nodes[peer].link("rack_link", topology.racks[rack].link)
      }
      topology.nodes.append(node)
    }
    self.topology = topology
  }

  /// Parses uniform racks.
  private static func nodeNames(_ root: Section, _ section: Section) -> NodeNames {
    let count = Kind<Int>.number("a number", 1...Scenario.peerLimit)
    let zones = section.optional("zones", count) ?? 1
    let racks = section.optional("racks", count) ?? 1
    let peers = section.optional("peers", count) ?? 1
    if root.has("topology"), !section.has("peers") {
      section.missing("peers", "the number of peers in a rack")
    }
    // Each factor is at most 100,000, so the product cannot overflow.
    guard zones * racks <= Scenario.peerLimit / peers else {
      section.refuse("peers", expected: "at most \(Scenario.peerLimit) peers in all racks")
      return NodeNames(zoneCount: 1, racksPerZone: 1, peersPerRack: 1)
    }
    return NodeNames(zoneCount: zones, racksPerZone: racks, peersPerRack: peers)
  }

  /// Parses individually listed peers.
  private static func nodeNames(_ nodes: [Section], _ section: Section) -> NodeNames {
    for key in ["zones", "racks", "peers"] where section.has(key) {
      section.refuse(key, expected: "either this key or 'nodes'")
    }
    return NodeNames(
      peers: nodes.map { node in
        (
          zone: node.optional("zone", .text("a zone's name")) ?? "",
          rack: node.optional("rack", .text("a rack's name")) ?? ""
        )
      })
  }

  /// Returns the MDS's node, and adds its dedicated rack if it has one.
  private static func mds(
    _ root: Section, _ nodeNames: NodeNames, _ peerLink: LinkRates, _ peerProcessor: ProcessorCost?,
    _ topology: inout Topology
  ) -> Topology.Node {
    let section = root.section("mds", keys: ["rack", "link", "rack_link", "disk", "cpu"])
    let expected = "own, or rack-1 to rack-\(nodeNames.rackCount)"
    let kind = Kind<String>.text(expected)
      .which(expected) { $0 == "own" || nodeNames.rack($0) != nil }
    let name = section.optional("rack", kind) ?? "rack-1"
    var rack = nodeNames.rack(name) ?? 0
    if name == "own" {
      rack = topology.racks.count
      topology.racks.append(Topology.Rack(zone: 0, link: section.link("rack_link")))
    } else if section.has("rack_link") {
      section.refuse("rack_link", expected: "this key only with 'rack: own'")
    }
    return Topology.Node(
      name: "mds", rack: rack, link: section.link("link", peerLink),
      disk: DiskSpeed(section.section("disk", keys: DiskSpeed.keys)),
      processor: ProcessorCost(in: section, peerProcessor) ?? peerProcessor)
  }
}

extension Topology.Node {
  /// Applies the settings of an individually listed peer.
  fileprivate mutating func take(_ section: Section) {
    name = section.optional("name", .text("a name")) ?? name
    if let rate = section.rate("up") { link.up = rate.bytesPerSecond }
    if let rate = section.rate("down") { link.down = rate.bytesPerSecond }
    egressBytesPerSecond = section.rate("egress_limit")?.bytesPerSecond
    disk.capacityBytes =
      section.optional("cache", .bytes(1 << 20...Int.max, such: "100GiB")) ?? disk.capacityBytes
  }
}

extension DiskSpeed {
  static let keys = ["read", "write", "latency", "capacity"]

  init(_ section: Section, _ usual: DiskSpeed = DiskSpeed()) {
    self = usual
    if let rate = section.rate("read") { readBytesPerSecond = rate.bytesPerSecond }
    if let rate = section.rate("write") { writeBytesPerSecond = rate.bytesPerSecond }
    if let latency = section.duration("latency") { operationLatency = latency }
    if let bytes = section.optional("capacity", .bytes(0...Int.max, such: "100GiB")) {
      capacityBytes = bytes
    }
  }
}

extension ProcessorCost {
  /// Parses the `cpu` key of `parent`, or returns nil if it is absent. `usual` supplies defaults.
  fileprivate init?(in parent: Section, _ usual: ProcessorCost? = nil) {
    guard parent.has("cpu") else { return nil }
    let section = parent.section(
      "cpu",
      keys: [
        "cores", "send_per_gib", "receive_per_gib", "per_message", "per_handshake",
        "serial_per_gib",
      ])
    func time(_ key: String, in section: Section) -> Duration? {
      guard let duration = section.duration(key) else { return nil }
      if duration > .seconds(3600) { section.refuse(key, expected: "a duration of at most 1h") }
      return duration
    }
    self = usual ?? ProcessorCost(cores: 1)
    cores = section.optional("cores", .number("a number", 1...4096)) ?? cores
    sendPerGiB = time("send_per_gib", in: section) ?? sendPerGiB
    receivePerGiB = time("receive_per_gib", in: section) ?? receivePerGiB
    perMessage = time("per_message", in: section) ?? perMessage
    perHandshake = time("per_handshake", in: section) ?? perHandshake
    let serial = section.section("serial_per_gib", keys: Stage.allCases.map(\.rawValue))
    for stage in Stage.allCases {
      serialPerGiB[stage] = time(stage.rawValue, in: serial) ?? serialPerGiB[stage]
    }
  }
}

extension NetworkSettings {
  static let keys = [
    "piece", "window", "packet_payload", "packet_header", "datagram_header",
    "connect_round_trips", "stall_timeout", "datagram_queue", "held_datagrams",
  ]

  init(_ section: Section) {
    self.init()
    func bytes(_ key: String, _ range: ClosedRange<Int>, _ usual: Int) -> Int {
      section.optional(key, .bytes(range, such: "\(ByteSize(bytes: usual))")) ?? usual
    }
    pieceBytes = bytes("piece", 1024...1 << 20, pieceBytes)
    windowBytes = bytes("window", 1024...1 << 30, windowBytes)
    packetPayloadBytes = bytes("packet_payload", 64...1 << 20, packetPayloadBytes)
    packetHeaderBytes = bytes("packet_header", 0...1024, packetHeaderBytes)
    datagramHeaderBytes = bytes("datagram_header", 0...1024, datagramHeaderBytes)
    connectRoundTrips =
      section.optional("connect_round_trips", .number("a number", 0...10)) ?? connectRoundTrips
    stallTimeout = section.duration("stall_timeout") ?? stallTimeout
    datagramQueue = section.duration("datagram_queue") ?? datagramQueue
    heldDatagramLimit =
      section.optional("held_datagrams", .number("a number", 0...1_000_000))
      ?? heldDatagramLimit
    if windowBytes < pieceBytes {
      section.refuse(
        section.has("window") ? "window" : "piece",
        expected: "a window that is no smaller than a piece (\(ByteSize(bytes: pieceBytes)))")
      windowBytes = pieceBytes
    }
  }
}

extension ReaderSettings {
  static let keys = ["order", "read_ahead", "across_files", "in_flight", "time_per_mib"]

  init(_ section: Section) {
    self.init()
    order = section.optional("order", .word()) ?? order
    readAheadBytes =
      section.optional("read_ahead", .bytes(0...1 << 40, such: "1MiB")) ?? readAheadBytes
    acrossFiles = section.optional("across_files", .boolean) ?? acrossFiles
    inFlightLimit =
      section.optional("in_flight", .number("a number", 1...10_000)) ?? inFlightLimit
    timePerMiB = section.duration("time_per_mib") ?? timePerMiB
    if timePerMiB > .seconds(60) {
      section.refuse("time_per_mib", expected: "a duration of at most 1m, such as 2ms")
      timePerMiB = .zero
    }
  }
}

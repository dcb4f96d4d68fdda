import Support

extension StormCounters {
  /// The counters that a peer's node keeps itself. The network provides the rest.
  public struct PeerState: Sendable {
    /// The peer's reader.
    public var reader: SimulatedReader
    /// The block bytes that the node received.
    public var receivedBytes: Int
    /// The received bytes that the peer already had.
    public var duplicateBytes: Int
    /// The received bytes that came from the MDS.
    public var receivedFromMDSBytes: Int
    /// The block bytes that the node sent to other peers.
    public var uploadedBytes: Int

    /// Creates a state with zero counters.
    public init(reader: SimulatedReader) {
      self.reader = reader
      receivedBytes = 0
      duplicateBytes = 0
      receivedFromMDSBytes = 0
      uploadedBytes = 0
    }
  }

  /// Collects the counters of a run.
  /// - Parameters:
  ///   - cluster: the cluster at the end of the run.
  ///   - state: returns a node's counters, or nil for the MDS.
  ///   - mdsEgressBytes: the bytes of blocks that the MDS sent.
  public init<Node: SimulatedNode>(
    _ workload: Workload, _ cluster: Cluster<Node>, mdsEgressBytes: Int,
    _ state: (Node) -> PeerState?
  ) {
    let scenario = workload.scenario
    let files = workload.files
    let needs = workload.plans.map { plan in plan.blocks }
    let unique = needs.reduce(into: Set<Int32>()) { $0.formUnion($1) }
    self.init(
      uniqueStoredBytes: unique.reduce(0) { $0 + files.storedBytes(of: Int($1)) },
      uniquePlainBytes: unique.reduce(0) { $0 + files.uncompressedBytes(of: Int($1)) })
    self.mdsEgressBytes = mdsEgressBytes
    let disturbed = Self.disturbed(scenario)
    let failure = scenario.firstFailure?.wholeNanoseconds
    let late = Set(scenario.arrival.late.flatMap(\.nodes))
    for node in scenario.peers {
      guard let state = state(cluster.nodes[node]) else { continue }
      var peer = Peer(
        name: scenario.topology.nodes[node].name,
        startSeconds: workload.readerStarts[node].sinceOrigin.inSeconds)
      let now = cluster.now.wholeNanoseconds
      peer.finishSeconds = state.reader.finishedNanoseconds.map { Double($0) / 1e9 }
      peer.isExpectedToFinish = !disturbed.contains(node)
      peer.isLate = late.contains(node)
      peer.receivedBytes = state.receivedBytes
      peer.duplicateBytes = state.duplicateBytes
      peer.receivedFromMDSBytes = state.receivedFromMDSBytes
      peer.uploadedBytes = state.uploadedBytes
      peer.readCount = state.reader.readCount
      peer.stallSeconds = state.reader.stalls.map { Double($0) / 1e9 }
      peer.readBytes = state.reader.usedBytes
      if scenario.topology.nodes[node].processor != nil {
        peer.cpuSeconds = Double(cluster.traffic(of: node).cpuNanoseconds) / 1e9
      }
      peer.longestStallSeconds =
        disturbed.contains(node)
        ? 0 : Double(state.reader.longestStallNanoseconds(at: now)) / 1e9
      if let failure, !disturbed.contains(node) {
        peer.longestStallAfterFailureSeconds =
          Double(state.reader.longestStallNanoseconds(at: now, after: failure)) / 1e9
      }
      peers.append(peer)
    }
    links = Self.links(workload, cluster, needs, without: disturbed)
  }

  /// Returns the peers with an injected fault. They need not finish, and their stalls are not
  /// counted.
  private static func disturbed(_ scenario: Scenario) -> Set<Int> {
    var nodes: Set<Int> = []
    for scheduled in scenario.faults {
      switch scheduled.fault {
      case .kill(let node), .powerOff(let node), .stop(let node), .rate(.up(.node(let node)), _),
        .rate(.down(.node(let node)), _):
        nodes.insert(node)
      case .cut(let from, _, _):
        nodes.formUnion(from)
      case .start, .resume, .heal, .rate, .loss, .jumpClock, .disk:
        break
      }
    }
    return nodes
  }

  /// Returns the potential bottleneck links: those between the MDS and a group of readers.
  private static func links<Node: SimulatedNode>(
    _ workload: Workload, _ cluster: Cluster<Node>, _ needs: [Set<Int32>],
    without disturbed: Set<Int>
  ) -> [Link] {
    let topology = workload.scenario.topology
    let mds = workload.scenario.mds
    let carried = RackTraffic(cluster)
    func bytes(_ nodes: some Sequence<Int>) -> Int {
      nodes.reduce(into: Set<Int32>()) { $0.formUnion(needs[$1]) }
        .reduce(0) { $0 + workload.files.storedBytes(of: Int($1)) }
    }
    func link(_ direction: LinkDirection, _ name: String, _ must: Int, _ carried: Int) -> Link {
      var isBetweenRacks = true
      if case .up(.node) = direction { isBetweenRacks = false }
      if case .down(.node) = direction { isBetweenRacks = false }
      return Link(
        name: name, isBetweenRacks: isBetweenRacks,
        bytesPerSecond: cluster.bytesPerSecond(direction).map(Double.init), mustCarryBytes: must,
        carriedBytes: carried)
    }
    var links: [Link] = []
    // Whatever crosses a node's link also passes through its processor.
    func append(_ link: Link, of node: Int) {
      links.append(link)
      guard let cost = topology.nodes[node].processor else { return }
      var processor = link
      processor.name = "\(topology.nodes[node].name) CPU"
      processor.bytesPerSecond = cost.bytesPerSecond(
        messageBytes: workload.files.largestBlockBytes, isReceiving: node != mds)
      links.append(processor)
      let sides: [ProcessorCost.Side] = [node == mds ? .sending : .receiving, .both]
      for (stage, rate) in sides.compactMap(cost.slowestStage) {
        processor.name = "\(topology.nodes[node].name) \(stage.rawValue)"
        processor.bytesPerSecond = Double(rate)
        links.append(processor)
      }
    }
    append(
      link(.up(.node(mds)), "mds up", bytes(workload.scenario.peers), carried.sent[mds]), of: mds)
    for node in workload.scenario.peers where !needs[node].isEmpty && !disturbed.contains(node) {
      append(
        link(
          .down(.node(node)), "\(topology.nodes[node].name) down", bytes([node]),
          carried.received[node]), of: node)
    }
    let mdsRack = topology.nodes[mds].rack
    let byRack = Dictionary(grouping: workload.scenario.peers) { topology.nodes[$0].rack }
    for (rack, nodes) in byRack.sorted(by: { $0.key < $1.key }) where rack != mdsRack {
      links.append(
        link(.down(.rack(rack)), "rack-\(rack + 1) down", bytes(nodes), carried.intoRack[rack]))
    }
    let outside = workload.scenario.peers.filter { topology.nodes[$0].rack != mdsRack }
    if !outside.isEmpty {
      links.append(
        link(.up(.rack(mdsRack)), "mds rack up", bytes(outside), carried.outOfRack[mdsRack]))
    }
    return links
  }
}

extension Scenario {
  /// The time at which the first node is killed, paused or partitioned.
  fileprivate var firstFailure: Instant? {
    faults.compactMap { scheduled in
      switch scheduled.fault {
      case .kill, .powerOff, .stop, .cut: scheduled.at
      case .start, .resume, .heal, .rate, .loss, .jumpClock, .disk: nil
      }
    }.min()
  }
}

/// The bytes of messages that arrived, without packet headers, by node and rack.
private struct RackTraffic {
  var sent: [Int]
  var received: [Int]
  var intoRack: [Int]
  var outOfRack: [Int]

  init<Node: SimulatedNode>(_ cluster: Cluster<Node>) {
    let topology = cluster.topology
    sent = Array(repeating: 0, count: topology.nodes.count)
    received = sent
    intoRack = Array(repeating: 0, count: topology.racks.count)
    outOfRack = intoRack
    for pair in cluster.pairs {
      sent[pair.source] += pair.bytes
      received[pair.destination] += pair.bytes
      guard pair.tier > .sameRack else { continue }
      intoRack[topology.nodes[pair.destination].rack] += pair.bytes
      outOfRack[topology.nodes[pair.source].rack] += pair.bytes
    }
  }
}

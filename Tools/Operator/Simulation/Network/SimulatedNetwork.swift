/// The simulated links, connections and datagrams. It tracks only byte counts; the ``Cluster``
/// keeps the messages themselves, indexed by ``Envelope`` number.
///
/// Reliable messages cross each link of their path in store-and-forward pieces, with connections
/// served round-robin, and then incur the tier's latency. Each connection has a bounded window, so
/// a slow receiver does not delay others. The effects of packet loss and of the round-trip time on
/// TCP throughput are not modelled. A node's processor, if it has a cost, is one more link, and so
/// is its slowest serial stage on each side.
struct SimulatedNetwork {
  let settings: NetworkSettings
  let topology: Topology
  let latencyNanoseconds: Tiered<Int64>
  let jitterNanoseconds: Tiered<Int64>
  let stallNanoseconds: Int64
  let datagramQueueNanoseconds: Int64
  var links: ContiguousArray<SimulatedLink> = []
  /// The index in ``links`` of node 0's serial stages, one for each side.
  private let firstStage: Int
  /// The index in ``links`` of node 0's processor. Those of the other nodes follow it.
  let firstProcessor: Int
  var flows: ContiguousArray<SimulatedFlow> = []
  var connections: ContiguousArray<SimulatedConnection> = []
  var pairs = PairTable()
  var envelopes: ContiguousArray<Envelope> = []
  var freeEnvelopes: ContiguousArray<Int32> = []
  /// The envelopes of lost messages, which the cluster must release.
  var lost: ContiguousArray<Int32> = []
  var notices = Slab<SentNotice>()
  var cuts: [Cut] = []
  /// Whether each node's process is down, so that connections to it are refused.
  var isDown: [Bool]
  /// Whether each node's process is paused while its kernel keeps running.
  var isStopped: [Bool]
  var traffic: [NodeTraffic]
  /// The time in nanoseconds from which `traffic` counts CPU time.
  var cpuCountedFrom: Int64 = 0
  var random: SeededGenerator

  init(_ topology: Topology, _ settings: NetworkSettings, _ random: SeededGenerator) {
    precondition(settings.pieceBytes > 0 && settings.windowBytes >= settings.pieceBytes)
    precondition(settings.packetPayloadBytes > 0)
    self.topology = topology
    self.settings = settings
    self.random = random
    latencyNanoseconds = topology.latency.map { max(0, $0.wholeNanoseconds) }
    jitterNanoseconds = topology.jitter.map { max(0, $0.wholeNanoseconds) }
    stallNanoseconds = settings.stallTimeout.wholeNanoseconds
    datagramQueueNanoseconds = settings.datagramQueue.wholeNanoseconds
    isDown = Array(repeating: true, count: topology.nodes.count)
    isStopped = Array(repeating: false, count: topology.nodes.count)
    traffic = Array(repeating: NodeTraffic(), count: topology.nodes.count)
    let rates =
      topology.nodes.map(\.link) + topology.racks.map(\.link) + topology.zones.map(\.link)
    firstStage = 2 * rates.count
    firstProcessor = firstStage + ProcessorCost.Side.allCases.count * topology.nodes.count
    for rate in rates {
      for bytesPerSecond in [rate.up, rate.down] {
        links.append(
          SimulatedLink(
            bytesPerSecond: bytesPerSecond ?? 0, lossProbability: topology.lossProbability))
      }
    }
    for node in topology.nodes {
      links += ProcessorCost.Side.allCases.map {
        let rate = node.processor?.slowestStage(of: $0)?.bytesPerSecond
        return SimulatedLink(bytesPerSecond: rate ?? 0, lossProbability: 0)
      }
    }
    // A processor's speed comes from its cost. Any rate but 0 makes flows queue for it.
    links += topology.nodes.map { _ in SimulatedLink(bytesPerSecond: .max, lossProbability: 0) }
  }

  /// The links on the way from one node to another.
  func path(from source: Int, to destination: Int, _ tier: Tier) -> [Int32] {
    let racks = (topology.nodes[source].rack, topology.nodes[destination].rack)
    let zones = (topology.racks[racks.0].zone, topology.racks[racks.1].zone)
    var directions: [LinkDirection] = []
    if tier > .sameNode { directions.append(.up(.node(source))) }
    if tier > .sameRack { directions.append(.up(.rack(racks.0))) }
    if tier > .sameZone { directions += [.up(.zone(zones.0)), .down(.zone(zones.1))] }
    if tier > .sameRack { directions.append(.down(.rack(racks.1))) }
    if tier > .sameNode { directions.append(.down(.node(destination))) }
    return directions.map { Int32(index(of: $0)) }
  }

  /// Returns the links that stand for a node's serial stages and cores, when it sends or receives.
  func processing(on node: Int, _ side: ProcessorCost.Side) -> [Int32] {
    guard topology.nodes[node].processor != nil else { return [] }
    let first = firstStage + ProcessorCost.Side.allCases.count * node
    let all = [side, .both].map { first + $0.rawValue } + [firstProcessor + node]
    return all.filter { links[$0].bytesPerSecond > 0 }.map { Int32($0) }
  }

  /// Returns a link's index in ``links``.
  func index(of direction: LinkDirection) -> Int {
    let (end, down) =
      switch direction {
      case .up(let end): (end, 0)
      case .down(let end): (end, 1)
      }
    switch end {
    case .node(let node): return 2 * node + down
    case .rack(let rack): return 2 * (topology.nodes.count + rack) + down
    case .zone(let zone):
      return 2 * (topology.nodes.count + topology.racks.count + zone) + down
    }
  }

  /// Whether a packet can get from one node to another.
  func isReachable(_ source: Int32, _ destination: Int32) -> Bool {
    !cuts.contains { $0.blocks(source, destination) }
  }

  /// Returns a message's size on the wire. It is at least one byte, so that an empty message still
  /// arrives.
  func wireBytes(_ messageBytes: Int) -> Int {
    let payload = settings.packetPayloadBytes
    let packetCount = max(1, (messageBytes + payload - 1) / payload)
    return max(1, messageBytes + packetCount * settings.packetHeaderBytes)
  }

  /// The latency of a tier, with jitter.
  mutating func latency(_ tier: Tier) -> Int64 {
    let jitter = jitterNanoseconds[tier]
    let base = latencyNanoseconds[tier]
    return jitter > 0 ? base + Int64(random.next(upperBound: UInt64(jitter))) : base
  }

  // MARK: - Envelopes

  /// Stores an envelope and returns its number.
  mutating func allocate(_ envelope: Envelope) -> Int32 {
    if let slot = freeEnvelopes.popLast() {
      envelopes[Int(slot)] = envelope
      return slot
    }
    envelopes.append(envelope)
    return Int32(envelopes.count - 1)
  }

  /// Frees the envelope number of a delivered or lost message.
  mutating func release(_ slot: Int32) {
    freeEnvelopes.append(slot)
  }
}

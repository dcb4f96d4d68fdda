import Support

/// A ``Scenario`` instantiated with one seed: all the random choices that are made before the run.
public struct Workload: Sendable {
  /// The underlying scenario.
  public let scenario: Scenario
  /// The seed of the run.
  public let seed: UInt64
  /// The files.
  public let files: FileSet
  /// The read plan of each node. The MDS's is empty.
  public let plans: [ReadPlan]
  /// When each node's reader begins, by node.
  public let readerStarts: [Instant]
  /// When each node starts, by node.
  public let nodeStarts: [Instant]

  /// Generates the files, read orders and start times.
  public init(_ scenario: Scenario, seed: UInt64) {
    self.scenario = scenario
    self.seed = seed
    // Use a separate random stream, so that the workload is independent of the cluster's behaviour.
    var random = SeededGenerator(seed: seed ^ 0x5EED_0F57_0A1D_0001)
    let files = scenario.files.fileSet(&random)
    self.files = files
    let nodeCount = scenario.topology.nodes.count
    readerStarts = scenario.arrival.moments(nodeCount: nodeCount, &random)
    let late = Set(scenario.arrival.late.flatMap(\.nodes))
    nodeStarts = readerStarts.enumerated().map { node, moment in
      let waits = scenario.arrival.daemons == .withReader || late.contains(node)
      return node != scenario.mds && waits ? moment : .zero
    }
    plans = Self.plans(scenario, files, nodeCount: nodeCount, &random)
  }

  private static func plans(
    _ scenario: Scenario, _ files: FileSet, nodeCount: Int, _ random: inout SeededGenerator
  ) -> [ReadPlan] {
    let none = ReadPlan(files: [], of: files)
    if !scenario.files.reads.isEmpty {
      let index = Dictionary(
        files.files.enumerated().map { ($1.name, $0) }, uniquingKeysWith: { first, _ in first })
      var byPeer: [Int: [RecordedRead]] = [:]
      for read in scenario.files.reads {
        for peer in read.peer.map({ $0...$0 }) ?? 1...nodeCount - 1 {
          byPeer[peer, default: []].append(read)
        }
      }
      return (0..<nodeCount).map { node in
        ReadPlan(byPeer[node] ?? [], of: files, fileIndex: index)
      }
    }
    let inOrder = ReadPlan(files: files.files.indices, of: files)
    return (0..<nodeCount).map { node in
      guard node != scenario.mds else { return none }
      switch scenario.readers.order {
      case .same: return inOrder
      case .shuffled:
        return ReadPlan(files: files.files.indices.shuffled(using: &random), of: files)
      }
    }
  }

  /// Returns a new reader for a node.
  public func reader(of node: Int) -> SimulatedReader {
    SimulatedReader(plans[node], of: files, scenario.readers)
  }

  /// Returns whether every reader has finished, except on nodes that started and are now down.
  public func isOver<Node: SimulatedNode>(
    _ cluster: Cluster<Node>, _ reader: (Node) -> SimulatedReader?
  ) -> Bool {
    scenario.peers.allSatisfy { node in
      if cluster.status(of: node) == .down { return nodeStarts[node] < cluster.now }
      return reader(cluster.nodes[node])?.finishedNanoseconds != nil
    }
  }

  /// Returns a cluster of the scenario's machines, with the node starts and faults scheduled. For
  /// `make`, see ``Cluster/init(_:settings:seed:text:make:)``.
  public func cluster<Node: SimulatedNode>(
    text: TraceText? = nil, make: @escaping (Int, Node?) -> Node
  ) -> Cluster<Node> {
    var cluster = Cluster(
      scenario.topology, settings: scenario.network, seed: seed, text: text, make: make)
    for (node, moment) in nodeStarts.enumerated() { cluster.start(node, at: moment) }
    for fault in scenario.faults { cluster.inject(fault.fault, at: fault.at) }
    return cluster
  }
}

import Placement

/// Compares a program's start on all nodes of a cluster at once with its start on one node alone.
public struct ImportStormReport: Hashable, Sendable, Codable {
  /// The results of one simulation. Requests exclude the periodic calls of peers.
  public struct Run: Hashable, Sendable, Codable {
    /// The number of peers, each with one client.
    public var nodeCount: Int
    /// The time of the slowest node that finished.
    public var slowestSeconds: Double?
    /// The mean number of RPC calls that a node sent to the MDS.
    public var mdsRequestsPerNode: Double
    /// The mean number of bytes that the MDS sent to a node, without datagrams.
    public var mdsBytesPerNode: Double
    /// The mean number of RPC calls of a node to all members, for each file that it read.
    public var requestsPerFile: Double
    /// The metrics that are common to all boot storm simulations.
    public var storm: StormReport
  }

  /// The number of files that each client reads.
  public var fileCount: Int
  /// The time that each client spends computing between calls.
  public var thinkSeconds: Double
  /// A cluster that has only the MDS and the first peer.
  public var alone: Run
  /// The whole cluster.
  public var together: Run
  /// The slowest node's time divided by that of a single node; nil unless both runs completed.
  public var slowestOverAlone: Double?

  /// Simulates both runs. The replay takes the place of the scenario's files and readers.
  /// - Parameter part: called periodically with the completed fraction of the larger run.
  public init(
    _ replay: ImportReplay, in scenario: Scenario, policy: Policy, seed: UInt64,
    part: (Double) -> Void = { _ in }
  ) {
    func run(_ scenario: Scenario, part: (Double) -> Void) -> Run {
      let workload = Workload(scenario, seed: seed, replay: replay)
      let (cluster, counters) = workload.run(policy, part: part)
      let nodeCount = Double(scenario.peers.count)
      let requests = cluster.nodes.reduce(0) { $0 + $1.requestCount }
      let bytes = cluster.pairs.reduce(0) { $0 + ($1.source == scenario.mds ? $1.bytes : 0) }
      let times = counters.peers.compactMap { peer in
        peer.finishSeconds.map { $0 - peer.startSeconds }
      }
      return Run(
        nodeCount: scenario.peers.count, slowestSeconds: times.max(),
        mdsRequestsPerNode: Double(cluster.nodes[scenario.mds].requestCount) / nodeCount,
        mdsBytesPerNode: Double(bytes) / nodeCount,
        requestsPerFile: Double(requests) / nodeCount / Double(max(1, replay.readFileCount)),
        storm: StormReport(counters))
    }
    let alone = run(scenario.reduced(toPeers: 1)) { _ in }
    let together = run(scenario, part: part)
    fileCount = replay.readFileCount
    thinkSeconds = replay.thinkTime / .seconds(1)
    self.alone = alone
    self.together = together
    if alone.storm.isComplete, together.storm.isComplete, let one = alone.slowestSeconds, one > 0 {
      slowestOverAlone = together.slowestSeconds.map { $0 / one }
    }
  }
}

extension Scenario {
  /// Returns this scenario with only its first peers, and without faults and late joiners.
  public func reduced(toPeers count: Int) -> Scenario {
    var scenario = self
    scenario.topology.nodes = Array(topology.nodes.prefix(1 + min(count, peers.count)))
    scenario.faults = []
    scenario.arrival.late = []
    return scenario
  }
}

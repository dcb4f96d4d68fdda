import Placement
import Support

/// The traffic between nodes and over time in one run. It is the input for charts.
public struct FlowRecord: Hashable, Sendable {
  /// The cumulative bytes sent at one point in time.
  public struct Sample: Hashable, Sendable {
    /// The time since the run began.
    public var seconds: Double
    public var mdsBytes: Int
    public var peerBytes: Int
  }

  /// The run's display name.
  public var title: String
  /// The peers' names.
  public var peers: [String]
  /// The bytes sent, indexed by uploader and then downloader, as positions in ``peers``.
  public var given: [[Int]]
  /// Bytes that each peer got from the metadata server.
  public var sentByMDS: [Int]
  /// The samples, in chronological order.
  public var samples: [Sample]
  /// The durations of the readers that finished, in no particular order.
  public var finishSeconds: [Double]

  /// Creates an empty record.
  public init(title: String, peers: [String]) {
    self.title = title
    self.peers = peers
    given = peers.map { _ in peers.map { _ in 0 } }
    sentByMDS = peers.map { _ in 0 }
    samples = []
    finishSeconds = []
  }
}

extension FlowRecord {
  /// Runs a simulation and records its traffic.
  /// - Parameter watch: called periodically with the completed fraction.
  public static func simulated(
    _ workload: Workload, _ policy: Policy, title: String, watch: (Double) -> Void = { _ in }
  ) -> (record: FlowRecord, report: StormReport) {
    let scenario = workload.scenario
    var record = FlowRecord(
      title: title, peers: scenario.peers.map { scenario.topology.nodes[$0].name })
    let (cluster, counters) = workload.run(
      policy, every: .milliseconds(100),
      watch: { record.samples.append(Sample($0, scenario)) }, part: watch)
    record.samples.append(Sample(cluster, scenario))
    for (downloader, node) in scenario.peers.enumerated() {
      for (uploader, bytes) in cluster.nodes[node].bytesBySender {
        if uploader == scenario.mds {
          record.sentByMDS[downloader] = bytes
        } else {
          record.given[uploader - 1][downloader] = bytes
        }
      }
    }
    record.finishSeconds = counters.peers.compactMap { peer in
      peer.finishSeconds.map { $0 - peer.startSeconds }
    }
    return (record, StormReport(counters))
  }
}

extension FlowRecord.Sample {
  fileprivate init(_ cluster: Cluster<ExchangeNode>, _ scenario: Scenario) {
    self.init(
      seconds: cluster.now.sinceOrigin / .seconds(1),
      mdsBytes: cluster.nodes[scenario.mds].egressBytes,
      peerBytes: cluster.nodes.reduce(0) { $0 + ($1.peer?.uploadedBytes ?? 0) })
  }
}

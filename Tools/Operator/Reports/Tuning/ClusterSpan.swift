import AdminAPI
import Placement
import Telemetry

/// The activity of a cluster between two snapshots of its counters.
public struct ClusterSpan: Hashable, Sendable {
  /// The traffic of one peer in the interval, in bytes.
  public struct Peer: Hashable, Sendable {
    public var name: String
    public var rack: String
    public var isServing: Bool
    public var readBytes: Int
    public var sentBytes: Int
    public var downloadedBytes: Int
    public var fetchedBytes: Int
    public var duplicateBytes: Int

    /// The compressed bytes received from peers and the MDS.
    public var receivedBytes: Int { downloadedBytes &+ fetchedBytes }
  }

  public var seconds: Double
  /// The origin egress caused by the selected peers, or by the whole cluster.
  public var egressBytes: Int
  /// The bytes of file data that clients read.
  public var readBytes: Int
  /// The bytes that all clients read at the MDS, whichever peers are selected.
  public var directBytes: Int
  /// The latency of the READs that peers served.
  public var latencies: Latencies
  /// The selected peers that are reporting.
  public var peers: [Peer]

  /// Computes the difference between two snapshots.
  /// - Parameter names: the names, addresses or racks of the peers to include, or nil for the whole
  ///   cluster.
  public init(
    from before: CountsDocument, to after: CountsDocument, peers names: Set<String>? = nil
  ) {
    seconds = max(0.001, after.time - before.time)
    let known = Dictionary(before.peers.map { ($0.id, $0) }) { first, _ in first }
    let distinct = DistinctNames(after.peers.lazy.map(\.name))
    latencies = Latencies()
    peers = []
    for now in after.peers where !now.isUnresponsive {
      guard names.map({ !$0.isDisjoint(with: now.names) }) ?? true else { continue }
      let then = known[now.id].flatMap { $0.boot == now.boot ? $0 : nil }
      let grown = { (count: (CountsDocument.Peer) -> Int) in
        count(now).growth(since: then.map(count) ?? 0)
      }
      latencies = latencies + (now.latencies - (then?.latencies ?? Latencies()))
      peers.append(
        Peer(
          name: distinct(now.name, at: now.address), rack: now.rackName, isServing: now.isServing,
          readBytes: grown { $0.readBytes }, sentBytes: grown { $0.sentBytes },
          downloadedBytes: grown { $0.downloadedBytes }, fetchedBytes: grown { $0.fetchedBytes },
          duplicateBytes: grown { $0.duplicateBytes }))
    }
    let read = peers.reduce(0) { $0 &+ $1.readBytes }
    directBytes = after.mds.readBytes.growth(since: before.mds.readBytes)
    if names == nil {
      readBytes = read &+ directBytes
      egressBytes = after.mds.egressBytes.growth(since: before.mds.egressBytes)
    } else {
      readBytes = read
      egressBytes = peers.reduce(0) { $0 &+ $1.fetchedBytes }
    }
  }

  /// The origin egress per byte that clients read, or nil if they read nothing.
  public var egressShare: Double? {
    readBytes > 0 ? Double(egressBytes) / Double(readBytes) : nil
  }

  /// The 99th percentile of READ latency.
  public var p99Seconds: Double? { latencies.quantile(0.99) }

  /// The upload volume of the busiest peer divided by the mean; 1 is ideal. It is nil if there was
  /// too little traffic.
  public var imbalance: Double? {
    let sent = peers.filter(\.isServing).map { Double($0.sentBytes) }
    let sum = sent.reduce(0, +)
    guard sum >= Double(Self.noticeableBytes), let most = sent.max() else { return nil }
    return most * Double(sent.count) / sum
  }

  /// The minimum traffic for a meaningful result.
  static let noticeableBytes = 1 << 20
}

extension CountsDocument.Peer {
  /// Whether `name` matches this peer's name, address or locality.
  public func isCalled(_ name: String) -> Bool { names.contains(name) }

  /// The names that select this peer, as in `PeerReportTable.peers(named:now:)`.
  var names: Set<String> {
    let host = address.lastIndex(of: ":").map { String(address[..<$0]) }
    return Set([name, address, rackName, node, rack, zone, host].compactMap { $0 })
  }
}

extension CountsDocument {
  /// The placement settings in effect: the MDS's own, and otherwise those of most peers.
  public var policy: Policy {
    let groups = Dictionary(grouping: peers.compactMap(\.policy)) { $0 }
    let common = peers.compactMap(\.policy).max { groups[$0]?.count ?? 0 < groups[$1]?.count ?? 0 }
    var policy = Policy()
    for knob in Policy.Knob.allCases {
      policy[knob] = (knob.isMDSOnly ? mds.policy : common)?[knob]
    }
    return policy
  }
}

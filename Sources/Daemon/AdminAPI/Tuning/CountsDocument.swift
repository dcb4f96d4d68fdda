import Placement
import Telemetry

/// The cumulative counters of every node: `GET /v1/counts`. The difference between two documents
/// describes the activity in that interval.
public struct CountsDocument: Codable, Hashable, Sendable {
  /// The counters of the MDS.
  public struct MetadataServer: Codable, Hashable, Sendable {
    public var address: String
    public var zone: String?
    public var rack: String?
    /// Origin egress: direct reads by clients plus compressed blocks sent to peers.
    public var egressBytes: Int
    /// The part of `egressBytes` that clients read directly.
    public var readBytes: Int
    /// The placement settings from its file and from any override.
    public var policy: Policy?

    /// Creates the counters of the MDS.
    public init(
      address: String, zone: String? = nil, rack: String? = nil, egressBytes: Int, readBytes: Int
    ) {
      self.address = address
      self.zone = zone
      self.rack = rack
      self.egressBytes = egressBytes
      self.readBytes = readBytes
    }
  }

  /// The counters of one peer, from its last report.
  public struct Peer: Codable, Hashable, Sendable {
    /// The peer's persistent member ID.
    public var id: String
    public var name: String
    public var address: String
    public var zone: String?
    public var rack: String?
    public var node: String?
    /// Whether the peer uploads blocks to other peers.
    public var isServing: Bool
    /// Whether the peer has stopped reporting.
    public var isUnresponsive: Bool
    /// The boot verifier. When it changes, the counters have restarted from 0.
    public var boot: UInt64
    /// The bytes of file data that clients read from the peer.
    public var readBytes: Int
    /// The bytes uploaded to other peers. This and the next three fields count compressed bytes.
    public var sentBytes: Int
    public var downloadedBytes: Int
    public var fetchedBytes: Int
    /// The bytes received for blocks that were already cached.
    public var duplicateBytes: Int
    /// The READ latency histogram.
    public var latencies: Latencies
    /// The highest measured throughput of the peer's link, or nil if not measured yet.
    public var capacityBytesPerSecond: Int?
    /// The configured egress limit.
    public var egressLimitBytesPerSecond: Int?
    /// The placement settings from its file and from any override.
    public var policy: Policy?
    /// The usage of its disk cache.
    public var cache: PeerReport.Cache?

    /// The peer's `zone/rack`, omitting an unknown part.
    public var rackName: String { PeerReport.rackName(zone: zone, rack: rack) }
  }

  /// Seconds since 1970.
  public var time: Double
  public var mds: MetadataServer
  /// The peers, sorted by rack and name.
  public var peers: [Peer]

  /// Creates a snapshot of the counters.
  public init(time: Double, mds: MetadataServer, peers: [Peer]) {
    self.time = time
    self.mds = mds
    self.peers = peers
  }

  /// Decodes a response body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the document as JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self) }
}

extension CountsDocument.Peer {
  /// Extracts the counters from a peer report.
  public init(_ report: PeerReport, id: UInt64, isUnresponsive: Bool) {
    self.id = "\(id)"
    name = report.name
    address = report.address
    zone = report.zone
    rack = report.rack
    node = report.node
    isServing = report.state == .serving
    self.isUnresponsive = isUnresponsive
    boot = report.boot
    let counts = report.counts
    readBytes = counts.readBytes
    sentBytes = counts.sentBytes
    downloadedBytes = counts.downloadedBytes.values.reduce(0) {
      $0.addingReportingOverflow($1).partialValue
    }
    fetchedBytes = counts.fetchedBytes
    duplicateBytes = counts.duplicateBytes ?? 0
    latencies = report.latencies.values.reduce(Latencies(), +)
    capacityBytesPerSecond = report.capacityBytesPerSecond
    egressLimitBytesPerSecond = report.egressLimitBytesPerSecond
    policy = (report.policy ?? Policy()).over(report.configuredPolicy ?? Policy())
    cache = report.cache
  }
}

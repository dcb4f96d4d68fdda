import Placement
import Telemetry

/// The MDS's view of the whole cluster: `GET /v1/cluster`. Rates cover the last few seconds; byte
/// counts are totals since the MDS started.
public struct ClusterDocument: Codable, Hashable, Sendable {
  /// The statistics of the MDS.
  public struct MetadataServer: Codable, Hashable, Sendable {
    public var address = ""
    public var uptimeSeconds = 0
    /// Origin egress: the bytes that clients read from the MDS plus compressed blocks sent to
    /// peers.
    public var egressBytes = 0
    public var egressBytesPerSecond = 0.0
    /// The origin egress that would result if clients read everything from the MDS.
    public var withoutPeersBytes = 0
    public var withoutPeersBytesPerSecond = 0.0
    /// The part of `egressBytes` that clients read directly.
    public var readBytes = 0
    public var readBytesPerSecond = 0.0
    /// What peers have spared the MDS; nil in its first second.
    public var spared: Savings?
    /// The placement policy that overrides the configuration file, if any.
    public var policy: Policy?

    /// Creates statistics with all counters at zero.
    public init() {}
  }

  /// Throughput in bytes per second; `reads` is in READ operations per second.
  public struct Rates: Codable, Hashable, Sendable {
    public var reads = 0.0
    /// File data sent to clients, by source.
    public var bySource: [String: Double] = [:]
    /// Compressed blocks uploaded to other peers.
    public var sent = 0.0
    /// Compressed blocks downloaded from other peers.
    public var downloaded = 0.0
    /// Compressed blocks fetched from the MDS.
    public var fetched = 0.0
    /// COMPOUNDs per second from clients that mount the peer on their node.
    public var mountCalls = 0.0
    /// COMPOUNDs per second that were sent to the MDS on behalf of those clients.
    public var forwardedCalls = 0.0

    /// Creates rates of zero.
    public init() {}

    /// File data sent to clients.
    public var read: Double { bySource.values.reduce(0, +) }
  }

  /// A summary of READ latency.
  public struct LatencySummary: Codable, Hashable, Sendable {
    public var count: Int
    public var medianSeconds: Double?
    /// The 99th percentile.
    public var p99Seconds: Double?

    /// Summarizes a latency histogram.
    public init(_ latencies: Latencies) {
      count = latencies.count
      medianSeconds = latencies.quantile(0.5)
      p99Seconds = latencies.quantile(0.99)
    }
  }

  /// The status of one peer.
  public struct Peer: Codable, Hashable, Sendable {
    public var name: String
    public var address: String
    public var admin: String
    public var version: String
    public var zone: String?
    public var rack: String?
    public var node: String?
    /// A `PeerReport.State`; `unresponsive` if the peer has stopped reporting; `probing` or
    /// `unreachable` if the MDS has verified none of its addresses.
    public var state: String
    /// The time since the peer's last report.
    public var secondsSinceReport: Int
    public var uptimeSeconds: Int
    public var warnings: [String]
    public var clients: Int
    /// The number of files that the peer may read on behalf of clients; 0 if no client uses it.
    public var grants: Int?
    public var rates: Rates
    public var readLatency: LatencySummary
    public var cache: PeerReport.Cache
    public var refused: Int
    /// The placement policy that overrides the configuration file, if any.
    public var policy: Policy?

    /// Creates a peer's entry.
    public init(
      name: String, address: String, admin: String, version: String, zone: String? = nil,
      rack: String? = nil, node: String? = nil, state: String, secondsSinceReport: Int,
      uptimeSeconds: Int, warnings: [String], clients: Int, grants: Int? = nil,
      rates: Rates,
      readLatency: LatencySummary, cache: PeerReport.Cache, refused: Int, policy: Policy? = nil
    ) {
      self.name = name
      self.address = address
      self.admin = admin
      self.version = version
      self.zone = zone
      self.rack = rack
      self.node = node
      self.state = state
      self.secondsSinceReport = secondsSinceReport
      self.uptimeSeconds = uptimeSeconds
      self.warnings = warnings
      self.clients = clients
      self.grants = grants
      self.rates = rates
      self.readLatency = readLatency
      self.cache = cache
      self.refused = refused
      self.policy = policy
    }
  }

  /// The traffic between two racks, within a rack, or from the MDS (`mds`) to a rack.
  public struct Flow: Codable, Hashable, Sendable {
    public var from: String
    public var to: String
    public var bytes: Int
    public var bytesPerSecond: Double

    /// Creates a flow.
    public init(from: String, to: String, bytes: Int, bytesPerSecond: Double) {
      self.from = from
      self.to = to
      self.bytes = bytes
      self.bytesPerSecond = bytesPerSecond
    }
  }

  /// A frequently read file.
  public struct File: Codable, Hashable, Sendable {
    /// The path as clients see it, or nil if the file no longer has a name.
    public var path: String?
    public var bytesPerSecond: Double
    /// The number of peers that serve the file to clients.
    public var peers: Int
    /// Whether clients read it from the MDS directly.
    public var isReadAtMds = false

    /// Creates a file's entry.
    public init(path: String? = nil, bytesPerSecond: Double, peers: Int, isReadAtMds: Bool = false)
    {
      self.path = path
      self.bytesPerSecond = bytesPerSecond
      self.peers = peers
      self.isReadAtMds = isReadAtMds
    }
  }

  /// A sample of origin egress from the last half hour.
  public struct Point: Codable, Hashable, Sendable {
    /// The Unix time, in seconds.
    public var time: Double
    public var egress: Double
    public var withoutPeers: Double

    /// Creates a sample.
    public init(time: Double, egress: Double, withoutPeers: Double) {
      self.time = time
      self.egress = egress
      self.withoutPeers = withoutPeers
    }
  }

  /// The Unix time, in seconds.
  public var time = 0.0
  public var mds = MetadataServer()
  /// The combined rates of all peers.
  public var rates = Rates()
  /// File data that peers sent to clients, by source.
  public var bytesBySource: [String: Int] = [:]
  /// READ latency by source, over the most recent reports.
  public var readLatencies: [String: LatencySummary] = [:]
  public var peers: [Peer] = []
  /// The nodes and racks that have delayed others in the last ten minutes, the worst first. Each
  /// entry has a ``Bottleneck/culprit``.
  public var culprits: [Bottleneck] = []
  public var flows: [Flow] = []
  public var files: [File] = []
  public var history: [Point] = []

  /// Creates an empty document.
  public init() {}

  /// Decodes a response body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the document as JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self) }
}

extension ClusterDocument.Peer {
  /// The peer's `zone/rack`, omitting an unknown part.
  public var rackName: String { PeerReport.rackName(zone: zone, rack: rack) }
}

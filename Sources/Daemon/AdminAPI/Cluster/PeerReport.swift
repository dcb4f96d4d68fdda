import Placement
import Support
import Telemetry

/// The status that a peer sends to the MDS every few seconds. It gives the MDS a view of the whole
/// cluster, so that tools do not have to query every peer's admin API.
///
/// The report is encoded as JSON and receivers ignore unknown members, so that different versions
/// interoperate during a rolling upgrade.
public struct PeerReport: Codable, Hashable, Sendable {
  /// Whether a peer is in service.
  public enum State: String, Codable, Hashable, Sendable {
    /// Clients and other peers are directed to this peer.
    case serving
    /// Clients and other peers are directed elsewhere until `undrain` or a restart.
    case draining
    /// Clients and other peers are directed elsewhere until `undrain`, even after a restart.
    case off
    /// The peer is willing to serve but is not registered with the MDS.
    case unregistered
  }

  /// Cumulative counters since the peer started.
  public struct Counts: Codable, Hashable, Sendable {
    public var reads = 0
    /// File data sent to clients, by source: `ram`, `disk`, `peer`, `mds`.
    public var bytesBySource: [String: Int] = [:]
    /// The number of READs that did not return data.
    public var refused = 0
    /// Compressed bytes uploaded to other peers.
    public var sentBytes = 0
    /// Compressed bytes downloaded from other peers, by the sender's `zone/rack`.
    public var downloadedBytes: [String: Int] = [:]
    /// Compressed bytes fetched from the MDS.
    public var fetchedBytes = 0
    /// The number of times that another peer sent corrupt data.
    public var corruptionReports = 0
    /// Compressed bytes received for blocks that were already cached.
    public var duplicateBytes: Int?
    /// The number of COMPOUNDs from clients that mount the peer; nil if there were none.
    public var mountCalls: Int?
    /// The number of COMPOUNDs that the peer sent to the MDS on behalf of those clients.
    public var forwardedCalls: Int?
    /// The number of COMPOUNDs that the MDS would have had to answer without this peer.
    public var sparedCalls: Int?
    /// The calls and reads of the busiest exports.
    public var exports: [ExportCounts]?

    /// Creates counters that are all zero.
    public init() {}

    /// File data sent to clients.
    public var readBytes: Int { bytesBySource.values.reduce(0, +) }
  }

  /// Cumulative counters of one export.
  public struct ExportCounts: Codable, Hashable, Sendable {
    /// The maximum number of exports in a report.
    public static let limit = 100

    public var id: UInt32
    /// The COMPOUNDs that the peer answered itself, and the file data that they returned.
    public var calls = 0
    public var readBytes = 0
    /// The COMPOUNDs that it relayed, by reason, except those that change something.
    public var relayed: [String: Int] = [:]

    /// Creates counters that are all zero.
    public init(id: UInt32) { self.id = id }
  }

  /// The usage of the disk cache.
  public struct Cache: Codable, Hashable, Sendable {
    public var blocks = 0
    public var bytes = 0
    public var quotaBytes = 0
    /// Bytes of files that an operator pinned.
    public var pinnedBytes = 0
    /// Bytes that are saved because identical blocks are stored once.
    public var savedBytes: Int?

    /// Creates the usage of an empty cache.
    public init() {}
  }

  /// A recently read file.
  public struct FileUse: Codable, Hashable, Sendable {
    /// The MDS filehandle in base64.
    public var handle: String
    /// The bytes that clients read since the last report, estimated from samples.
    public var bytes: Int

    /// Creates an entry.
    public init(handle: String, bytes: Int) {
      self.handle = handle
      self.bytes = bytes
    }
  }

  /// The display name: the configured node name, or else the host name.
  public var name: String
  public var version: String
  /// The highest version of the protocol between members that the peer speaks.
  public var protocolVersion: UInt32?
  /// The size of its ordinary blocks.
  public var blockBytes: Int?
  /// True if the peer has a usable keytab, and otherwise nil.
  public var acceptsKerberos: Bool?
  /// The NFS address, as `ADDRESS:PORT`.
  public var address: String
  /// The admin API address, as `ADDRESS:PORT`.
  public var admin: String
  public var zone: String?
  public var rack: String?
  public var node: String?
  /// The boot verifier: a random number chosen when the peer starts.
  public var boot: UInt64
  public var uptimeSeconds = 0
  public var state = State.serving
  /// The peer's current problems.
  public var problems: [Problem] = []
  /// What has recently limited its clients' reads, if anything.
  public var bottleneck: Bottleneck?
  /// Its uploads since the last report; nil if there were none.
  public var sending: UploadSummary?
  /// The number of clients that have a session.
  public var clients = 0
  /// The number of files that the peer may read on behalf of clients, or nil if not reported.
  public var grants: Int?
  public var counts = Counts()
  /// READ latency histograms since startup, by the most distant source that each READ needed.
  public var latencies: [String: Latencies] = [:]
  public var cache = Cache()
  /// The most heavily read files, in descending order.
  public var files: [FileUse] = []
  /// Events since the last report.
  public var events: [OperatorEvent] = []
  /// The progress of the peer's jobs.
  public var jobs: [JobProgress] = []
  /// The placement policy that overrides the configuration file, if any.
  public var policy: Policy?
  /// The placement settings in the configuration file; nil if it has none.
  public var configuredPolicy: Policy?
  /// The highest measured throughput of the peer's link, or nil if not measured yet.
  public var capacityBytesPerSecond: Int?
  /// The configured egress limit.
  public var egressLimitBytesPerSecond: Int?
  /// The blocks obtained since the last report. Present only while a trace is being recorded.
  public var reads: ReadReport?
  /// A sample of the peer's tracker decisions since the last report.
  public var decisions: [DecisionDocument]?

  /// Creates a report with all counters at zero.
  public init(name: String, version: String, address: String, admin: String, boot: UInt64) {
    self.name = name
    self.version = version
    self.address = address
    self.admin = admin
    self.boot = boot
  }

  /// The name of the peer's rack, by which traffic flows are grouped.
  public var rackName: String { Self.rackName(zone: zone, rack: rack) }

  /// Returns `zone/rack`, omitting an unknown part, or `-` if both are unknown.
  public static func rackName(zone: String?, rack: String?) -> String {
    let known = [zone, rack].compactMap { $0 }
    return known.isEmpty ? "-" : known.joined(separator: "/")
  }

  /// Decodes a report.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the report as JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self) }
}

/// The locality and verified address that the MDS has assigned to a registered peer. The peer
/// announces them to the other members.
public struct PeerAssignment: Codable, Hashable, Sendable {
  /// The peer's locality, after the `localities` of the MDS have been applied.
  public var zone: String?
  public var rack: String?
  public var node: String?
  /// The index of its first advertised address that the MDS has verified; nil if there is none.
  public var addressIndex: Int?

  /// Creates an assignment.
  public init(zone: String?, rack: String?, node: String?, addressIndex: Int?) {
    self.zone = zone
    self.rack = rack
    self.node = node
    self.addressIndex = addressIndex
  }
}

/// The MDS's reply to a peer report.
public struct ReportReply: Codable, Hashable, Sendable {
  /// The time until the next report is due.
  public var intervalSeconds: Double
  /// The jobs to start or continue.
  public var jobs: [JobPart]
  /// The policy to apply, or nil for no change.
  public var policy: PolicyUpdate?
  /// Whether a trace is being recorded, in which case reports should include `reads`.
  public var wantsReads: Bool?
  /// True while the MDS counts its load by user, so that FETCHes should name theirs.
  public var wantsUsers: Bool?
  /// The peer's locality and verified address; nil while it is not registered.
  public var assignment: PeerAssignment?
  /// The NFS address that the MDS announces in gossip, as `ADDRESS:PORT`.
  public var mdsAddress: String?
  /// Why the MDS cannot connect to each of the peer's addresses; nil unless all of them fail.
  public var probeFailures: [String]?
  /// True until the MDS has probed each of the peer's addresses once, and then nil.
  public var isProbing: Bool?
  /// True if an export lists a Kerberos flavor, and otherwise nil.
  public var usesKerberos: Bool?
  /// The culprits that concern the peer, dated by its own uptime; nil if there is none.
  public var culprits: [Bottleneck]?
  /// The version of the protocol that all members speak.
  public var protocolVersion: UInt32?
  /// The exports whose filers are far from the MDS; nil if there is none.
  public var farFilers: [FarFiler]?

  /// The distance to the filer of an export.
  public struct FarFiler: Codable, Hashable, Sendable {
    /// The export's ID.
    public var export: UInt32
    /// The round trip, rounded to a power of two so that the reply seldom changes.
    public var milliseconds: UInt32

    /// Describes a filer. A round trip of less than a millisecond counts as one.
    public init(export: UInt32, roundTrip: Duration) {
      self.export = export
      milliseconds = UInt32(
        clamping: Int(1) << (max(1, roundTrip / .milliseconds(1)) * 1.4).exponent)
    }
  }

  /// Creates a reply.
  public init(
    intervalSeconds: Double, jobs: [JobPart] = [], policy: PolicyUpdate? = nil,
    wantsReads: Bool? = nil
  ) {
    self.intervalSeconds = intervalSeconds
    self.jobs = jobs
    self.policy = policy
    self.wantsReads = wantsReads
  }

  /// Decodes a reply.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the reply as JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self) }
}

extension Int {
  /// Returns the increase of an untrusted counter since `previous`. The result is clamped to
  /// 0...2^50, so that it can be summed without overflow.
  public func growth(since previous: Int) -> Int {
    Swift.min(Swift.max(0, subtractingReportingOverflow(previous).partialValue), 1 << 50)
  }
}

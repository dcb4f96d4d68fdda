import Telemetry

/// The response to `GET /v1/status`: fields common to both roles, plus role-specific details. JSON
/// keys are in snake case, and durations are whole seconds.
public struct StatusDocument: Codable, Hashable, Sendable {
  /// A data server as seen by the MDS, or a cluster member as seen by a peer.
  public struct Peer: Codable, Hashable, Sendable {
    /// The first address that clients use to reach it, as `ADDRESS:PORT`.
    public var address: String
    /// The state as one word, such as `registered`, `probing` or `unreachable`.
    public var state: String
    /// The locality, where known.
    public var zone: String?
    public var rack: String?
    public var node: String?
    /// The time since the peer registered, in seconds.
    public var registeredSeconds: Int
    /// The number of grants (PROXY_OPEN) that it holds.
    public var grants: Int
    /// The number of layouts that refer to it.
    public var layouts: Int
    /// The advertised addresses that failed the MDS's probes, as `ADDRESS:PORT`; nil if none did.
    public var unreachableAddresses: [String]?

    /// Creates an entry.
    public init(
      address: String, state: String, zone: String? = nil, rack: String? = nil,
      node: String? = nil, registeredSeconds: Int, grants: Int = 0, layouts: Int = 0,
      unreachableAddresses: [String] = []
    ) {
      self.address = address
      self.state = state
      self.zone = zone
      self.rack = rack
      self.node = node
      self.registeredSeconds = registeredSeconds
      self.grants = grants
      self.layouts = layouts
      self.unreachableAddresses = unreachableAddresses.isEmpty ? nil : unreachableAddresses
    }
  }

  /// The election, as one MDS sees it.
  public struct Failover: Codable, Hashable, Sendable {
    /// The value of `failover.cluster`.
    public var cluster: String
    /// The name of this MDS: `locality.node`, or else its host name.
    public var name: String
    /// `leader` while this MDS serves, otherwise `standby`.
    public var role: String
    /// The leader's name; nil if there is none or etcd is unreachable.
    public var leader: String?
    /// Identifies the leader's daemon until it is restarted. Unlike the name, it is unique.
    public var leaderId: String?
    /// Whether the leader has loaded its state and serves clients.
    public var isServing: Bool
    /// The number of the latest term, which rises with each election; 0 if unknown.
    public var epoch: UInt64
    /// The names of the standbys that can take over.
    public var standbys: [String]

    /// Creates the failover part of a status.
    public init(
      cluster: String, name: String, role: String, leader: String?, leaderId: String?,
      isServing: Bool, epoch: UInt64, standbys: [String]
    ) {
      self.cluster = cluster
      self.name = name
      self.role = role
      self.leader = leader
      self.leaderId = leaderId
      self.isServing = isServing
      self.epoch = epoch
      self.standbys = standbys
    }
  }

  /// The node's role: `mds`, `standby` or `peer`.
  public var role: String
  /// The node's name: `locality.node`, or else its host name.
  public var name: String?
  /// The program's version.
  public var version: String
  /// The NFS listen address, as `HOST:PORT`.
  public var nfs: String
  /// The time since the daemon started serving.
  public var uptimeSeconds: Int
  /// The bytes of file data sent, by source: `ram`, `disk`, `peer`, `mds`.
  public var bytesBySource: [String: Int]
  /// READ latency since startup, by the most distant source that each READ needed; nil for a role
  /// that does not measure it.
  public var readLatencies: [String: ClusterDocument.LatencySummary]?
  /// Other cumulative counters, such as `reads` or `proxy_opens`.
  public var counters: [String: Int]
  /// The other nodes that this node knows of. May be empty.
  public var peers: [Peer]
  /// Role-specific details.
  public var detail: JSONValue
  /// The current problems. The MDS also lists those that its peers reported.
  public var problems: [Problem] = []
  /// What has limited reads in the last ten minutes. The MDS lists the culprits by the delay that
  /// they caused, and then its peers' own limits, the slowest first.
  public var bottlenecks: [Bottleneck]?
  /// The state of the election; nil unless the node is an MDS with a `failover` section.
  public var failover: Failover?
  /// What peers could not take, for each export that was used recently; nil except on the MDS.
  public var sharing: [SharingDocument]?
  /// The traffic of each export of a filer; nil except on the MDS.
  public var filers: [FilerDocument]?
  /// What peers have spared the server; nil except on the MDS.
  public var spared: Savings?
  /// What the daemon uses of its host; nil on a standby.
  public var hostShares: [HostShare]?
  /// The version of the protocol between members that is in use; nil on a standby.
  public var protocolVersion: UInt32?
  /// The number of peers by their version; nil except on the MDS.
  public var peerVersions: [String: Int]?

  /// Creates a status document.
  public init(
    role: String, name: String? = nil, version: String, nfs: String, uptimeSeconds: Int,
    bytesBySource: [String: Int] = [:],
    readLatencies: [String: ClusterDocument.LatencySummary]? = nil,
    counters: [String: Int] = [:], peers: [Peer] = [], detail: JSONValue = [:]
  ) {
    self.role = role
    self.name = name
    self.version = version
    self.nfs = nfs
    self.uptimeSeconds = uptimeSeconds
    self.bytesBySource = bytesBySource
    self.readLatencies = readLatencies
    self.counters = counters
    self.peers = peers
    self.detail = detail
  }

  /// Decodes a response body.
  /// - Throws: `DecodingError` if the body is not a status document.
  public init(json: [UInt8]) throws {
    self = try JSONText.decoded(Self.self, from: json)
  }

  /// Encodes the document as indented JSON with sorted keys.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self, isPretty: true) }
}

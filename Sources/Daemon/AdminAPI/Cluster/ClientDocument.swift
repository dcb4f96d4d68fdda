import Telemetry

/// The state that one client holds on the MDS: `GET /v1/clients`.
public struct ClientDocument: Codable, Hashable, Sendable {
  /// The client's IP address, without a port.
  public var address: String
  /// The client's own identifier. A Linux client sends its version and host name.
  public var name: String
  /// Whether the client is one of the cluster's peers.
  public var isPeer: Bool
  /// The time until the lease expires unless it is renewed.
  public var leaseSecondsLeft: Int
  public var sessions: Int
  public var opens: Int
  /// The number of lock-owners, counted once per file.
  public var locks: Int
  public var delegations: Int
  public var layouts: Int
  /// The number of files that peers may read on this client's behalf.
  public var grants: Int
  /// Short descriptions of the faults that affect this client.
  public var notes: [String] = []

  /// Creates the entry for a client that holds no state.
  public init(address: String, name: String, isPeer: Bool, leaseSecondsLeft: Int, sessions: Int) {
    self.address = address
    self.name = name
    self.isPeer = isPeer
    self.leaseSecondsLeft = leaseSecondsLeft
    self.sessions = sessions
    opens = 0
    locks = 0
    delegations = 0
    layouts = 0
    grants = 0
  }

  /// Decodes a list of clients.
  /// - Throws: `DecodingError`.
  public static func list(json: [UInt8]) throws -> [ClientDocument] {
    try JSONText.decoded([Self].self, from: json)
  }
}

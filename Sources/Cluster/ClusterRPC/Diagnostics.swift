import ClusterWire
import FoundationEssentials
import GossipCipher
import NIOCore
import Support
import Telemetry

/// A host and a port in the messages that `p2pnfs doctor` exchanges with members.
public struct HostPort: Codable, Hashable, Sendable, CustomStringConvertible {
  public var host: String
  public var port: Int

  public init(host: String, port: Int) {
    self.host = host
    self.port = port
  }

  public init(_ endpoint: GossipEndpoint) {
    self.init(host: endpoint.host, port: Int(endpoint.port))
  }

  /// Nil unless the host is an IP address and the port is valid.
  public var endpoint: GossipEndpoint? {
    guard (1...65_535).contains(port) else { return nil }
    return (try? SocketAddress(ipAddress: host, port: port)).flatMap { GossipEndpoint($0) }
  }

  public var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// The result of MEMBERS: the callee's identity and some members that it knows.
public struct MembersReply: Codable, Sendable {
  /// The addresses that a member announces.
  public struct Entry: Codable, Hashable, Sendable {
    public var id: MemberID
    public var name: String
    public var isPeer: Bool
    public var gossip: HostPort
    public var service: HostPort

    public init(id: MemberID, name: String, isPeer: Bool, gossip: HostPort, service: HostPort) {
      self.id = id
      self.name = name
      self.isPeer = isPeer
      self.gossip = gossip
      self.service = service
    }
  }

  /// The maximum length of `members`.
  public static let memberLimit = 32

  public var id: MemberID
  /// Nil until the callee has started to gossip.
  public var local: Entry?
  /// A random sample of the live members.
  public var members: [Entry]

  /// Creates the reply of a process that is not a cluster member.
  public init(id: MemberID) {
    self.id = id
    members = []
  }
}

/// The arguments of PROBE, which asks the callee to test the caller's addresses.
public struct ProbeRequest: Codable, Sendable {
  /// The maximum length of `tcp`.
  public static let addressLimit = 8

  public var tcp: [HostPort]
  public var udp: HostPort?

  public init(tcp: [HostPort], udp: HostPort?) {
    self.tcp = tcp
    self.udp = udp
  }
}

/// The result of PROBE.
public struct ProbeReply: Codable, Sendable {
  /// The result of probing one TCP address.
  public enum Outcome: Codable, Hashable, Sendable {
    case reached(member: MemberID)
    case failed(ConnectionFault)
  }

  /// The result for each TCP address, in the order of the request.
  public var tcp: [Outcome]
  /// Whether a UDP round trip succeeded; nil if none was requested.
  public var udp: Bool?
}

/// The result of CLIENT_STATUS: the metadata server's information about the calling host.
public struct ClientStatus: Codable, Sendable {
  /// An export that admits the caller.
  public struct Export: Codable, Sendable {
    /// The path that clients mount.
    public var path: String
    /// Whether the caller may write.
    public var isWritable: Bool
    public var servesMetadata: Bool

    public init(path: String, isWritable: Bool, servesMetadata: Bool) {
      self.path = path
      self.isWritable = isWritable
      self.servesMetadata = servesMetadata
    }
  }

  /// What a client needs to check its Kerberos set-up.
  public struct Kerberos: Codable, Sendable {
    /// The server's ID domain, if it is known.
    public var domain: String?
    /// The server's clock, in seconds since 1970.
    public var time: Double
    /// The faults of the server's own keytab, without their details.
    public var problems: [Problem]

    public init(domain: String?, time: Double, problems: [Problem] = []) {
      self.domain = domain
      self.time = time
      self.problems = problems
    }
  }

  /// The maximum number of data servers, and of problems.
  public static let entryLimit = 16

  /// Whether the server hands out layouts at all.
  public var offersLayouts: Bool
  /// Data servers that the caller may be sent to, nearest first.
  public var dataServers: [HostPort]
  /// The server's problems that name the caller's address.
  public var problems: [Problem]
  /// All exports that admit the caller; nil if they would take more than half of a message.
  public var exports: [Export]?
  /// Nil unless one of these exports has a Kerberos flavor.
  public var kerberos: Kerberos?

  public init(
    offersLayouts: Bool, dataServers: [HostPort], problems: [Problem], exports: [Export] = []
  ) {
    let sizeBytes = exports.reduce(0) { $0 + 64 + 2 * $1.path.utf8.count }
    self.exports = sizeBytes > REPORT1.limitBytes / 2 ? nil : exports
    self.offersLayouts = offersLayouts
    self.dataServers = Array(dataServers.prefix(Self.entryLimit))
    self.problems = Array(problems.prefix(Self.entryLimit))
  }

  /// Returns the exports that a mount of `path` shows: the one that contains the path, and those
  /// below it.
  public func exports(shownAt path: String) -> [Export] {
    let parts = { (path: String) in path.split(separator: "/") }
    let containing = exports?.filter { parts(path).starts(with: parts($0.path)) }
      .max { $0.path.count < $1.path.count }
    return (exports ?? []).filter {
      $0.path == containing?.path || parts($0.path).starts(with: parts(path))
    }
  }

  /// The XDR form, as the results of the call.
  public var results: [ByteBuffer] { [REPORT1(encoding: self).xdr] }
}

extension REPORT1 {
  public init(encoding value: some Encodable) {
    self.init(json: ByteBuffer(bytes: (try? JSONEncoder().encode(value)) ?? Data()))
  }

  /// Decodes the JSON in an XDR body; nil if either is malformed.
  public static func decode<Value: Decodable>(_ body: ByteBuffer) -> Value? {
    guard let message = try? REPORT1(xdr: body) else { return nil }
    return try? JSONDecoder().decode(Value.self, from: Data(message.json.readableBytesView))
  }
}

import Support

/// The location of a node in the network topology. Names are compared exactly; nil means unknown.
public struct LocalitySettings: Hashable, Sendable {
  /// The zone, which is the largest unit of locality, such as a data centre.
  public var zone: String?
  /// The rack within the zone.
  public var rack: String?
  /// The machine within the rack.
  public var node: String?

  /// Creates a locality from the parts that are known.
  public init(zone: String? = nil, rack: String? = nil, node: String? = nil) {
    self.zone = zone
    self.rack = rack
    self.node = node
  }

  static let keys = ["zone", "rack", "node"]

  init(_ section: Section) {
    let name = Kind.text("a name")
    zone = section.optional("zone", name)
    rack = section.optional("rack", name)
    node = section.optional("node", name)
  }
}

/// Settings for the gossip protocol, including the cluster keys with which nodes join.
public struct GossipSettings: Hashable, Sendable {
  /// The listen address, 0.0.0.0:7946 by default. Port 0 selects a free port.
  public var listen: Endpoint
  /// The members that a peer contacts to join the cluster. If empty, it contacts the MDS host.
  public var seeds: [Endpoint]
  /// The path of the cluster key file (see `KeyFile`). If nil, no peer can join.
  public var keyFile: String?
  /// The timing preset for probes and gossip, `lan` by default.
  public var preset: SwimPreset

  static let port = 7946
  static let keyFileExpected =
    "the absolute path of a key file; create one with `p2pnfs key new --output FILE`"

  init(_ section: Section) {
    listen =
      section.optional("listen", .listener("0.0.0.0:7946"))
      ?? Endpoint(host: "0.0.0.0", port: Self.port)
    let member = Kind<Endpoint>.remote("a member", defaultPort: Self.port)
    seeds = section.list("seeds", member, orOne: true, mayBeEmpty: true) ?? []
    keyFile = section.optional("key_file", .absolutePath(Self.keyFileExpected))
    preset = section.optional("preset", .word()) ?? .lan
  }
}

/// The settings for clients that mount with Kerberos.
public struct KerberosSettings: Hashable, Sendable {
  /// The path of the keytab; nil for the system's.
  public var keytab: String?

  init(in root: Section) {
    keytab = root.section("kerberos", keys: ["keytab"])
      .optional("keytab", .absolutePath("the absolute path of a keytab, such as /etc/krb5.keytab"))
  }
}

/// The format of log messages on standard error.
public enum LogFormat: String, CaseIterable, Hashable, Sendable {
  /// One human-readable line per message.
  case text
  /// One JSON object per line.
  case json
}

/// The minimum severity that is logged. The names are those of swift-log's levels.
public enum LogLevel: String, CaseIterable, Hashable, Sendable {
  case trace, debug, info, notice, warning, error, critical
}

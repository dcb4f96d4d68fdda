import Glibc
import Support

/// The configuration of a peer (`role: peer`).
public struct PeerSettings: Hashable, Sendable {
  /// The settings of the disk and memory caches.
  public struct Cache: Hashable, Sendable {
    /// The default of `memoryBytes`. A small machine uses less, and reports no problem.
    public static let defaultMemoryBytes = NodeSize.local.cacheMemoryBytes
    /// The default of `blockBytes`.
    public static let defaultBlockBytes: Int = 256 << 10
    /// The lowest value of `bytes`.
    public static let minimumBytes: Int = 16 << 20

    /// A directory that is used only by the cache.
    public var path: String
    /// The hard disk quota in bytes, at least 16 MiB.
    public var bytes: Int
    /// The block size: a power of two from 64 KiB to 1 MiB, 256 KiB by default.
    public var blockBytes: Int
    /// The block sizes derived from `blockBytes`.
    public var geometry: BlockGeometry { BlockGeometry(baseBytes: blockBytes) }
    /// The size of the memory cache of decompressed blocks in bytes.
    public var memoryBytes: Int
    /// The bytes that the cache leaves free on its file system, even under quota; 1 GiB by default.
    public var freeSpaceFloorBytes: Int
  }

  /// Limits on the resources that clients and other peers can use.
  public struct Limits: Hashable, Sendable {
    /// The egress limit for traffic to clients and peers combined, or nil for no limit.
    public var egressBytesPerSecond: Int?
    /// The maximum number of TCP connections, 16384 by default. Further ones are closed
    /// immediately.
    public var connections: Int
    /// The number of event loops for clients, and for downloads; nil for one per processor.
    public var threads: Int?
  }

  /// The address of the MDS, or with failover those of all its hosts: 1 to 8 entries. The port is
  /// 2049 by default.
  public var mds: [Endpoint]
  /// `mds` for display: each entry as `HOST:PORT`, separated by ", ".
  public var mdsText: String { mds.map(\.description).joined(separator: ", ") }
  /// The NFS listen address, 0.0.0.0:2049 by default. Port 0 selects a free port.
  public var listen: Endpoint
  /// Whether `listen` was omitted. The peer then uses port 2050 if port 2049 is taken.
  public var hasDefaultListen: Bool
  /// The addresses that clients connect to. If empty, the peer advertises the local address of its
  /// connection to the MDS.
  public var advertise: [AdvertisedAddress]
  /// Whether this peer registers as a data server; true by default.
  public var serve: Bool
  /// Whether the host keeps users from port 2049 by other means than the packaged rules.
  public var isPortProtected = getenv("P2PNFSD_PORT_PROTECTED").map { String(cString: $0) } == "1"
  /// The settings of the disk and memory caches.
  public var cache: Cache
  /// The directory in RAM for the state of mounts (key `runtime_dir`); nil for the default.
  public var runtimeDirectory: String?
  /// The settings for choosing block sources.
  public var placement: PlacementSettings
  /// The location of this node in the network topology.
  public var locality: LocalitySettings
  /// Limits on the resources that clients and other peers can use.
  public var limits: Limits
  /// The gossip settings. `keyFile` is nil only if the peer has a site certificate.
  public var gossip: GossipSettings
  /// The path of the cluster key file (`gossip.key_file`).
  public var keyFile: String? { gossip.keyFile }
  /// The source of this node's certificate.
  public var tls: TLSSettings
  /// The keytab for clients that mount with Kerberos.
  public var kerberos: KerberosSettings
  /// The admin API settings.
  public var admin: AdminSettings
  /// The minimum severity that is logged, `notice` by default.
  public var logLevel: LogLevel
  /// The log format, `text` by default.
  public var logFormat: LogFormat

  static let keys = [
    "role", "mds", "listen", "advertise", "serve", "cache", "placement", "locality", "limits",
    "gossip", "tls", "kerberos", "admin", "log_level", "log_format", "runtime_dir",
  ]

  init(_ root: Section) {
    let server = Kind<Endpoint>.remote("the metadata server", defaultPort: 2049)
    if root.has("mds") {
      mds = root.list("mds", server, orOne: true, limit: 8) ?? []
    } else {
      mds = []
      root.missing("mds", server.expected)
    }
    let configured = root.optional("listen", .listener("0.0.0.0:2049"))
    listen = configured ?? Endpoint(host: "0.0.0.0", port: 2049)
    hasDefaultListen = configured == nil
    advertise = root.list("advertise", .advertised, orOne: true, mayBeEmpty: true, limit: 8) ?? []
    serve = root.optional("serve", .boolean) ?? true
    cache = Cache(root.section("cache", keys: Cache.keys))
    runtimeDirectory = root.optional(
      "runtime_dir", .absolutePath("the absolute path of a directory, such as /run/p2pnfs"))
    placement = PlacementSettings(in: root)
    locality = LocalitySettings(root.section("locality", keys: LocalitySettings.keys))
    limits = Limits(root.section("limits", keys: Limits.keys))
    let gossip = root.section("gossip", keys: ["listen", "seeds", "key_file", "preset"])
    self.gossip = GossipSettings(gossip)
    kerberos = KerberosSettings(in: root)
    tls = TLSSettings(root.section("tls", keys: TLSSettings.peerKeys))
    if !gossip.has("key_file"), !tls.hasSiteCertificate {
      gossip.missing("key_file", GossipSettings.keyFileExpected)
    }
    admin = AdminSettings(root.section("admin", keys: AdminSettings.keys))
    root.checkPorts(listen, admin)
    logLevel = root.optional("log_level", .word()) ?? .notice
    logFormat = root.optional("log_format", .word()) ?? .text
  }

  /// Returns the top-level configuration keys whose values differ from those in `other`.
  func keysChanged(since other: PeerSettings) -> [String] {
    let keys = [
      ("mds", mds != other.mds), ("listen", listen != other.listen),
      ("advertise", advertise != other.advertise), ("serve", serve != other.serve),
      ("cache", cache != other.cache), ("placement", placement.values != other.placement.values),
      ("locality", locality != other.locality),
      ("runtime_dir", runtimeDirectory != other.runtimeDirectory),
      ("limits", limits != other.limits), ("gossip", gossip != other.gossip),
      ("tls", tls != other.tls), ("kerberos", kerberos != other.kerberos),
      ("admin", admin != other.admin),
      ("log_level", logLevel != other.logLevel),
      ("log_format", logFormat != other.logFormat),
    ]
    return keys.filter(\.1).map(\.0)
  }
}

extension PeerSettings.Cache {
  static var quota: Kind<Int> { .bytes(minimumBytes...Int.max, such: "100GiB") }
  static var blockSize: Kind<Int> { .powerOfTwoBytes(64 << 10...1 << 20) }
  static let keys = ["path", "bytes", "block_bytes", "memory_bytes", "free_space_floor"]

  init(_ section: Section) {
    path =
      section.required(
        "path",
        .absolutePath("the absolute path of a directory, such as /var/cache/p2pnfs")) ?? "/"
    bytes = section.required("bytes", Self.quota) ?? 0
    blockBytes = section.optional("block_bytes", Self.blockSize) ?? Self.defaultBlockBytes
    memoryBytes =
      section.optional("memory_bytes", .bytes(0...Int.max, such: "512MiB"))
      ?? Self.defaultMemoryBytes
    freeSpaceFloorBytes =
      section.optional("free_space_floor", .bytes(0...Int.max, such: "1GiB")) ?? 1 << 30
  }
}

extension PeerSettings.Limits {
  static let keys = ["egress_bytes_per_second", "connections", "threads"]

  init(_ section: Section) {
    egressBytesPerSecond = section.optional(
      "egress_bytes_per_second", .bytes(64 << 10...Int.max, such: "500MB", isRate: true))
    connections =
      section.optional("connections", .number("a number", 1...1_000_000)) ?? 16_384
    threads = section.optional("threads", .number("a number", 1...1024))
  }
}

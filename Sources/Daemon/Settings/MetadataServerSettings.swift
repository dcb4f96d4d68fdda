/// The configuration of a metadata server (`role: mds`).
public struct MetadataServerSettings: Hashable, Sendable {
  /// The type of pNFS layout that the MDS offers to clients.
  public enum Layouts: String, CaseIterable, Hashable, Sendable {
    /// File layouts (RFC 8881 §13) that use peers as data servers.
    case files
    /// No layouts. Clients read everything from the MDS.
    case none
  }

  /// Assigns a locality to the hosts in an address range.
  public struct Locality: Hashable, Sendable {
    /// The host addresses. Where ranges nest, the longest prefix decides.
    public var cidr: CIDR
    /// The locality of these hosts.
    public var locality: LocalitySettings
  }

  /// Limits on the resources that clients can use.
  public struct Limits: Hashable, Sendable {
    /// The maximum number of TCP connections, 65536 by default. Further ones are closed
    /// immediately.
    public var connections: Int
    /// The maximum number of NFS clients and peers, 65536 by default. One address may have half.
    public var clients: Int
    /// The maximum number of delegations that one client holds, 4500 by default.
    public var delegationsPerClient: Int
  }

  /// The NFS listen address, 0.0.0.0:2049 by default. Port 0 selects a free port.
  public var listen: Endpoint
  /// Another port at the address of `listen`, for nodes that joined when `listen` had that port.
  public var secondPort: Int?
  /// Whether the kernel's NFS server exports the same files and must not be delayed; nil if the
  /// file does not say. In a trial, all of `exports` are read-only.
  public var trial: Bool?
  /// The address at which peers reach this server, if NAT makes it differ from the local one. By
  /// default, the local address of the first peer's connection is announced.
  public var advertise: AdvertisedAddress?
  /// The exports. There is at least one, and their pseudo paths are unique.
  public var exports: [ExportSettings]
  /// The directory for state that must survive a restart.
  public var stateDirectory: String
  /// The etcd cluster that this server shares with its standbys; nil for a single MDS.
  public var failover: FailoverSettings?
  /// The lease of every client and peer in seconds, 5 to 3600: by default 90, or 20 with failover.
  public var leaseSeconds: Int
  /// The layout type offered to clients, `files` by default.
  public var layouts: Layouts
  /// The settings for choosing data servers and block sources.
  public var placement: PlacementSettings
  /// The locality of the MDS itself. Trackers are chosen near it.
  public var locality: LocalitySettings
  /// The localities of address ranges, in file order.
  public var localities: [Locality]
  /// The ranges in which a peer may advertise addresses other than the one it connects from.
  public var peerAddresses: [CIDR]
  /// The gossip settings. Peers can register only with `keyFile` or a site certificate.
  public var gossip: GossipSettings
  /// The source of this node's certificate.
  public var tls: TLSSettings
  /// The keytab for clients that mount with Kerberos.
  public var kerberos: KerberosSettings
  /// The admin API settings.
  public var admin: AdminSettings
  /// Limits on the resources that clients can use.
  public var limits: Limits
  /// The minimum severity that is logged, `notice` by default.
  public var logLevel: LogLevel
  /// The log format, `text` by default.
  public var logFormat: LogFormat

  static let keys = [
    "role", "listen", "advertise", "exports", "state_dir", "lease_seconds", "layouts", "placement",
    "locality", "localities", "peer_addresses", "failover", "second_port", "trial",
    "gossip", "tls", "kerberos", "admin", "limits", "log_level", "log_format",
  ]

  init(_ root: Section) {
    listen =
      root.optional("listen", .listener("0.0.0.0:2049"))
      ?? Endpoint(host: "0.0.0.0", port: 2049)
    advertise = root.list("advertise", .advertised, orOne: true, mayBeEmpty: true, limit: 1)?.first
    let exportSections = root.sections("exports", keys: ExportSettings.keys, limit: 1000)
    let written = exportSections.map(ExportSettings.init)
    // The MDS reports a file that it cannot use, which another machine need not have.
    let files = Dictionary(
      uniqueKeysWithValues: Set(written.compactMap(\.clientsFile)).map {
        ($0, KernelExports((try? ExportsFile.followed($0).entries()) ?? []))
      })
    exports = written.map { export in
      var export = export
      if let file = export.clientsFile.flatMap({ files[$0] }) {
        export.clients = file.admitting(export).clients
      }
      return export
    }
    stateDirectory =
      root.required(
        "state_dir", .absolutePath("the absolute path of a directory, such as /var/lib/p2pnfs"))
      ?? "/"
    let hasFailover = root.has("failover")
    failover =
      hasFailover ? FailoverSettings(root.section("failover", keys: FailoverSettings.keys)) : nil
    secondPort = root.optional("second_port", .number("a port", 1...65_535))
    trial = root.optional("trial", .boolean)
    leaseSeconds = root.optional("lease_seconds", .seconds(5...3600)) ?? (hasFailover ? 20 : 90)
    let words = Kind<Layouts>.word(
      reserved: ["flexfiles": "'files' or 'none' (flexfiles is not supported yet)"])
    let givenLayouts = root.optional("layouts", words)
    layouts = givenLayouts ?? .files
    placement = PlacementSettings(in: root)
    locality = LocalitySettings(root.section("locality", keys: LocalitySettings.keys))
    peerAddresses =
      root.list("peer_addresses", .cidr, orOne: true, mayBeEmpty: true) ?? CIDR.everyone
    let localityKeys = ["cidr"] + LocalitySettings.keys
    localities = root.sections("localities", keys: localityKeys, mayBeEmpty: true)
      .compactMap { section in
        let locality = LocalitySettings(section)
        if locality == LocalitySettings() {
          section.missing("zone", "at least one of 'zone', 'rack', 'node'")
        }
        return section.required("cidr", .cidr).map { Locality(cidr: $0, locality: locality) }
      }
    gossip = GossipSettings(root.section("gossip", keys: ["listen", "key_file", "preset"]))
    kerberos = KerberosSettings(in: root)
    tls = TLSSettings(root.section("tls", keys: TLSSettings.serverKeys))
    admin = AdminSettings(root.section("admin", keys: AdminSettings.keys))
    root.checkPorts(listen, admin)
    let bounds = root.section("limits", keys: ["connections", "clients", "delegations_per_client"])
    limits = Limits(
      connections: bounds.optional("connections", .number("a number", 1...1_000_000)) ?? 131_072,
      clients: bounds.optional("clients", .number("a number", 1...1_000_000)) ?? 65_536,
      delegationsPerClient: bounds.optional(
        "delegations_per_client", .number("a number", 0...1_000_000)) ?? 4500)
    logLevel = root.optional("log_level", .word()) ?? .notice
    logFormat = root.optional("log_format", .word()) ?? .text
    for index in exports.indices where failover?.hasLocalLocks == true {
      exports[index].filer?.hasLocalLocks = true
    }
    let admitsPeers = root.has("gossip") || tls.hasSiteCertificate
    if givenLayouts == .files, !admitsPeers {
      root.refuse(
        "layouts", expected: "'none', because peers cannot register without gossip.key_file")
    }
    if !root.has("exports") {
      root.missing("exports", "a list of at least one mapping with 'path' and 'clients'")
    }
    if let secondPort, [listen.port, admin.listen.port].contains(secondPort) {
      root.refuse("second_port", expected: "a port that no other key uses")
    }
    for index in exports.indices where isTrial { exports[index].makeReadOnly() }
    checkPseudoPaths(exportSections)
    limitMetadataExports(exportSections, hasPeers: layouts != .none && admitsPeers)
  }

  /// Returns the top-level configuration keys whose values differ from those in `other`.
  func keysChanged(since other: MetadataServerSettings) -> [String] {
    let keys = [
      ("listen", listen != other.listen), ("exports", exports != other.exports),
      ("advertise", advertise != other.advertise),
      ("state_dir", stateDirectory != other.stateDirectory),
      ("lease_seconds", leaseSeconds != other.leaseSeconds),
      ("failover", failover != other.failover), ("layouts", layouts != other.layouts),
      ("placement", placement.values != other.placement.values),
      ("locality", locality != other.locality), ("localities", localities != other.localities),
      ("peer_addresses", peerAddresses != other.peerAddresses),
      ("second_port", secondPort != other.secondPort), ("trial", trial != other.trial),
      ("gossip", gossip != other.gossip), ("tls", tls != other.tls),
      ("kerberos", kerberos != other.kerberos),
      ("admin", admin != other.admin),
      ("limits", limits != other.limits), ("log_level", logLevel != other.logLevel),
      ("log_format", logFormat != other.logFormat),
    ]
    return keys.filter(\.1).map(\.0)
  }

  /// Whether `trial` is switched on.
  public var isTrial: Bool { trial == true }

  /// Whether the MDS needs the port of the kernel's server, and is not meant to run beside that.
  public var replacesKernelServer: Bool { listen.port == 2049 && trial == nil }

  /// Whether any export lists a Kerberos flavor.
  public var usesKerberos: Bool { exports.contains(where: \.usesKerberos) }

  /// Switches `serve.metadata` off where clients cannot be referred to peers, and reports the
  /// exports that ask for it although they have no peers.
  private mutating func limitMetadataExports(_ exportSections: [Section], hasPeers: Bool) {
    // The path below /.direct would lead past an outer export whose mounts stay at the MDS.
    let closed: [String] = exports.filter { !$0.canServeMetadata || !$0.serve.metadata }
      .map { $0.pseudo + "/" }
    for (index, export) in exports.enumerated() where export.serve.metadata {
      guard exportSections[index].has("metadata", in: "serve") else {
        exports[index].serve.metadata =
          hasPeers && export.canServeMetadata && !closed.contains(where: export.pseudo.hasPrefix)
        continue
      }
      let reason: String
      if export.serve.peers.isEmpty {
        reason = "'serve.peers' admits no peer"
      } else if !hasPeers {
        reason = "peers cannot register without gossip.key_file or with 'layouts: none'"
      } else {
        continue
      }
      exportSections[index].section("serve", keys: ServeSettings.keys)
        .refuse("metadata", expected: "false, because \(reason)")
    }
  }

  /// Reports exports that have the same pseudo path, or a reserved one.
  private func checkPseudoPaths(_ exportSections: [Section]) {
    var seen: [String: Int] = [:]
    for (index, export) in exports.enumerated() {
      let section = exportSections[index]
      guard let key = ["pseudo", "filer", "path"].first(where: section.has) else { continue }
      if (export.pseudo + "/").hasPrefix("/.direct/") {
        section.refuse(key, expected: "a pseudo path outside /.direct, which is reserved")
      } else if let first = seen[export.pseudo] {
        section.refuse(key, expected: "a pseudo path other than that of exports[\(first)]")
      } else {
        seen[export.pseudo] = index
      }
    }
  }
}

extension [MetadataServerSettings.Locality] {
  /// Returns the locality of a host address (4 or 16 bytes, network byte order). The longest
  /// matching prefix wins; on a tie, the first entry does.
  public func locality(of addressBytes: some Collection<UInt8>) -> LocalitySettings? {
    guard !isEmpty, let address = IPAddress(bytes: addressBytes) else { return nil }
    var best: Element?
    for locality in self where locality.cidr.contains(address) {
      if best.map({ $0.cidr.prefixLength < locality.cidr.prefixLength }) ?? true {
        best = locality
      }
    }
    return best?.locality
  }
}

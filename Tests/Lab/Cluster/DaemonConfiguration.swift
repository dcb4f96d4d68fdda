import Support
import Yams

/// The configuration file of one role of `p2pnfsd`.
///
/// A property stands for the key of the same name, and nil leaves the key to the daemon's default.
/// A key without a property is set with ``merge(_:)``.
public protocol DaemonConfiguration: Sendable {
  /// The NFS address, as `HOST:PORT`.
  var listen: String { get set }
  /// YAML mappings that are merged into the file in order. See ``merge(_:)``.
  var overrides: [String] { get set }
  /// Returns the text of the file.
  /// - Throws: if an override is not a YAML mapping.
  func yaml() throws -> String
}

extension DaemonConfiguration {
  /// Merges a YAML mapping into the file, as in `merge("tls.certificate_lifetime: 12s")`.
  ///
  /// Mappings are merged key by key, a dotted key is a path, and null removes a key. Any other
  /// value replaces the previous one, including that of a property.
  public mutating func merge(_ yaml: String) { overrides.append(yaml) }
}

/// The configuration of an MDS.
public struct MDSConfiguration: DaemonConfiguration {
  public var listen = "0.0.0.0:2049"
  public var advertise: String?
  public var exports: [Export]
  public var stateDirectory: String
  public var leaseSeconds: Int?
  /// False sets `layouts: none`, which makes the MDS a plain NFS server.
  public var grantsLayouts = true
  /// `placement.max_distance`. By default, clients on nodes without a peer use those of others.
  public var maxDistance: String? = "any"
  public var locality = Locality()
  /// The locality of each address range, by CIDR.
  public var localities: [String: Locality] = [:]
  public var gossip = GossipConfiguration(listen: "0.0.0.0:7946")
  public var admin = AdminConfiguration(listen: "127.0.0.1:9701")
  public var overrides: [String] = []

  /// Creates the configuration of a plain NFS server, for use outside a ``Cluster``.
  public init(exports: [Export], stateDirectory: String) {
    self.exports = exports
    self.stateDirectory = stateDirectory
  }

  /// Returns the text of the file.
  /// - Throws: ``LabError`` or a YAML error if an override is not a YAML mapping.
  public func yaml() throws -> String {
    let ranges = try localities.sorted { $0.key < $1.key }.map {
      try $0.value.mapping(cidr: $0.key)
    }
    let layouts: String? = grantsLayouts ? nil : "none"
    let entries = try exports.map { try $0.mapping }
    let values: Values = [
      "role": "mds", "listen": listen, "advertise": advertise,
      "exports": entries, "state_dir": stateDirectory,
      "lease_seconds": leaseSeconds, "layouts": layouts, "placement.max_distance": maxDistance,
      "locality": try locality.mapping(), "localities": ranges.unlessEmpty,
      "gossip.listen": gossip.listen, "gossip.key_file": gossip.keyFile,
      "admin.listen": admin.listen, "admin.token_file": admin.tokenFile,
    ]
    return try serialize(node: makeMapping(values, overrides), width: -1)
  }
}

/// The configuration of a peer.
public struct PeerConfiguration: DaemonConfiguration {
  /// The `cache` section. Sizes are in bytes.
  public struct Cache: Sendable {
    public var path: String
    public var bytes = 1 << 30
    public var memoryBytes = 64 << 20
    public var freeSpaceFloor = 64 << 20
  }

  /// The addresses of the MDS, as `HOST:PORT`. If it is empty, the cluster's MDS is filled in when
  /// the peer starts.
  public var mds: [String] = []
  public var listen: String
  public var advertise: [String] = []
  public var cache: Cache
  public var locality = Locality()
  public var gossip: GossipConfiguration
  public var admin: AdminConfiguration
  public var overrides: [String] = []

  /// Returns the text of the file.
  /// - Throws: ``LabError`` or a YAML error if an override is not a YAML mapping.
  public func yaml() throws -> String {
    let servers: any NodeRepresentable = mds.count == 1 ? mds[0] : mds
    let values: Values = [
      "role": "peer", "mds": servers, "listen": listen,
      "advertise": advertise.unlessEmpty,
      "cache.path": cache.path, "cache.bytes": cache.bytes, "cache.memory_bytes": cache.memoryBytes,
      "cache.free_space_floor": cache.freeSpaceFloor, "locality": try locality.mapping(),
      "gossip.listen": gossip.listen, "gossip.key_file": gossip.keyFile,
      "admin.listen": admin.listen, "admin.token_file": admin.tokenFile,
    ]
    return try serialize(node: makeMapping(values, overrides), width: -1)
  }
}

/// The `gossip` section of either role.
public struct GossipConfiguration: Sendable {
  public var listen: String
  public var keyFile: String?
}

/// The `admin` section of either role.
public struct AdminConfiguration: Sendable {
  public var listen: String
  public var tokenFile: String?
}

/// One entry of an MDS's `exports`. By default it is read-only, admits every host, and includes
/// the file systems that a test mounts below it.
public struct Export: Sendable {
  /// Which users are mapped to the anonymous user.
  public enum Squash: String, Sendable { case none, root, all }

  /// A directory, or `HOST:/PATH` for a filer.
  public var path: String
  public var pseudo: String
  public var isWritable: Bool
  public var squash: Squash
  public var clients = ["0.0.0.0/0", "::/0"]
  /// `secure`: whether clients must connect from a port below 1024.
  public var isSecure = true
  /// `sec`; empty for the default.
  public var flavors: [String] = []
  /// `serve.metadata`
  public var servesMetadata: Bool
  /// `serve.private`
  public var servesPrivate = false
  /// YAML mappings that are merged into the entry, as by ``DaemonConfiguration/merge(_:)``.
  public var overrides: [String]

  public init(
    path: String, pseudo: String = "/export", isWritable: Bool = false, squash: Squash = .root,
    servesMetadata: Bool = false, overrides: [String] = []
  ) {
    self.path = path
    self.pseudo = pseudo
    self.isWritable = isWritable
    self.squash = squash
    self.servesMetadata = servesMetadata
    self.overrides = overrides
  }

  fileprivate var mapping: Yams.Node {
    get throws {
      // Flags at their default are left out, so that older builds accept the file.
      let flag = { (value: Bool, standard: Bool) -> Bool? in value == standard ? nil : value }
      let values: Values = [
        path.hasPrefix("/") ? "path" : "filer": path, "pseudo": pseudo,
        "access": isWritable ? "rw" : "ro", "clients": clients,
        "squash": squash.rawValue, "secure": flag(isSecure, true), "sec": flavors.unlessEmpty,
        "crossmnt": true, "serve.metadata": servesMetadata,
        "serve.private": flag(servesPrivate, false),
      ]
      return try makeMapping(values, overrides)
    }
  }
}

private typealias Values = KeyValuePairs<String, any NodeRepresentable>

private func makeMapping(_ values: Values, _ overrides: [String] = []) throws -> Yams.Node {
  var result = Yams.Node.mapping([:])
  for (key, value) in values { result.merge(try value.represented(), at: key) }
  for text in overrides {
    guard let node = try compose(yaml: text) else { continue }
    guard node.mapping != nil else { throw LabError("not a YAML mapping: \(text)") }
    result.merge(node, at: "")
  }
  return result
}

extension Yams.Node {
  /// Merges a value into this mapping at a dotted path. A mapping that becomes empty is removed.
  fileprivate mutating func merge(_ value: Yams.Node, at path: String) {
    let parts = path.split(separator: ".", maxSplits: 1).map(String.init)
    guard let key = parts.first else {
      guard let entries = value.mapping else {
        self = value
        return
      }
      for entry in entries { merge(entry.value, at: entry.key.string ?? "") }
      return
    }
    var entries = mapping ?? [:]
    var child = entries[key] ?? .mapping([:])
    child.merge(value, at: parts.count > 1 ? parts[1] : "")
    entries[key] = child.tag == Tag(.null) || child.mapping?.isEmpty == true ? nil : child
    self = .mapping(entries)
  }
}

extension Locality {
  fileprivate func mapping(cidr: String? = nil) throws -> Yams.Node {
    try makeMapping(["cidr": cidr, "zone": zone, "rack": rack, "node": node])
  }
}

extension Array {
  fileprivate var unlessEmpty: Self? { isEmpty ? nil : self }
}

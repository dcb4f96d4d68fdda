import Support

/// One exported directory.
public struct ExportSettings: Hashable, Sendable {
  /// Whether reading a file updates its access time.
  public enum AccessTimes: String, CaseIterable, Hashable, Sendable {
    /// The disk's mount options or the filer decide, and update it at most once a day.
    case storage
    /// The MDS does nothing to update the access time.
    case noatime
    /// Like `storage`, and it is a problem if a disk's mount options rule that out.
    case relatime
  }

  /// What the clients of an enclosing export find at this export's place.
  public enum Nesting: String, CaseIterable, Hashable, Sendable {
    /// This export if it admits them, and otherwise nothing.
    case exclusive
    /// This export if it admits them, and otherwise the directory of the enclosing export.
    case innerFirst = "inner_first"
    /// The directory of the enclosing export, unless a file system is mounted there.
    case outerFirst = "outer_first"
  }

  /// The absolute path of the directory, without a trailing slash, or a filer's `HOST:/PATH`.
  public var path: String
  /// The NFS server that has the directory; nil if it is local.
  public var filer: FilerSettings?
  /// The absolute path that clients mount, the directory's by default. No two exports share it.
  public var pseudo: String
  /// Whether file systems that are mounted below `path` are exported too (key `crossmnt`). By
  /// default they are not, except at a filer, which decides that itself.
  public var crossesMounts: Bool
  /// The precedence over an enclosing export; `exclusive` by default.
  public var nesting: Nesting
  /// `path` or a directory above it (key `mountpoint`). If it is set, the export waits until a file
  /// system is mounted there.
  public var mountPoint: String?
  /// The options of the entries that do not set their own.
  public var defaults: ClientOptions
  /// The clients that may use the export. Required, so that no export is open by omission.
  public var clients: [ClientEntry]
  /// A file in the format of exports(5) that `clients` follows (key `clients_from`).
  public var clientsFile: String?
  /// The only hosts that may use the export, if its filer lists fewer than `clientsFile` does.
  public var listedHosts: [ClientPattern]?
  /// Whether each node has the rights that its filer gives it. `clients` then has all that occur.
  public var hasNodeRights = false
  /// Whether the server looks up a user's supplementary groups itself; false by default.
  public var managesGroups: Bool
  /// The access time policy (configuration key `atime`), `noatime` by default.
  public var accessTimes: AccessTimes
  /// For how many seconds peers trust a check of a directory on a network file system; 3 by
  /// default.
  public var revalidateSeconds: Int
  /// Selects the files that peers may serve. Clients read all other files from the MDS.
  public var serve: ServeSettings
  /// Whether the export has no valid entry in the file any more. Its clients then wait.
  public var isSuspended = false

  /// The default of ``revalidateSeconds``.
  public static let defaultRevalidateSeconds: Int = 3

  static let keys =
    [
      "path", "pseudo", "mountpoint", "access", "clients", "secure", "squash", "anonuid", "anongid",
      "manage_gids", "atime", "xprtsec", "sec", "async", "revalidate_seconds", "serve",
      "crossmnt", "nesting", "filer", "clients_from",
    ] + FilerSettings.keys

  /// Whether at least one entry may write.
  public var hasWriters: Bool { clients.contains { $0.options.access == .readWrite } }

  /// Whether every entry maps all users to its anonymous user.
  public var squashesAll: Bool { clients.allSatisfy { $0.options.squash == .all } }

  /// The flavors that at least one entry may use.
  public var flavors: Set<SecurityFlavor> { Set(clients.flatMap(\.options.flavors)) }

  /// Whether any entry lists a Kerberos flavor.
  public var usesKerberos: Bool { flavors.contains { $0 != .sys } }

  /// Whether it has entries, and none of them may use `sec=sys`.
  public var requiresKerberos: Bool { !clients.isEmpty && !flavors.contains(.sys) }

  /// Whether its own options allow a client to mount a peer.
  var canServeMetadata: Bool { !serve.peers.isEmpty && !requiresKerberos }

  /// Returns the export of one directory of a followed filer.
  /// - Parameter hosts: those that the filer lists; nil if it admits all.
  package func following(_ directory: String, for hosts: [ClientPattern]?) -> ExportSettings {
    var export = self
    export.filer?.isFollowed = false
    export.filer?.path = directory
    export.path = export.filer?.source ?? path
    export.pseudo = (pseudo + directory).normalizedPath
    export.listedHosts = hosts
    export.hasNodeRights = true
    for access in ClientOptions.Access.allCases {
      for squash in ClientOptions.Squash.allCases {
        var options = ClientOptions()
        (options.access, options.squash) = (access, squash)
        export.clients.append(ClientEntry(host: .everyone, options: options))
      }
    }
    return export
  }

  /// Removes every option that lets the server change the directory.
  mutating func makeReadOnly() {
    defaults.access = .readOnly
    accessTimes = .noatime
    for index in clients.indices { clients[index].options.access = .readOnly }
  }

  init(_ section: Section) {
    filer = FilerSettings(section)
    let local = Kind.absolutePath("the absolute path of a directory, such as /srv/images")
    let directory = Kind<String>(expected: local.expected) {
      text throws(Kind<String>.InvalidValue) in
      guard FilerSettings(source: text) != nil else { return try local.read(text) }
      throw .init(expected: "a local directory; for an NFS server, write 'filer: \(text)' instead")
    }
    path = section.has("filer") ? filer?.source ?? "/" : section.required("path", directory) ?? "/"
    pseudo =
      section.optional(
        "pseudo", .absolutePath("the absolute path clients mount, such as /images"))
      ?? filer?.path ?? path
    crossesMounts = section.optional("crossmnt", .boolean) ?? (filer != nil)
    nesting = section.optional("nesting", .word()) ?? .exclusive
    let above = "the export's path or a directory above it"
    mountPoint = section.optional("mountpoint", .absolutePath(above))
    if let mountPoint, filer == nil,
      !path.split(separator: "/").starts(with: mountPoint.split(separator: "/"))
    {
      section.refuse("mountpoint", expected: above)
    }
    defaults = ClientOptions(section, defaults: ClientOptions())
    if filer?.isFollowed == true {
      clients = []
      for key in ["clients", "clients_from"] + defaults.values.map(\.key) where section.has(key) {
        section.refuse(key, expected: "'filer: HOST:/PATH', or else the filer decides that")
      }
    } else if section.has("clients_from") {
      clientsFile = section.optional(
        "clients_from", .absolutePath("the absolute path of a file such as /etc/exports"))
      clients = []
      for key in ["clients"] + defaults.values.map(\.key) where section.has(key) {
        section.refuse(key, expected: "the key to be removed, because 'clients_from' decides that")
      }
    } else {
      clients = ClientEntry.list(section, defaults: defaults)
    }
    managesGroups = section.optional("manage_gids", .boolean) ?? false
    accessTimes = section.optional("atime", .word()) ?? .storage
    revalidateSeconds =
      section.optional("revalidate_seconds", .seconds(0...86_400)) ?? Self.defaultRevalidateSeconds
    serve = ServeSettings(
      section.section("serve", keys: ServeSettings.keys),
      roots: [path, pseudo, filer?.path ?? path])
  }
}

/// Which files of an export peers may serve.
public struct ServeSettings: Hashable, Sendable {
  /// A file must match one of these patterns. An empty list includes every file.
  public var include: [Glob]
  /// A file that matches one of these patterns is excluded, even if it matches `include`.
  public var exclude: [Glob]
  /// The size of the largest file that peers serve, in bytes, or nil for no limit.
  public var maxBytes: Int?
  /// The addresses of the peers that may serve the files; all peers by default.
  public var peers: [CIDR]
  /// Whether the peer on a client's node also serves names and attributes. By default it does,
  /// unless the export admits no peer, requires Kerberos, or lies within one that has it off.
  public var metadata: Bool
  /// Whether peers also serve files that not every user may read (configuration key `private`);
  /// false by default.
  public var privateFiles: Bool
  /// Whether peers ask for a user's rights to each file, instead of once for all files with the
  /// same owner, group, mode and ACL; false by default.
  public var checksEachFile: Bool

  static let keys = [
    "include", "exclude", "max_size", "peers", "metadata", "private", "check_each_file",
  ]

  /// Whether a peer with this address may serve files.
  public func admits(peer: HostAddress) -> Bool {
    guard let address = IPAddress(bytes: peer) else { return false }
    return peers.contains { $0.contains(address) }
  }

  /// For an export that has the patterns of an enclosing one, its path there with a final slash.
  var prefix = ""

  /// Whether peers may serve a file.
  /// - Parameters:
  ///   - relativePath: the path relative to the export's root, without a leading slash.
  ///   - bytes: the file's size.
  public func allows(_ relativePath: String, bytes: UInt64) -> Bool {
    if let maxBytes, bytes > UInt64(maxBytes) { return false }
    if include.isEmpty && exclude.isEmpty { return true }
    let path = Array((prefix + relativePath).utf8)
    return (include.isEmpty || include.contains { $0.matches(pathBytes: path) })
      && !exclude.contains { $0.matches(pathBytes: path) }
  }

  /// Whether `exclude` matches a path, which is relative to the export's root.
  public func excludes(_ relativePath: [UInt8]) -> Bool {
    let path = Array(prefix.utf8) + relativePath
    return exclude.contains { $0.matches(pathBytes: path) }
  }

  /// - Parameter roots: the paths under which the export is known.
  init(_ section: Section, roots: [String]) {
    func patterns(_ key: String) -> [Glob] {
      let kind = Kind.glob(roots: Set(roots).sorted(), isExclusion: key == "exclude")
      return section.list(key, kind, orOne: true, mayBeEmpty: true, limit: 256) ?? []
    }
    include = patterns("include")
    exclude = patterns("exclude")
    maxBytes = section.optional("max_size", .bytes(1...Int.max, such: "4GiB"))
    peers = section.list("peers", .cidr, orOne: true, mayBeEmpty: true) ?? CIDR.everyone
    metadata = section.optional("metadata", .boolean) ?? true
    privateFiles = section.optional("private", .boolean) ?? false
    checksEachFile = section.optional("check_each_file", .boolean) ?? false
  }
}

import Support

/// One exported directory.
public struct ExportSettings: Hashable, Sendable {
  /// Whether clients may modify the export.
  public enum Access: String, CaseIterable, Hashable, Sendable {
    /// Clients may only read.
    case readOnly = "ro"
    /// Clients may read and write, subject to file permissions.
    case readWrite = "rw"
  }

  /// Which requests are mapped to the anonymous user and group.
  public enum Squash: String, CaseIterable, Hashable, Sendable {
    /// Requests from uid 0 and gid 0 (`root_squash`).
    case root
    /// All requests (`all_squash`).
    case all
    /// No requests (`no_root_squash`).
    case none
  }

  /// A range of addresses that may use an export.
  public struct ClientRange: Hashable, Sendable, CustomStringConvertible {
    /// The client addresses.
    public var cidr: CIDR
    /// Overrides the export's `access` for these addresses; nil if it does not.
    public var access: Access?

    /// The entry in configuration syntax.
    public var description: String {
      access.map { "{cidr: \(cidr), access: \($0.rawValue)}" } ?? "\(cidr)"
    }
  }

  /// Whether reading a file updates its access time.
  public enum AccessTimes: String, CaseIterable, Hashable, Sendable {
    /// The access time is never updated.
    case noatime
    /// The access time is updated if it is older than the last change or more than a day old.
    case relatime
  }

  /// The absolute path of the local directory, without a trailing slash.
  public var path: String
  /// The absolute path that clients mount, `path` by default. It is unique among the exports.
  public var pseudo: String
  /// `path` or a directory above it (key `mountpoint`). If it is set, the export waits until a file
  /// system is mounted there.
  public var mountPoint: String?
  /// The access of clients whose range does not set its own; `readOnly` by default.
  public var access: Access
  /// The clients that may use the export. Required, so that no export is open by omission.
  public var clients: [ClientRange]
  /// Whether requests must come from a source port below 1024; true by default.
  public var isSecure: Bool
  /// The transport security modes that clients may use (key `xprtsec`); all three by default.
  public var transports: [TransportSecurity]
  /// The security flavors that clients may use, best first (key `sec`); only `sys` by default.
  public var flavors: [SecurityFlavor]
  /// Which requests are mapped to the anonymous user, `root` by default.
  public var squash: Squash
  /// The user ID of squashed and unauthenticated requests; 65534 by default.
  public var anonymousUID: UInt32
  /// The group ID of squashed and unauthenticated requests; 65534 by default.
  public var anonymousGID: UInt32
  /// Whether the server looks up a user's supplementary groups itself; false by default.
  public var managesGroups: Bool
  /// The access time policy (configuration key `atime`), `noatime` by default.
  public var accessTimes: AccessTimes
  /// For how many seconds peers trust a check of a directory on a network file system; 3 by
  /// default.
  public var revalidateSeconds: Int
  /// Selects the files that peers may serve. Clients read all other files from the MDS.
  public var serve: ServeSettings

  static let keys = [
    "path", "pseudo", "mountpoint", "access", "clients", "secure", "squash", "anonuid", "anongid",
    "manage_gids", "atime", "xprtsec", "sec", "revalidate_seconds", "serve",
  ]

  /// Whether a client with this address may use the export.
  public func admits(client: HostAddress) -> Bool {
    guard let address = IPAddress(bytes: client) else { return false }
    return clients.contains { $0.cidr.contains(address) }
  }

  /// The access of the client at an address, or nil if it may
  /// not use the export. Where ranges nest, the longest prefix decides.
  public func access(ofClient client: HostAddress) -> Access? {
    guard let address = IPAddress(bytes: client) else { return nil }
    return clients.lazy.filter { $0.cidr.contains(address) }
      .max { $0.cidr.prefixLength < $1.cidr.prefixLength }
      .map { $0.access ?? access }
  }

  /// Whether at least one range of clients may write.
  public var hasWriters: Bool { clients.contains { $0.access ?? access == .readWrite } }

  init(_ section: Section) {
    path =
      section.required(
        "path", .absolutePath("the absolute path of a directory, such as /srv/images")) ?? "/"
    pseudo =
      section.optional(
        "pseudo", .absolutePath("the absolute path clients mount, such as /images")) ?? path
    let above = "the export's path or a directory above it"
    mountPoint = section.optional("mountpoint", .absolutePath(above))
    if let mountPoint, !path.split(separator: "/").starts(with: mountPoint.split(separator: "/")) {
      section.refuse("mountpoint", expected: above)
    }
    access = section.optional("access", .word()) ?? .readOnly
    clients = Self.clientRanges(section, defaultAccess: access)
    isSecure = section.optional("secure", .boolean) ?? true
    transports =
      section.list("xprtsec", Kind<TransportSecurity>.word(), orOne: true)
      ?? TransportSecurity.allCases
    flavors = section.list("sec", Kind<SecurityFlavor>.word(), orOne: true, limit: 4) ?? [.sys]
    squash = section.optional("squash", .word()) ?? .root
    // To the kernel, 2^32 - 1 means "leave the ID unchanged".
    let ids = 0...Int(UInt32.max - 1)
    anonymousUID = UInt32(section.optional("anonuid", .number("a user ID", ids)) ?? 65534)
    anonymousGID = UInt32(section.optional("anongid", .number("a group ID", ids)) ?? 65534)
    managesGroups = section.optional("manage_gids", .boolean) ?? false
    accessTimes = section.optional("atime", .word()) ?? .noatime
    revalidateSeconds =
      section.optional("revalidate_seconds", .number("a number of seconds", 0...86_400)) ?? 3
    serve = ServeSettings(section.section("serve", keys: ServeSettings.keys))
  }

  private static func clientRanges(_ section: Section, defaultAccess: Access) -> [ClientRange] {
    guard section.has("clients") else {
      section.missing(
        "clients",
        "the client addresses that may use this export, such as [10.0.0.0/8], "
          + "or [0.0.0.0/0, \"::/0\"] for all hosts")
      return []
    }
    let kind = Kind<ClientRange>(expected: Kind<CIDR>.cidr.expected) {
      text throws(Kind<ClientRange>.InvalidValue) in
      do throws(Kind<CIDR>.InvalidValue) {
        return try Kind<CIDR>.cidr.read(text).map { ClientRange(cidr: $0) }
      } catch {
        throw Kind<ClientRange>.InvalidValue(expected: error.expected)
      }
    }
    let ranges = section.mixedList("clients", kind, keys: ["cidr", "access"]) { entry in
      let access: Access? = entry.optional("access", .word())
      return entry.required("cidr", .cidr).map { ClientRange(cidr: $0, access: access) }
    }
    var seen: [CIDR: Access] = [:]
    for range in ranges {
      let access = range.access ?? defaultAccess
      if let earlier = seen.updateValue(access, forKey: range.cidr), earlier != access {
        section.refuse("clients", expected: "either 'ro' or 'rw' for \(range.cidr), not both")
      }
    }
    return ranges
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
  /// Whether the peer on a client's node also serves names and attributes; false by default.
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

  /// Whether peers may serve a file.
  /// - Parameters:
  ///   - relativePath: the path relative to the export's root, without a leading slash.
  ///   - bytes: the file's size.
  public func allows(_ relativePath: String, bytes: UInt64) -> Bool {
    if let maxBytes, bytes > UInt64(maxBytes) { return false }
    if include.isEmpty && exclude.isEmpty { return true }
    let path = Array(relativePath.utf8)
    return (include.isEmpty || include.contains { $0.matches(pathBytes: path) })
      && !exclude.contains { $0.matches(pathBytes: path) }
  }

  init(_ section: Section) {
    include = section.list("include", .glob, orOne: true, mayBeEmpty: true, limit: 256) ?? []
    exclude = section.list("exclude", .glob, orOne: true, mayBeEmpty: true, limit: 256) ?? []
    maxBytes = section.optional("max_size", .bytes(1...Int.max, such: "4GiB"))
    peers = section.list("peers", .cidr, orOne: true, mayBeEmpty: true) ?? CIDR.everyone
    metadata = section.optional("metadata", .boolean) ?? false
    privateFiles = section.optional("private", .boolean) ?? false
    checksEachFile = section.optional("check_each_file", .boolean) ?? false
  }
}

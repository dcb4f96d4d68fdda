import Crypto
import Support
import VFS

/// The configuration of one exported directory.
public struct ExportDefinition: Sendable {
  /// Which callers are mapped to the anonymous user.
  public enum Squash: String, Sendable, CaseIterable {
    /// User 0 and group 0 are mapped to the anonymous user and group.
    case root
    /// Every caller is mapped to the anonymous user and group.
    case all
    /// No caller is mapped, so root on a client is root on the server.
    case none
  }

  /// The directory's absolute path on this host.
  public var path: String
  /// The path at which clients see it, such as "/" or "/a/b".
  public var pseudo: String
  /// `path` or a directory above it, on which a file system must be mounted before the export is
  /// served; nil if there is no such condition.
  public var mountPoint: String?
  public var squash: Squash
  /// Whether at least some clients may modify the export.
  public var isWritable: Bool
  /// Whether the client at an address may write, provided that `isWritable` is set.
  public var isWriter: @Sendable (_ address: HostAddress) -> Bool = { _ in true }
  /// Whether only privileged callers may use the export: see `Caller.isPrivileged`.
  public var isSecure = true
  /// The transport security modes that clients may use.
  public var transports = TransportSecurity.allCases
  /// The security flavors that clients may use, in order of preference.
  public var flavors: [SecurityFlavor] = [.sys]
  /// Whether no host is trusted to state user IDs. All files are then private, and a peer gets
  /// only those that its clients have open.
  public var requiresKerberos: Bool { !flavors.contains(.sys) }
  /// Whether supplementary groups come from this host's user database instead of the request.
  public var managesGroups = false
  /// Whether reads by clients update the atime as the `relatime` mount option does.
  public var updatesAccessTimes = false
  /// For how long peers answer from what the server has last seen on a remote file system.
  public var revalidateTime = Duration.seconds(3)
  /// Whether changes to names and attributes are on stable storage before they are acknowledged.
  /// Clients rely on this and never resend them. File content is covered by COMMIT instead.
  public var isSynchronous = true
  /// The identity of squashed callers, of AUTH_NONE and of unknown Kerberos principals.
  public var anonymousUID: UInt32
  public var anonymousGID: UInt32
  /// Whether the client at an address (4 or 16 bytes in network order) may use the export.
  public var isClientAllowed: @Sendable (_ address: HostAddress) -> Bool
  /// Whether peers may cache and serve a file, given its path relative to the export ("a/b.so") and
  /// its size. The path is nil if the server does not know it, and then only rules that do not
  /// depend on it can allow the file.
  public var mayServe: @Sendable (_ path: String?, _ sizeBytes: UInt64) -> Bool

  /// Whether the peer at an address may cache and serve files of the export; nil if every peer may.
  /// It must reject hosts that may not use the export as clients.
  public var isPeerAllowed: (@Sendable (_ address: HostAddress) -> Bool)?
  /// Whether `mayServe` can reject any file. If not, it need not be called.
  public var hasServeRules: Bool
  /// Whether the peer on a client's node also serves names and attributes.
  public var servesMetadata = false
  /// Whether peers also serve files that not every user of the export may read.
  public var servesPrivateFiles = false
  /// Whether objects with the same owner, group, mode and ACL can give a user different rights.
  public var checksEachFile = false
  /// For an address that `isPeerAllowed` admits, the prefix length of a network around it that is
  /// admitted entirely.
  public var peerPrefixBits: @Sendable (_ address: HostAddress) -> Int = { 8 * $0.count }

  /// - Parameters:
  ///   - path: the absolute path of an existing directory.
  ///   - mayServe: nil allows all files.
  ///   - pseudo: an absolute path without `.`, `..` or empty components.
  public init(
    path: String, pseudo: String, squash: Squash = .root, isWritable: Bool = false,
    anonymousUID: UInt32 = 65534, anonymousGID: UInt32 = 65534,
    isClientAllowed: @escaping @Sendable (_ address: HostAddress) -> Bool,
    mayServe: (@Sendable (_ path: String?, _ sizeBytes: UInt64) -> Bool)? = nil
  ) {
    self.path = path
    self.pseudo = pseudo
    self.squash = squash
    self.isWritable = isWritable
    self.anonymousUID = anonymousUID
    self.anonymousGID = anonymousGID
    self.isClientAllowed = isClientAllowed
    self.mayServe = mayServe ?? { _, _ in true }
    hasServeRules = mayServe != nil
  }

  /// Whether the caller's address, source port, transport and flavor may use the export.
  func admits(_ caller: Caller) -> Bool {
    let flavor = caller.flavor
    // As in the kernel's server, only AUTH_SYS depends on a reserved port.
    let admitsPort = caller.isPrivileged || !isSecure || flavor != .sys || requiresKerberos
    return admitsPort && isClientAllowed(caller.address)
      && (caller.ignoresFlavor || flavors.contains(flavor)) && acceptsTransport(of: caller)
      && caller.relay.map { isClientAllowed($0.address) } != false
  }

  func acceptsTransport(of caller: Caller) -> Bool {
    caller.transport.map { transports.contains($0) } ?? true
  }

  /// The rule that maps callers to local identities.
  struct IdentityRule: Sendable {
    let squash: Squash
    let anonymousUID: UInt32
    let anonymousGID: UInt32
    var managesGroups = false
  }

  var identityRule: IdentityRule {
    IdentityRule(
      squash: squash, anonymousUID: anonymousUID, anonymousGID: anonymousGID,
      managesGroups: managesGroups)
  }

  /// The export's ID in filehandles and fsids. It depends only on the pseudo path, so it is stable
  /// when exports are added, removed or moved to another directory. Never 0, which is the pseudo
  /// file system.
  public var exportID: UInt32 { max(1, UInt32(truncatingIfNeeded: stableHash(pseudo))) }
}

/// An error that prevents serving the exports. The description names the export and the remedy.
public struct PosixTreeError: Error, Hashable, Sendable, CustomStringConvertible {
  public let description: String

  init(_ description: String) { self.description = description }
}

/// Returns a 64-bit digest that is the same in every process and version.
func stableHash(_ bytes: some Sequence<UInt8>) -> UInt64 {
  SHA256.hash(data: Array(bytes)).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
}

func stableHash(_ text: String) -> UInt64 { stableHash(text.utf8) }

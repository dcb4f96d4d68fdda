import Crypto
import NFSv4
import Support
import VFS

/// The configuration of one exported directory.
public struct ExportDefinition: Sendable {
  /// Which callers are mapped to the anonymous user.
  public typealias Squash = ClientOptions.Squash

  /// The directory's absolute path on this host, or `HOST:/PATH` for a filer.
  public var path: String
  /// The NFS server that has the directory; nil if it is on a file system that this host mounts.
  public var filer: FilerAddress?
  /// Whether locks are kept from the filer, so that they exclude only the clients of this server.
  public var hasLocalLocks = false
  /// Whether the filer may grant write delegations. See `FilerFacts.delegatesTimestamps`.
  public var filerMayDelegate = true
  /// Whether the file systems that are mounted below it are exported too. If not, each appears as
  /// an empty directory.
  public var crossesMounts = true
  public var nesting = Nesting.exclusive
  /// The path at which clients see it, such as "/" or "/a/b".
  public var pseudo: String
  /// `path` or a directory above it, on which a file system must be mounted before the export is
  /// served; nil if there is no such condition.
  public var mountPoint: String?
  /// The distinct options of the entries in the list of clients.
  public var clients: [ClientOptions]
  /// Returns the members of `clients` that apply to the host at an address. There are none if it
  /// may not use the export, and several if they vary by flavor. It must not block. If it is nil,
  /// all of them apply to every host.
  public var match: (@Sendable (_ address: HostAddress) -> Resolution<[ClientOptions]>)?
  /// Is told what a filer says about each object, before any caller uses that. It must not block.
  package var onRemoteObject: (@Sendable (RemoteSighting) -> Void)?
  /// Whether its configuration has a mistake. `match` then fails for every host.
  public var isSuspended = false
  /// Whether at least some clients may modify the export.
  public var isWritable: Bool { clients.contains { $0.access == .readWrite } }
  /// Whether no host is trusted to state user IDs. All files are then private, and a peer gets
  /// only those that its clients have open.
  public var requiresKerberos: Bool { !clients.contains { $0.flavors.contains(.sys) } }
  /// Whether its entries map the same user to different identities.
  public var mapsUsersByClient: Bool {
    zip(clients, clients.dropFirst()).contains { !$0.mapsUsers(like: $1) }
  }
  /// Whether supplementary groups come from this host's user database instead of the request.
  public var managesGroups = false
  /// Whether reads by clients update the atime as the `relatime` mount option does.
  public var updatesAccessTimes = false
  /// Whether it is a problem if the file system is mounted so that it keeps no access times.
  public var requiresAccessTimes = false
  /// For how long peers answer from what the server has last seen on a remote file system.
  public var revalidateTime = Duration.seconds(3)
  /// Whether peers may cache and serve a file, given its path relative to the export ("a/b.so") and
  /// its size. The path is nil if the server does not know it, and then only rules that do not
  /// depend on it can allow the file.
  public var mayServe: @Sendable (_ path: String?, _ sizeBytes: UInt64) -> Bool
  /// Whether a pattern keeps all that is at a path off the peers, a directory's listing included;
  /// nil if there is no such pattern.
  public var isExcluded: (@Sendable (_ path: [UInt8]) -> Bool)?

  /// Whether the peer at an address may cache and serve files of the export; nil if every peer may.
  /// It must reject hosts that may not use the export as clients.
  public var isPeerAllowed: (@Sendable (_ address: HostAddress) -> Bool)?
  /// Whether `mayServe` can reject any file. If not, it need not be called.
  public var hasServeRules: Bool
  /// Whether the peer on a client's node also serves names and attributes.
  public var servesMetadata = false
  /// Whether clients are referred to their peers. Linux follows no referral at a server's root.
  package var isReferred: Bool { servesMetadata && pseudo != "/" }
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
    path: String, pseudo: String, clients: [ClientOptions],
    mayServe: (@Sendable (_ path: String?, _ sizeBytes: UInt64) -> Bool)? = nil
  ) {
    self.path = path
    self.pseudo = pseudo
    self.clients = clients
    self.mayServe = mayServe ?? { _, _ in true }
    hasServeRules = mayServe != nil
  }

  /// Returns the options of the host at an address; none unless it is known to have an entry.
  public func options(at address: HostAddress) -> [ClientOptions] {
    match.map { $0(address).value ?? [] } ?? clients
  }

  package func isClientAllowed(_ address: HostAddress) -> Bool { !options(at: address).isEmpty }

  /// Whether the entry of a caller, or of the peer that relays it, is `pending` or has `failed`.
  package func hasLookup(_ state: Resolution<[ClientOptions]>, for caller: Caller) -> Bool {
    match?(caller.address) == state || caller.relay.flatMap { match?($0.address) } == state
  }

  /// Returns the options for a caller's requests, whether or not they accept its port, transport
  /// and flavor; nil if it has no entry.
  package func rule(for caller: Caller) -> ClientOptions? {
    rule(at: caller.address, through: caller.relay?.address, caller.flavor)
  }

  /// - Parameter peer: the address of the peer that relays the requests.
  package func rule(at address: HostAddress, through peer: HostAddress?, _ flavor: SecurityFlavor)
    -> ClientOptions?
  {
    let own = options(at: address)
    guard var rule = own.first(where: { $0.flavors.contains(flavor) }) ?? own.first else {
      return nil
    }
    guard let peer, peer != address else { return rule }
    // A peer can forge its client's address, so the client gets no more than the peer would.
    guard let limit = options(at: peer).first(where: { $0.flavors.contains(flavor) })
    else { return nil }
    if limit.access == .readOnly { rule.access = .readOnly }
    if rule.mapsUsers(within: limit) { return rule }
    // The client's users must not gain the account to which the peer's entry maps everyone.
    var nobody = ClientOptions()
    nobody.squash = .all
    guard limit.mapsUsers(within: rule), limit.squash != .all || limit.mapsUsers(like: nobody)
    else { return nil }
    rule.squash = limit.squash
    rule.anonymousUID = limit.anonymousUID
    rule.anonymousGID = limit.anonymousGID
    return rule
  }

  /// Whether the export, rather than an enclosing one, decides for a caller. Neither a refused port
  /// nor an outage of the name service selects the other export.
  package func claims(_ caller: Caller) -> Bool {
    nesting == .exclusive || match?(caller.address) != .known([])
  }

  /// Returns the path to another export if it lies within this one, on the disk and for clients.
  package func path(to inner: ExportDefinition) -> [ArraySlice<UInt8>]? {
    func rest(of inner: String, below outer: String) -> [ArraySlice<UInt8>]? {
      guard inner.hasPrefix(outer) else { return nil }
      let names = [outer, inner].map { Array($0.utf8).split(separator: UInt8(ascii: "/")) }
      return names[1].starts(with: names[0]) ? Array(names[1].dropFirst(names[0].count)) : nil
    }
    guard let found = rest(of: inner.path, below: path), !found.isEmpty else { return nil }
    return found == rest(of: inner.pseudo, below: pseudo) ? found : nil
  }

  /// Whether the caller's address, source port, transport and flavor may use the export.
  package func admits(_ caller: Caller) -> Bool {
    guard let rule = rule(for: caller) else { return false }
    return rule.accepts(caller) || caller.ignoresFlavor && !flavors(for: caller).isEmpty
  }

  /// The flavors that a caller may use from its address, port and transport, best first.
  package func flavors(for caller: Caller) -> [SecurityFlavor] {
    options(at: caller.address).filter { $0.accepts(caller.withAnyFlavor) }.flatMap(\.flavors)
  }

  /// The export's ID in filehandles and fsids. It depends only on the pseudo path, so it is stable
  /// when exports are added, removed or moved to another directory. Never 0, which is the pseudo
  /// file system.
  public var exportID: UInt32 { max(1, UInt32(truncatingIfNeeded: stableHash(pseudo))) }
}

extension ExportDefinition {
  /// What the clients of an enclosing export find at this export's place.
  public enum Nesting: Sendable {
    /// This export if it admits them, and otherwise nothing.
    case exclusive
    /// This export if it admits them, and otherwise the directory of the enclosing export.
    case innerFirst
    /// The directory of the enclosing export, except on the file systems that are mounted at or
    /// below it. That is what the kernel's server does.
    case outerFirst
  }
}

extension ClientOptions {
  fileprivate func accepts(_ caller: Caller) -> Bool {
    let flavor = caller.flavor
    // As in the kernel's server, only AUTH_SYS depends on a reserved port.
    let acceptsPort = caller.isPrivileged || !isSecure || flavor != .sys || !flavors.contains(.sys)
    return acceptsPort && (caller.ignoresFlavor || flavors.contains(flavor))
      && acceptsTransport(of: caller)
  }

  package func acceptsTransport(of caller: Caller) -> Bool {
    caller.transport.map { transports.contains($0) } ?? true
  }
}

/// An error that prevents serving an export, or all of them. The description names the remedy.
public struct StorageError: Error, Hashable, Sendable, CustomStringConvertible {
  package enum Cause { case missingDirectory, outage, other }

  public let description: String
  package let cause: Cause

  package init(_ description: String, _ cause: Cause = .other) {
    self.description = description
    self.cause = cause
  }
}

/// Returns a 64-bit digest that is the same in every process and version.
package func stableHash(_ bytes: some Sequence<UInt8>) -> UInt64 {
  SHA256.hash(data: Array(bytes)).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
}

package func stableHash(_ text: String) -> UInt64 { stableHash(text.utf8) }

import Support

/// The options of a file system's exports: who may use them and how, and what may be delegated.
public protocol ExportPolicy<Object>: Sendable {
  associatedtype Object: FileObject

  /// Whether every user may read a settled version of a regular file: its owner, its group and
  /// others have read permission, and no ACL withholds it. If the file no longer has that version,
  /// the result is meaningless.
  func isWorldReadable(_ object: Object, change: UInt64) -> Bool

  /// Returns the flavors with which a caller can use an object, best first. Never blocks.
  /// - Parameter entry: a name in the directory `object`, or "..", to ask about that instead.
  func flavors(of object: Object, entry: [UInt8]?, for caller: Caller) -> [SecurityFlavor]

  /// Returns the options of the caller's entry in the object's export, if any. Never blocks.
  func clientOptions(of object: Object, for caller: Caller) -> ClientOptions?

  /// Whether the entry of the host at an address depends on a lookup that is in progress.
  func isLookingUp(_ address: HostAddress) -> Bool

  /// Whether the host at an address may use any export at all.
  func hasExports(for address: HostAddress) -> Bool

  /// Returns the IDs of the exports whose names and attributes the peer at an address may serve.
  /// Never blocks.
  func metadataExports(forPeerAt address: HostAddress) -> [UInt32]

  /// Whether a client has exactly its own rights if a peer relays its calls, in an export and in
  /// those within it. Never blocks.
  func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32) -> Bool

  /// Whether an export is writable or shares directories with a writable one. It only selects the
  /// length of leases, so an error costs time but not consistency. Never blocks.
  func hasWriters(_ export: UInt32) -> Bool

  /// Returns the paths of an export with `serve.metadata`, if `object` is its root and was found
  /// under its pseudo path. Never blocks.
  func referralPaths(of object: Object, foundIn directory: Object, for caller: Caller)
    -> ReferralPaths?
}

/// The defaults share and delegate nothing. Who may use an export has no default.
extension ExportPolicy {
  public func clientOptions(of object: Object, for caller: Caller) -> ClientOptions? { nil }

  public func isLookingUp(_ address: HostAddress) -> Bool { false }

  public func isWorldReadable(_ object: Object, change: UInt64) -> Bool { false }

  public func metadataExports(forPeerAt address: HostAddress) -> [UInt32] { [] }

  public func keepsRights(of client: HostAddress, through peer: HostAddress, in export: UInt32)
    -> Bool
  { true }

  public func hasWriters(_ export: UInt32) -> Bool { true }

  public func referralPaths(of object: Object, foundIn directory: Object, for caller: Caller)
    -> ReferralPaths?
  { nil }
}

/// The options of one entry in an export's list of clients, with the defaults of exports(5).
public struct ClientOptions: Hashable, Sendable {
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

  public var access = Access.readOnly
  public var squash = Squash.root
  /// The identity of squashed callers, of AUTH_NONE and of unknown Kerberos principals.
  public var anonymousUID: UInt32 = 65534
  public var anonymousGID: UInt32 = 65534
  /// Whether AUTH_SYS requests must come from a source port below 1024.
  public var isSecure = true
  /// The security flavors that clients may use, best first (key `sec`).
  public var flavors: [SecurityFlavor] = [.sys]
  /// The transport security modes that clients may use (key `xprtsec`).
  public var transports = TransportSecurity.allCases
  /// Whether changes are acknowledged before they are on stable storage (key `async`).
  public var isAsync = false

  public init() {}

  /// Whether both map every user to the same identity.
  public func mapsUsers(like other: Self) -> Bool {
    squash == other.squash && anonymousUID == other.anonymousUID
      && anonymousGID == other.anonymousGID
  }

  /// Whether a host with `other` can act as every identity that a host with these options can.
  public func mapsUsers(within other: Self) -> Bool {
    switch other.squash {
    case .none: true
    case .all: mapsUsers(like: other)
    case .root:
      squash != .none && (anonymousUID != 0 || other.anonymousUID == 0)
        && (anonymousGID != 0 || other.anonymousGID == 0)
    }
  }

  /// Whether these options allow nothing that `other` forbids.
  public func isWithin(_ other: Self) -> Bool {
    mapsUsers(within: other) && (isSecure || !other.isSecure)
      && (access == .readOnly || other.access == .readWrite && (other.isAsync || !isAsync))
      && flavors.allSatisfy(other.flavors.contains)
      && transports.allSatisfy(other.transports.contains)
  }
}

/// The result of a question that may need the name service.
public enum Resolution<Value: Hashable & Sendable>: Hashable, Sendable {
  case known(Value)
  /// A lookup is in progress.
  case pending
  /// A lookup has failed or timed out.
  case failed

  /// The result, if it is known.
  @inlinable public var value: Value? { if case .known(let value) = self { value } else { nil } }

  /// Asks a further question about a known result.
  public func then<Next>(_ next: (Value) -> Resolution<Next>) -> Resolution<Next> {
    switch self {
    case .known(let value): next(value)
    case .pending: .pending
    case .failed: .failed
    }
  }
}

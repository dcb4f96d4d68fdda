import NFSSessions

/// The persistent recovery record of a client that holds opens, locks or delegations (RFC 8881
/// §8.4.3).
///
/// A client that expired, was destroyed or missed a grace period has no record and may not reclaim,
/// because its state may have been granted to others since. Clients that were cut off and may not
/// know it share one record until their leases expire, so that a restart does not let others change
/// files that they may still be reading.
public struct ReclaimRecord: Hashable, Sendable {
  public let key: ReclaimKey
  /// Whether the client may hold state that excludes readers: an open for writing or with a deny
  /// mode, a lock, or a write delegation. It is set before such state is granted and cleared about
  /// two seconds after the last of it is released.
  public var excludesReaders: Bool
  /// Whether the client has revoked state for which it has not sent FREE_STATEID. It does not know
  /// what it has lost, so it may not reclaim anything.
  public var isRevoked: Bool
  /// A privileged caller created the client ID: see `SessionTable.isProtected`.
  public var isPrivileged: Bool
  /// Narrows `excludesReaders`: the client has no deny mode and no write delegation, so others may
  /// open its files for reading, although they may not cache them under a delegation or layout.
  public var admitsOpens: Bool

  public init(
    key: ReclaimKey, excludesReaders: Bool = false, isRevoked: Bool = false,
    isPrivileged: Bool = true, admitsOpens: Bool = false
  ) {
    self.key = key
    self.excludesReaders = excludesReaders
    self.isRevoked = isRevoked
    self.isPrivileged = isPrivileged
    self.admitsOpens = admitsOpens
  }

  /// Whether the client may hold a deny mode or a write delegation.
  var deniesOpens: Bool { excludesReaders && !admitsOpens }
}

/// The recovery data that the previous run of the server left.
public struct ReclaimHistory: Sendable, Equatable {
  public var records: [ReclaimRecord]
  /// The lease time of the previous run; nil if there was none.
  public var leaseSeconds: UInt32?
  /// The previous run noticed all changes to delegated files up to this change attribute.
  public var seenChanges: UInt64
  /// Whether the records were unreadable. No client may reclaim then, and because clients may still
  /// rely on their old state, no conflicting state is granted for one lease period.
  public var isLost: Bool

  public init(
    records: [ReclaimRecord] = [], leaseSeconds: UInt32? = nil, seenChanges: UInt64 = 0,
    isLost: Bool = false
  ) {
    self.records = records
    self.leaseSeconds = leaseSeconds
    self.seenChanges = seenChanges
    self.isLost = isLost
  }
}

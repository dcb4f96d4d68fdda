import NFSSessions

/// The persistent recovery record of a client that holds opens, locks or delegations (RFC 8881
/// §8.4.3).
///
/// A client that expired, was destroyed or missed a grace period has no record and may not reclaim,
/// because its state may have been granted to others since. Clients that were cut off and may not
/// know it share one record until their leases expire or their successors have fenced them, so that
/// a restart does not let others change files that they may still be reading.
public struct ReclaimRecord: Hashable, Sendable {
  /// What a client's state can keep other readers from doing. Each case includes the earlier ones.
  public enum Exclusion: Comparable, Hashable, Sendable {
    /// The client only reads.
    case nothing
    /// An open for writing or a lock: others may not cache the file under a delegation or layout.
    case caching
    /// An idle open for writing. Peers of the previous run may still serve its file, so the client
    /// may not write under a reclaimed open until they have returned.
    case firstWrite
    /// A deny mode: others may not even open the file for reading.
    case opens
  }

  public let key: ReclaimKey
  /// The most that the client's state may exclude. It is raised before such state is granted, and
  /// reset about two seconds after the last state that excludes anything is released.
  public var excludes: Exclusion
  /// Whether the client has revoked state for which it has not sent FREE_STATEID. It does not know
  /// what it has lost, so it may not reclaim anything.
  public var isRevoked: Bool
  /// A privileged caller created the client ID: see `SessionTable.isProtected`.
  public var isPrivileged: Bool
  /// Whether the client is a peer that may serve files or directories.
  public var isPeer = false

  public init(
    key: ReclaimKey, excludes: Exclusion = .nothing, isRevoked: Bool = false,
    isPrivileged: Bool = true
  ) {
    self.key = key
    self.excludes = excludes
    self.isRevoked = isRevoked
    self.isPrivileged = isPrivileged
  }

  /// Whether the client may hold state that excludes other readers in any way.
  public var excludesReaders: Bool { excludes != .nothing }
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

import NFSv4
import VFS

/// The lock state of one lock-owner of one client, for one file under one open (RFC 8881 §8.2.1).
/// The lock-owner's locks under other opens have their own states and never conflict with these.
public struct LockState: Sendable {
  public var stateid: Stateid4
  /// Identifies the lock-owner in ``FileLocks``.
  public let holder: StateidOther
  public let clientid: Clientid4
  public let owner: [UInt8]
  public let file: NfsFh4
  /// The open that the state was created under.
  let open: StateidOther
  /// Whether the stateid has been returned to the client.
  var isKnown = false
}

/// The arguments of CB_NOTIFY_LOCK, which tells a client that a lock may now be available (RFC 8881
/// §20.11).
public struct LockNotice: Hashable, Sendable {
  public let clientid: Clientid4
  public let file: NfsFh4
  public let owner: [UInt8]
}

/// The validated range and type of a lock request.
public struct LockRequest: Sendable {
  public let range: LockRange
  public let isExclusive: Bool
  /// Whether the client waits for the lock if it is denied.
  let isBlocking: Bool
  public let span: FileLocks.Span

  /// - Throws: NFS4ERR_INVAL; NFS4ERR_BAD_RANGE for bytes beyond 2^63 - 1, the maximum file size.
  public init(
    type: NfsLockType4, offset: UInt64, length: UInt64
  ) throws(Nfsstat4) {
    range = LockRange(offset: offset, count: length)
    try range.requireLockable()
    span = FileLocks.Span(first: offset, last: range.last)
    isExclusive = type == .WRITE_LT || type == .WRITEW_LT
    isBlocking = type == .READW_LT || type == .WRITEW_LT
  }
}

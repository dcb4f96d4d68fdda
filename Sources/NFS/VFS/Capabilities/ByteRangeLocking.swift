import NFSv4

/// Takes byte-range locks in the file system, where they also apply to processes on the server's
/// host. Conflicts between NFS clients are resolved by the server.
public protocol ByteRangeLocking<Object, OpenFile>: FileSystemTypes {
  /// Creates a lock holder for a file. It starts without locks. Unless the file is open for
  /// writing, it may refuse write locks with NFS4ERR_OPENMODE.
  /// - Parameter owner: with `separatesOwners`, a hash of the client's and the lock-owner's names,
  ///   which is the same after a restart of the server; otherwise 0.
  /// - Throws: NFS4ERR_ACCESS or an I/O error if the file cannot be opened for locking.
  func makeLockHolder(on file: OpenFile, owner: UInt64) throws(Nfsstat4) -> any RangeLockHolder

  /// Returns a lock of any holder or local process that conflicts with the given lock, or nil.
  /// - Throws: NFS4ERR_INVAL or NFS4ERR_BAD_RANGE for an invalid range, or an I/O error.
  func conflict(
    with range: LockRange, isExclusive: Bool, on file: OpenFile
  ) throws(Nfsstat4) -> RangeConflict?

  /// Decides whether a lock has survived a restart of the server, and reports it as lost if not.
  /// - Parameter isLocked: whether the server has just taken the lock again.
  /// - Returns: false without the lock, or if another host may have changed the file meanwhile.
  func confirmReclaim(on file: OpenFile, isLocked: Bool) -> Bool

  /// Whether a change to a file would make `confirmReclaim` fail. Never blocks.
  func awaitsReclaims(_ file: NfsFh4) -> Bool

  /// Whether each lock-owner needs a holder of its own, because the file system can revoke locks
  /// and knows who has taken them. Never blocks.
  func separatesOwners(of file: OpenFile) -> Bool

  /// Returns the file to use instead of `file` for I/O under a holder's locks, so that the I/O
  /// fails if the file system has revoked them; nil if they are already known to be lost.
  func lockedFile(of holder: any RangeLockHolder, for file: OpenFile) -> OpenFile?
}

/// One owner's byte-range locks on one file, comparable to an open file description with OFD locks.
/// Releasing the holder releases its locks.
public protocol RangeLockHolder: AnyObject, Sendable {
  /// Holders with the same value share their locks, which outlast them. That happens only with
  /// `separatesOwners`: for one owner at a filer, and if a file cannot be opened again.
  var descriptionID: ObjectIdentifier { get }

  /// Locks, upgrades or downgrades a range. Never waits for another lock.
  /// - Returns: the conflicting lock of a local process or another holder, or nil on success.
  /// - Throws: NFS4ERR_BAD_RANGE beyond 2^63 - 1 bytes, or NFS4ERR_OPENMODE if the file cannot be
  ///   opened with the access that the lock requires.
  func lock(_ range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict?

  /// Returns a lock that conflicts with the given lock, or nil. The holder's own locks are ignored.
  /// - Throws: NFS4ERR_INVAL or NFS4ERR_BAD_RANGE for an invalid range, or an I/O error.
  func conflict(with range: LockRange, isExclusive: Bool) throws(Nfsstat4) -> RangeConflict?

  /// Unlocks a range, which need not be locked.
  /// - Throws: NFS4ERR_INVAL or NFS4ERR_BAD_RANGE for an invalid range, or NFS4ERR_DELAY if the
  ///   host has no lock available to split a range.
  func unlock(_ range: LockRange) throws(Nfsstat4)
}

extension RangeLockHolder {
  public var descriptionID: ObjectIdentifier { ObjectIdentifier(self) }
}

/// A byte range in the form that LOCK uses.
public struct LockRange: Hashable, Sendable {
  public var offset: UInt64
  /// The length in bytes, never 0. `.max` extends to the end of the file, whatever its size.
  public var count: UInt64

  public init(offset: UInt64, count: UInt64) {
    self.offset = offset
    self.count = count
  }

  /// Creates a range that includes both ends. A `last` of `.max` extends to the end of the file.
  public init(first: UInt64, last: UInt64) {
    self.init(offset: first, count: last == .max ? .max : last - first + 1)
  }

  /// The offset of the last byte of a valid range; `.max` if it extends to the end of the file.
  public var last: UInt64 { count == .max ? .max : offset + (count - 1) }

  /// Checks that the protocol allows this range (RFC 8881 §18.10.3).
  /// - Throws: NFS4ERR_INVAL for a length of 0 or a range beyond 2^64 - 1.
  public func requireValid() throws(Nfsstat4) {
    guard count > 0, count == .max || count <= .max - offset else { throw .NFS4ERR_INVAL }
  }

  /// Checks that the range is valid and that a file can have its bytes.
  /// - Throws: the error of `requireValid`; NFS4ERR_BAD_RANGE for bytes beyond 2^63 - 1, the
  ///   maximum file size.
  public func requireLockable() throws(Nfsstat4) {
    try requireValid()
    let end: UInt64 = UInt64(Int64.max)
    guard offset <= end, last < end || last == .max else { throw .NFS4ERR_BAD_RANGE }
  }
}

/// A lock that conflicts with a requested one.
public struct RangeConflict: Hashable, Sendable {
  public var range: LockRange
  public var isExclusive: Bool
  /// The local process that holds the lock. Nil for another lock-owner of this server, or if the
  /// kernel does not report the process.
  public var processID: Int32?

  public init(range: LockRange, isExclusive: Bool, processID: Int32?) {
    self.range = range
    self.isExclusive = isExclusive
    self.processID = processID
  }
}

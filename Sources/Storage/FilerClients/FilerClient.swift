import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// The calls of one NFS version to one exported directory of a filer, in the terms of NFSv4.
///
/// A client caches nothing and decides no permission. Its methods block, may be called from many
/// threads, and behave as on a hard mount: they outlast lost connections, restarts, grace periods
/// and NFS4ERR_DELAY. A change is repeated only under its old slot or XID, or after the filer has
/// restarted. A call that changes nothing gives up with NFS4ERR_DELAY after
/// `FilerOptions.readTimeout`, so that an outage does not hold all threads.
///
/// Other errors are the filer's. A malformed reply is NFS4ERR_IO, and is reported as a problem.
///
/// The *attributes* of an object always have `type`, `change`, `size`, `fsid`, `fileid`, `mode`,
/// `numlinks`, `owner`, `ownerGroup`, `rawdev`, `spaceUsed`, `timeAccess`, `timeMetadata` and
/// `timeModify`. With NFSv3, `change` is a hash of the ctime, the mtime and the size. Handles and
/// attributes share no storage with the reply.
package protocol FilerClient: AnyObject, Sendable {
  typealias User = AuthsysParms

  var facts: FilerFacts { get }

  /// Ends all calls with NFS4ERR_DELAY and closes the connections.
  /// - Parameter keepsLocks: whether the next run of the MDS may resume the opens and locks.
  func shutDown(keepsLocks: Bool)

  /// Replaces the connections, because the `FilerRoute` has changed. Opens and locks remain.
  func reconnect()

  // MARK: Attributes and permissions

  /// Returns the attributes of many objects in one round trip, as far as the filer's limits allow.
  func attributes(of objects: [NfsFh4], as user: User) -> [Result<FileAttributes, Nfsstat4>]

  /// Like `attributes`, but with `acl` as well, which is no older than the other attributes. The
  /// ACL is nil if the filer does not show it, and empty if the object has only its mode. A POSIX
  /// ACL is translated, and includes the default ACL.
  func acls(of objects: [NfsFh4], as user: User) -> [Result<FileAttributes, Nfsstat4>]

  /// Returns the `files…` and `space…` attributes of an object's file system, and those of
  /// `maxname`, `maxlink`, `maxfilesize`, `caseInsensitive`, `casePreserving`, `timeDelta`,
  /// `linkSupport`, `symlinkSupport`, `xattrSupport` and `aclsupport` that the filer reports.
  func fileSystem(of object: NfsFh4, as user: User) throws(Nfsstat4) -> FileAttributes

  /// Returns all rights of a user to many objects in one round trip, each with the attributes if
  /// they came with the reply. A filer without extended attributes grants none of their rights.
  func access(to objects: [NfsFh4], as user: User) -> [Result<(Access4, FileAttributes?), Nfsstat4>]

  /// Sets `size`, `mode`, `owner`, `ownerGroup`, `acl`, `timeAccessSet` and `timeModifySet`.
  /// - Returns: also the new attributes, if they came with the reply.
  func setAttributes(
    _ attributes: FileAttributes, of object: NfsFh4, through open: (any FilerOpen)?, as user: User
  ) -> (SetAttributesResult, FileAttributes?)

  // MARK: Names

  /// Returns the attributes of an entry with its `filehandle`, and on NFSv4 with its `acl` as
  /// `acls` does. The name ".." stands for the parent.
  /// - Returns: also the user's rights to the entry, if they cost no further call.
  /// - Throws: also NFS4ERR_MOVED for a referral.
  func lookup(_ name: [UInt8], in directory: NfsFh4, as user: User) throws(Nfsstat4)
    -> (attributes: FileAttributes, rights: Access4?)

  func readLink(_ link: NfsFh4, as user: User) throws(Nfsstat4) -> [UInt8]

  /// Returns the entries after a cookie that fit in one reply. Cookies are the filer's own.
  /// - Parameter verifier: that of the previous page; 0 if it is not known.
  func readDirectory(
    _ directory: NfsFh4, after cookie: UInt64, verifier: UInt64, as user: User
  ) throws(Nfsstat4) -> FilerListing

  /// Creates a regular file and opens it. It never opens or changes an existing one.
  /// - Parameter verifier: makes the creation exclusive, so that it succeeds again for the file
  ///   that has this verifier. The attributes that the filer cannot set with it are set afterwards.
  /// - Throws: NFS4ERR_EXIST if the name exists.
  func create(
    _ name: [UInt8], in directory: NfsFh4, attributes: FileAttributes, verifier: Verifier4?,
    access: FileAccess, as user: User
  ) throws(Nfsstat4) -> (FilerCreation, any FilerOpen)

  func makeNode(
    _ type: Createtype4, named name: [UInt8], in directory: NfsFh4, attributes: FileAttributes,
    as user: User
  ) throws(Nfsstat4) -> FilerCreation

  func link(_ object: NfsFh4, as name: [UInt8], in directory: NfsFh4, as user: User)
    throws(Nfsstat4) -> FilerDirectoryChange

  func remove(_ name: [UInt8], in directory: NfsFh4, isDirectory: Bool, as user: User)
    throws(Nfsstat4) -> FilerDirectoryChange

  /// - Throws: NFS4ERR_EXIST for a target of another type or a directory that is not empty.
  func rename(
    _ name: [UInt8], in directory: NfsFh4, to newName: [UInt8], in newDirectory: NfsFh4,
    as user: User
  ) throws(Nfsstat4) -> (source: FilerDirectoryChange, target: FilerDirectoryChange)

  // MARK: Contents

  /// Opens a file until the result is released. With NFSv3 that needs no call and checks nothing.
  func open(_ file: NfsFh4, access: FileAccess, as user: User) throws(Nfsstat4) -> any FilerOpen

  /// Reads ranges of files in one round trip, as far as the filer's limits allow. A range of any
  /// length is read completely, unless the file ends before.
  func read(_ ranges: [FilerRange], as user: User) -> [Result<FilerData, Nfsstat4>]

  /// Writes all of `data`, or less if an error follows the first part.
  func write(
    _ data: ByteBuffer, at offset: UInt64, stability: StableHow4, through open: any FilerOpen
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4, attributes: FileAttributes?)

  func commit(through open: any FilerOpen) throws(Nfsstat4)

  /// Changes whenever a WRITE or COMMIT gets another verifier than the previous one, before that
  /// call returns.
  var dataLossCount: UInt32 { get }

  /// The operations that only NFSv4.2 has; nil for other versions.
  var extensions: (any FilerExtensions)? { get }

  /// Asks for read delegations in one round trip. Any write delegation has ended with each reply.
  func readDelegations(of files: [NfsFh4], as user: User) -> [Result<DelegationReply, Nfsstat4>]

  // MARK: Locks

  /// Returns why no lock can be taken; nil if one can. A service that was missing is called again.
  func obstacleToLocks() -> LockObstacle?

  /// Returns a lock-owner's locks on an open file. Releasing the result releases them.
  /// - Parameter id: identifies the owner, also across restarts of the MDS. If the previous run
  ///   left locks of this owner on the file, the result takes them over.
  /// - Throws: NFS4ERR_NOTSUPP if there is an obstacle to locks.
  func locks(of id: UInt64, through open: any FilerOpen) throws(Nfsstat4) -> any FilerLocks

  /// Returns any owner's lock that conflicts with the given one.
  func conflict(with range: LockRange, isExclusive: Bool, on file: NfsFh4, as user: User)
    throws(Nfsstat4) -> RangeConflict?

  /// Releases the opens of earlier runs, and their locks that no owner has taken over. Call it when
  /// the MDS's grace period has ended.
  /// - Returns: the files of those locks.
  @discardableResult func releaseInheritedLocks() -> [NfsFh4]

  /// Whether an earlier run has left locks of a user on a file.
  func hasInheritedLocks(on file: NfsFh4, of user: User) -> Bool

  /// Whether the filer still honours the delegation of a file that has a hold, or else all those of
  /// the earlier runs.
  /// - Throws: NFS4ERR_DELAY.
  func hasKeptDelegation(of file: NfsFh4) throws(Nfsstat4) -> Bool

  /// Whether an NFSv4 filer has refused a call with NFS4ERR_GRACE in the last 20 seconds.
  var isFilerInGrace: Bool { get }

  /// Returns a token that keeps the opens of earlier runs until it is released; nil if there are
  /// none.
  func keepInheritedOpens() -> (any Sendable)?
}

/// An open file at a filer. Releasing it closes the file in the background.
package protocol FilerOpen: AnyObject, Sendable {
  var file: NfsFh4 { get }
  var access: FileAccess { get }
  /// The user who has opened the file, and as whom it is written.
  var user: AuthsysParms { get }
}

/// Stands for an open where the filer needs none, or refuses one that the client already has.
/// NFSv4 then uses the anonymous stateid.
package final class AnonymousOpen: FilerOpen {
  package let file: NfsFh4
  package let access: FileAccess
  package let user: AuthsysParms
  /// What makes the filer keep the file if it is removed.
  private let keeper: (any Sendable)?

  package init(
    _ file: NfsFh4, access: FileAccess, user: AuthsysParms, keeper: (any Sendable)? = nil
  ) {
    self.keeper = keeper
    self.file = file
    self.access = access
    self.user = user
  }
}

/// One owner's locks on one file. They are reclaimed after the filer restarts.
///
/// It is also an open file, whose I/O fails with NFS4ERR_IO once the locks are lost.
package protocol FilerLocks: FilerOpen, RangeLockHolder {
  /// Whether a lock has been revoked or could not be reclaimed. It is never taken again. This
  /// property never blocks, and `lock` fails with NFS4ERR_IO while it is true.
  var isLost: Bool { get }

  /// Whether the filer has held this owner's locks without a break since the previous run.
  var isInherited: Bool { get }

  /// The owner's ranges, sorted. They include those of the previous run.
  var ranges: [LockedRange] { get }
}

/// A read delegation. While it is valid, nobody has opened the file for writing.
package protocol FilerDelegation: AnyObject, Sendable {
  /// False before the filer lets a writer proceed, and while the lease may have run out. Never
  /// blocks.
  var isValid: Bool { get }

  /// A time by which the filer had granted it.
  var grantedAt: Instant { get }

  /// Keeps the delegation from being returned until the result is released, because clients may
  /// take read locks under it. It then also outlasts a restart of the filer or of the MDS.
  /// - Parameter onEnd: called on any thread whenever the filer wants the delegation back or has
  ///   taken it.
  /// - Returns: nil if it is not valid.
  func hold(_ onEnd: @escaping @Sendable (_ isLost: Bool) -> Void) -> (any Sendable)?
}

/// A filer's reply to a request for a read delegation.
package enum DelegationReply: Sendable {
  /// It lasts until it is recalled or released. It is nil if it had to be returned at once.
  case granted((any FilerDelegation)?)
  /// The filer has granted none, although it can call back.
  case declined
  /// The filer cannot call back, so it would grant none in any case.
  case impossible

  package var delegation: (any FilerDelegation)? {
    if case .granted(let delegation) = self { delegation } else { nil }
  }
}

/// The optional operations of NFSv4.2 (RFC 7862, RFC 8276). Each can fail with NFS4ERR_NOTSUPP.
package protocol FilerExtensions: Sendable {
  typealias User = AuthsysParms

  func seek(in file: NfsFh4, from offset: UInt64, to what: DataContent4, as user: User)
    throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)

  func allocate(at offset: UInt64, count: UInt64, through open: any FilerOpen) throws(Nfsstat4)

  func deallocate(at offset: UInt64, count: UInt64, through open: any FilerOpen) throws(Nfsstat4)

  /// Returns the number of bytes that the filer has copied. They are stable only after a commit.
  /// - Parameter count: greater than zero.
  func copy(
    from source: any FilerOpen, at sourceOffset: UInt64, to target: any FilerOpen,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64

  func clone(
    from source: any FilerOpen, at sourceOffset: UInt64, to target: any FilerOpen,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4)

  func extendedAttribute(_ name: [UInt8], of object: NfsFh4, as user: User) throws(Nfsstat4)
    -> [UInt8]

  /// Returns all names.
  func listExtendedAttributes(of object: NfsFh4, as user: User) throws(Nfsstat4) -> [[UInt8]]

  func setExtendedAttribute(
    _ name: [UInt8], to value: [UInt8], _ option: SetxattrOption4, of object: NfsFh4, as user: User
  ) throws(Nfsstat4)

  func removeExtendedAttribute(_ name: [UInt8], of object: NfsFh4, as user: User) throws(Nfsstat4)
}

/// One reply to READDIR.
package struct FilerListing: Sendable {
  /// Without "." and "..". Each has the attributes that `FilerClient.lookup` returns. If the filer
  /// withholds them, it has only `fileid` if that is known, and `rdattrError` if there is a reason.
  package var entries: [DirectoryEntry]
  package var verifier: UInt64
  /// If this is false, there is at least one entry.
  package var isEnd: Bool
  /// The directory's attributes after the entries were read, if they came with the reply.
  package var directory: FileAttributes?
}

/// The effect of a change on a directory.
package struct FilerDirectoryChange: Sendable {
  /// The directory's `change` just before and after, if the filer reports both atomically.
  package var atomic: (before: Changeid4, after: Changeid4)?
  /// The directory's attributes at some time after the change, if they came with the reply.
  package var attributes: FileAttributes?

  /// A change of which the filer has reported nothing.
  package static let unknown = Self()
}

/// A new object.
package struct FilerCreation: Sendable {
  /// As `FilerClient.lookup` returns them, but without the ACL.
  package var attributes: FileAttributes
  /// The requested attributes that were set, and those that store the verifier.
  package var set: Bitmap4
  package var directory: FilerDirectoryChange
  /// The creator's rights in the state that `attributes` describes, if they cost no further call.
  package var rights: Access4?
}

/// A range to read.
package struct FilerRange: Sendable {
  package var file: NfsFh4
  /// If it is nil, the anonymous stateid is used, or a temporary open where the filer refuses that.
  package var open: (any FilerOpen)?
  package var offset: UInt64
  package var count: Int

  package init(file: NfsFh4, open: (any FilerOpen)?, offset: UInt64, count: Int) {
    self.file = file
    self.open = open
    self.offset = offset
    self.count = count
  }
}

/// The result of reading a range.
package struct FilerData: Sendable {
  package var bytes: ByteBuffer
  /// The attributes that came with the reads; nil if there were none, or if they differed.
  package var attributes: FileAttributes?
}

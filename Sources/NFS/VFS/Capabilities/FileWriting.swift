import NFSv4

/// Changes the content and attributes of existing files. Every other capability that modifies a
/// file system builds on this one.
///
/// Modifications fail with NFS4ERR_ROFS in a read-only export and in the pseudo file system. They
/// are on stable storage when the method returns, except that changes to content by `write`,
/// `allocate`, `deallocate`, `copy` and `clone` need a `commit`. The file system recalls nothing:
/// the server deals with layouts, delegations and share reservations before the call.
public protocol FileWriting<Object, OpenFile>: FileSystemTypes {
  /// Whether the object's export is read-only for the caller's address.
  func isReadOnly(_ object: Object, for caller: Caller) -> Bool

  /// Whether the caller is the object's owner or the superuser.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or NFS4ERR_DELAY while the caller's
  ///   groups are being looked up.
  func isOwner(_ caller: Caller, of object: Object) throws(Nfsstat4) -> Bool

  /// Adds access to an open file, for an OPEN by an owner that already has it open. The caller's
  /// permission is checked for `access` only, and even if the file is already open for it, because
  /// a downgraded open may be upgraded again. `file` is unchanged; the result can replace it.
  /// - Throws: NFS4ERR_ACCESS, NFS4ERR_ROFS, or another error of opening the file for `access`.
  func upgrade(
    _ file: OpenFile, adding access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile

  /// Whether an open with `FileAccess.later` would keep `isBeingWritten` false.
  func canWriteLater(_ object: Object) -> Bool

  /// Returns a file that was opened with `FileAccess.later`, ready for writing. No permission is
  /// checked again. `file` is unchanged; the result can replace it.
  /// - Throws: NFS4ERR_DELAY, or an error that a write would have now.
  func prepareWriting(_ file: OpenFile) throws(Nfsstat4) -> OpenFile

  /// SETATTR (RFC 8881 §18.30).
  ///
  /// Errors that can be detected in advance fail the call before anything is set: a read-only
  /// export, an unsupported or read-only attribute, a size for an object that is not a regular
  /// file, an unknown owner name or a malformed time. Attributes are then set in this order: size,
  /// owner and owner_group (which can clear set-user-ID bits), mode, ACL, times (which setting the
  /// size would change). The call stops at the first failure and reports the attributes set so far
  /// in `set`.
  ///
  /// - Parameters:
  ///   - attributes: includes write-only attributes as received. `mode` and `modeSetMasked` are
  ///     mutually exclusive.
  ///   - file: a file open for writing, which authorizes setting the size regardless of the mode.
  ///     If nil, the caller needs write permission.
  func setAttributes(
    _ attributes: FileAttributes, of object: Object, through file: OpenFile?, for caller: Caller
  ) -> SetAttributesResult

  /// Writes at an offset. Set-user-ID and set-group-ID bits are cleared as the kernel clears them
  /// for a writer other than the superuser.
  /// - Parameters:
  ///   - data: written completely unless space runs out or the disk fails part way.
  ///   - stability: the minimum stability to reach before returning.
  /// - Returns: the number of bytes written (short only as above, and never 0 for non-empty data)
  ///   and their stability.
  /// - Throws: NFS4ERR_OPENMODE if the file is not open for writing, NFS4ERR_FBIG beyond the
  ///   maximum file size, NFS4ERR_NOSPC, NFS4ERR_DQUOT, NFS4ERR_IO, …
  func write(
    _ file: OpenFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4)

  /// Flushes all earlier writes to the file, by any writer, to stable storage.
  /// - Throws: the error with which data was lost. See `dataLossCount`.
  func commit(_ file: OpenFile) throws(Nfsstat4)

  /// Whether the caller's changes are acknowledged without a flush, as with `async` in exports(5).
  func isAsync(_ object: Object, for caller: Caller) -> Bool

  /// Counts the data written through this file as committed, so that its close flushes nothing.
  func skipCommit(_ file: OpenFile)

  /// Whether data written through this file has not been committed yet. Must not block, because it
  /// is called with the state locked.
  func isUncommitted(_ file: OpenFile) -> Bool

  /// A counter that changes whenever uncommitted data may have been lost. The kernel reports a
  /// writeback error only once, so any call that sees one updates the counter before it returns.
  /// Errors unrelated to stored data do not change it.
  var dataLossCount: UInt32 { get }
}

extension FileWriting {
  /// The default suits a file system that does not detect writers.
  public func canWriteLater(_ object: Object) -> Bool { true }

  /// The default suits a file system that ignores `FileAccess.later`.
  /// - Throws: nothing.
  public func prepareWriting(_ file: OpenFile) throws(Nfsstat4) -> OpenFile { file }

  /// The default flushes for every caller.
  public func isAsync(_ object: Object, for caller: Caller) -> Bool { false }

  /// The default suits a file system without `async`.
  public func skipCommit(_ file: OpenFile) {}

  /// The default suits a file system whose writes are always stable.
  public func isUncommitted(_ file: OpenFile) -> Bool { false }
}

/// The result of SETATTR, which reports the attributes that were set even when it fails.
public struct SetAttributesResult: Hashable, Sendable {
  public var status: Nfsstat4
  public var set: Bitmap4

  public init(status: Nfsstat4, set: Bitmap4) {
    self.status = status
    self.set = set
  }
}

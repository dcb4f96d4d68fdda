import NFSv4

/// Reads attributes and checks permissions.
public protocol AttributeReading<Object, OpenFile>: FileSystemTypes {
  /// Returns at least the attributes in `mask` that the file system supports. The server adds its
  /// own (lease time, layout types, supported attributes, …).
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  func attributes(of object: Object, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes

  /// Like `attributes`, for the reply to an unstable WRITE. The times may be outdated, because a
  /// network file system would have to flush the file to learn them.
  /// - Throws: the errors of `attributes`.
  func attributesAfterWrite(of object: Object, mask: Bitmap4) throws(Nfsstat4) -> FileAttributes

  /// Returns the attributes that the object's file system supports, including write-only ones and
  /// excluding those that the server provides.
  /// - Throws: an I/O error, if the implementation has to ask for them.
  func supportedAttributes(of object: Object) throws(Nfsstat4) -> Bitmap4

  /// Returns the attributes that EXCLUSIVE4_1 can set, which exclude those that store the verifier
  /// (`suppattr_exclcreat`, RFC 8881 §5.8.1.14).
  /// - Throws: an I/O error, if the implementation has to ask for them.
  func exclusiveCreateAttributes(of object: Object) throws(Nfsstat4) -> Bitmap4

  /// Replaces the numeric IDs in the owner, the group and the ACL with `name@domain` (RFC 8881
  /// §5.9). An ID stays numeric if it has no name or the name service is slow.
  /// - Throws: NFS4ERR_DELAY on an event loop, if a name is not cached.
  func nameOwners(in attributes: inout FileAttributes) throws(Nfsstat4)

  /// Replaces each `name@domain` in the owner, the group and the ACL with its numeric ID.
  /// - Throws: NFS4ERR_BADOWNER, or NFS4ERR_DELAY while a name is being looked up.
  func resolveOwners(in attributes: inout FileAttributes, for caller: Caller) throws(Nfsstat4)

  /// ACCESS (RFC 8881 §18.1): the bits of `wanted` that are granted.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or NFS4ERR_DELAY while the caller's
  ///   groups are being looked up.
  func access(
    to object: Object, wanted: UInt32, for caller: Caller
  ) throws(Nfsstat4) -> UInt32

  /// Returns the version of a regular file's content without opening the file.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  func version(of object: Object) throws(Nfsstat4) -> ContentVersion
}

extension AttributeReading {
  public func attributesAfterWrite(of object: Object, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
  {
    try attributes(of: object, mask: mask)
  }

  public func nameOwners(in attributes: inout FileAttributes) {}

  public func resolveOwners(in attributes: inout FileAttributes, for caller: Caller) {}
}

/// Identifies the content of a file at one moment.
public struct ContentVersion: Hashable, Sendable {
  /// The size from which a new file is worth an effort to let its first readers share one copy.
  public static let largeBytes: UInt64 = 1 << 20

  public var change: Changeid4
  public var size: UInt64
  /// False while the last change is so recent that another change could leave the change attribute
  /// the same. Such a version is neither delegated nor cached.
  public var isSettled: Bool
  /// False if the file was removed and exists only because it is still open.
  public var hasName: Bool
  /// The time since which the handle has named this version: seconds since 1970 in the upper 34
  /// bits and nanoseconds in the lower 30. Recovery compares it with the end of the previous run.
  public var changedAt: UInt64

  /// - Parameter changedAt: nil if the change attribute is that time.
  public init(
    change: Changeid4, size: UInt64, isSettled: Bool, hasName: Bool = true, changedAt: UInt64? = nil
  ) {
    self.changedAt = changedAt ?? change
    self.change = change
    self.size = size
    self.isSettled = isSettled
    self.hasName = hasName
  }
}

import NFSv4

/// Reads extended attributes (RFC 8276). Names do not include the host's `user.` prefix.
public protocol ExtendedAttributeReading<Object, OpenFile>: FileSystemTypes {
  /// GETXATTR (RFC 8276 §8.4.1).
  /// - Throws: NFS4ERR_NOXATTR, NFS4ERR_NOTSUPP where the file system has none, NFS4ERR_ACCESS, …
  func extendedAttribute(
    _ name: [UInt8], of object: Object, for caller: Caller
  ) throws(Nfsstat4) -> [UInt8]

  /// LISTXATTRS (RFC 8276 §8.4.3). Calls `body` for each name after `cookie` (0: from the start)
  /// until it returns false or the list ends, and returns whether the end was reached. Cookies are
  /// never 0 and stay valid when attributes are added or removed.
  /// - Throws: NFS4ERR_NOTSUPP where the file system has none, NFS4ERR_ACCESS, or an I/O error.
  func listExtendedAttributes(
    of object: Object, after cookie: UInt64, for caller: Caller,
    _ body: (_ name: [UInt8], _ cookie: UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool
}

/// Sets and removes extended attributes (RFC 8276).
public protocol ExtendedAttributeWriting<Object, OpenFile>: ExtendedAttributeReading {
  /// SETXATTR (RFC 8276 §8.4.2).
  /// - Throws: NFS4ERR_NOXATTR, NFS4ERR_EXIST, NFS4ERR_XATTR2BIG, NFS4ERR_NOSPC, NFS4ERR_PERM for
  ///   an object that is neither a file nor a directory, …
  func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: Object, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4

  /// REMOVEXATTR (RFC 8276 §8.4.4).
  /// - Throws: NFS4ERR_NOXATTR, NFS4ERR_NOTSUPP, NFS4ERR_ROFS, NFS4ERR_ACCESS, NFS4ERR_PERM, …
  func removeExtendedAttribute(
    _ name: [UInt8], of object: Object, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4
}

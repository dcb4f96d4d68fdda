import NFSv4

/// Preallocates space in files and punches holes. The changes are not committed.
public protocol SpaceManagement<Object, OpenFile>: FileWriting {
  /// ALLOCATE (RFC 7862 §15.1). Reserves space for the range and extends the file to its end.
  /// - Throws: NFS4ERR_NOTSUPP if the file system does not support it, NFS4ERR_INVAL for 0 bytes, …
  func allocate(_ file: OpenFile, at offset: UInt64, count: UInt64) throws(Nfsstat4)

  /// DEALLOCATE (RFC 7862 §15.4). Punches a hole without changing the file size.
  /// - Throws: NFS4ERR_OPENMODE unless the file is open for writing, NFS4ERR_INVAL for 0 bytes,
  ///   NFS4ERR_NOTSUPP if the file system does not support it, …
  func deallocate(_ file: OpenFile, at offset: UInt64, count: UInt64) throws(Nfsstat4)
}

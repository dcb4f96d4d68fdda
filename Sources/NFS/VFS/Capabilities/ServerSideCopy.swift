import NFSv4

/// Copies and clones ranges of files without sending the data to the client.
public protocol ServerSideCopy<Object, OpenFile>: FileWriting {
  /// Performs one slice of a COPY (RFC 7862 §15.2): at most `count` bytes, and no more than takes
  /// about as long as a large WRITE. The data is not committed.
  /// - Returns: the number of bytes copied; 0 only for a count of 0 or at the end of the source.
  /// - Throws: NFS4ERR_INVAL for overlapping ranges of one file, NFS4ERR_OPENMODE, …
  func copy(
    from source: OpenFile, at sourceOffset: UInt64, to target: OpenFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64

  /// CLONE (RFC 7862 §15.13). Shares the blocks of the whole range atomically, without a commit.
  /// - Parameter count: 0 means up to the end of the source.
  /// - Throws: NFS4ERR_NOTSUPP if the file system does not support it, NFS4ERR_XDEV, NFS4ERR_INVAL
  ///   for ranges that are not block-aligned or extend beyond the end, …
  func clone(
    from source: OpenFile, at sourceOffset: UInt64, to target: OpenFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4)
}

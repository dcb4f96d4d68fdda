import NFSv4

/// Opens and reads regular files. The server requests write access only from a file system that
/// conforms to ``FileWriting``.
public protocol FileReading<Object, OpenFile>: FileSystemTypes {
  /// Opens a regular file.
  ///
  /// - Parameters:
  ///   - access: must not be empty.
  ///   - ownerOverride: whether the file's owner is granted access regardless of the mode. Used to
  ///     claim an earlier open (a reclaim, a claim under a delegation, a retried EXCLUSIVE4_1
  ///     create) and for READ and WRITE without an open.
  /// - Throws: NFS4ERR_ISDIR, NFS4ERR_SYMLINK, NFS4ERR_WRONG_TYPE, NFS4ERR_ACCESS, NFS4ERR_ROFS,
  ///   NFS4ERR_SHARE_DENIED for a program that this host is executing, …
  func open(
    _ object: Object, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> OpenFile

  /// Opens a regular file for reading without a permission check. The caller must have checked
  /// permissions already.
  /// - Throws: NFS4ERR_ISDIR, NFS4ERR_SYMLINK, NFS4ERR_WRONG_TYPE, or an I/O error.
  func openUnchecked(_ object: Object) throws(Nfsstat4) -> OpenFile

  /// Whether the user who has opened a file may still do I/O through it: the export maps that user
  /// as it did then, and the file's permissions allow it or the user owns the file. The default is
  /// true.
  /// - Throws: NFS4ERR_DELAY while the user's groups are unknown, or an I/O error.
  func mayUse(_ file: OpenFile, of object: Object, _ access: FileAccess, for caller: Caller)
    throws(Nfsstat4) -> Bool

  /// Returns a reference that grants no access, but keeps the object's filehandle valid while it is
  /// held, even after the object's last name is removed. Never blocks.
  func keepAlive(_ object: Object) -> OpenFile

  /// Like `keepAlive(_:)`, for a regular file that has no name but is open in another process.
  /// - Returns: nil if there is no such file, which is the default.
  func keepAlive(removed handle: NfsFh4) -> OpenFile?

  /// The export that an open file belongs to.
  func exportID(of file: OpenFile) -> UInt32

  /// Whether another file system has replaced that of an open file, so that its handle may name
  /// another file now. Never blocks.
  func isReplaced(_ file: OpenFile) -> Bool

  /// Returns the size, the change attribute and whether a further change could go unnoticed.
  /// - Throws: NFS4ERR_STALE if the file's file system was replaced, or an I/O error.
  func version(of file: OpenFile) throws(Nfsstat4) -> ContentVersion

  /// Reads up to `buffer.count` bytes at `offset`, and returns the number of bytes read.
  /// - Throws: NFS4ERR_OPENMODE for a file that is open for writing only, or an I/O error.
  func read(
    _ file: OpenFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int

  /// Like `read`, but never blocks.
  /// - Returns: the number of bytes read, which is short if only a part is cached. The result is
  ///   nil if nothing can be read without blocking, which is the default.
  /// - Throws: NFS4ERR_OPENMODE for a file that is open for writing only, or an I/O error.
  func readCached(
    _ file: OpenFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int?

  /// SEEK (RFC 7862 §15.11). Returns the first byte of data or of a hole at or after `offset`. The
  /// end of the file counts as a hole. `isEnd` is true there and when no more data follows.
  /// - Throws: NFS4ERR_NXIO at or beyond the end.
  func seek(
    _ file: OpenFile, from offset: UInt64, to what: DataContent4
  ) throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64)

  /// Whether a client's read, from this server or from a data server, should update the file's
  /// atime now. Never blocks.
  /// - Throws: an I/O error if the file's times cannot be read.
  func needsAccessTimeUpdate(_ file: OpenFile) throws(Nfsstat4) -> Bool

  /// Updates the atime without changing the file's version. Failures are ignored, because they must
  /// not fail the client's read.
  func updateAccessTime(of file: OpenFile)
}

/// The defaults suit a file system that has one export and no cache or access times.
extension FileReading {
  public func keepAlive(removed handle: NfsFh4) -> OpenFile? { nil }

  public func mayUse(_ file: OpenFile, of object: Object, _ access: FileAccess, for caller: Caller)
    throws(Nfsstat4) -> Bool
  { true }

  public func exportID(of file: OpenFile) -> UInt32 { 0 }

  public func isReplaced(_ file: OpenFile) -> Bool { false }

  public func readCached(
    _ file: OpenFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? { nil }

  public func needsAccessTimeUpdate(_ file: OpenFile) throws(Nfsstat4) -> Bool { false }

  public func updateAccessTime(of file: OpenFile) {}
}

extension FileReading {
  /// Opens a file for reading, without the owner override.
  /// - Throws: the errors of ``open(_:access:ownerOverride:for:)``.
  public func open(_ object: Object, for caller: Caller) throws(Nfsstat4) -> OpenFile {
    try open(object, access: .read, ownerOverride: false, for: caller)
  }
}

/// The access mode of an open file, with the values of `OPEN4_SHARE_ACCESS_*`.
public struct FileAccess: OptionSet, Hashable, Sendable {
  public let rawValue: UInt32

  public static let read = FileAccess(rawValue: 1)
  public static let write = FileAccess(rawValue: 2)
  /// With `write`: `FileWriting.prepareWriting` will precede the first write, if there is any. The
  /// permission is checked now. This is not a value of the protocol.
  public static let later = FileAccess(rawValue: 4)

  public init(rawValue: UInt32) { self.rawValue = rawValue }
}

import NFSv4

/// Resolves filehandles and names, and reads directories and symbolic links.
public protocol NamespaceReading<Object, OpenFile>: FileSystemTypes {
  /// Returns the pseudo root.
  /// - Throws: an I/O error if the root is an export whose directory cannot be read.
  func root() throws(Nfsstat4) -> Object

  /// Resolves a filehandle.
  /// - Throws: NFS4ERR_BADHANDLE for a malformed handle, NFS4ERR_STALE for an
  ///   object that no longer exists, NFS4ERR_ACCESS for an export that the caller's address may not
  ///   use.
  func object(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object

  /// Resolves a filehandle without checking access to its export, so that a client that has lost
  /// access can still release its state.
  /// - Throws: NFS4ERR_BADHANDLE or NFS4ERR_STALE.
  func objectUnchecked(_ handle: NfsFh4) throws(Nfsstat4) -> Object

  /// Like `object(_:for:)`, but never blocks. The server goes on to read the attributes of the
  /// result, check access to it and open it for reading on an event loop.
  /// - Returns: nil if any of that might block, which is the default.
  /// - Throws: the errors of `object(_:for:)`.
  func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object?

  /// Returns the ID of the export that a filehandle names, without verifying the handle; 0 if no
  /// such export is served. Never blocks.
  func exportID(of handle: NfsFh4) -> UInt32

  /// The ID of the export that a filehandle names, if it admits the caller and is of a remote
  /// server, for which a reclaim might have to wait.
  func exportDeferringReclaims(on handle: NfsFh4, for caller: Caller) -> UInt32?

  /// LOOKUP (RFC 8881 §18.13). Crosses into exports. The implementation validates the name.
  /// - Throws: NFS4ERR_NOENT, NFS4ERR_NOTDIR or NFS4ERR_SYMLINK, NFS4ERR_ACCESS, NFS4ERR_WRONGSEC
  ///   for an export that refuses the transport, the status for an invalid name, …
  func lookup(
    _ name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> Object

  /// Like `lookup`, but never blocks. See `cachedObject`.
  /// - Returns: nil if `lookup` must be called instead, which is the default.
  /// - Throws: the errors of `lookup`.
  func cachedLookup(
    _ name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> Object?

  /// LOOKUPP (RFC 8881 §18.14). Never leaves an export except to its pseudo directory.
  /// - Throws: NFS4ERR_NOENT at the root, NFS4ERR_NOTDIR or NFS4ERR_SYMLINK, NFS4ERR_ACCESS, or
  ///   NFS4ERR_STALE if the directory has left its export.
  func parent(of directory: Object, for caller: Caller) throws(Nfsstat4) -> Object

  /// Returns the filehandles by which clients reach the same object through other exports or
  /// mounts.
  func otherHandles(of object: Object) -> [NfsFh4]

  /// Returns the target of a symbolic link (READLINK, RFC 8881 §18.24).
  /// - Throws: NFS4ERR_WRONG_TYPE for any other object, NFS4ERR_ACCESS, or NFS4ERR_STALE.
  func readLink(_ object: Object, for caller: Caller) throws(Nfsstat4) -> [UInt8]

  /// READDIR (RFC 8881 §18.23). Calls `body` for each entry after `cookie` (0: from the start)
  /// until it returns false or the directory ends, and returns whether the end was reached. Cookies
  /// are never 0, 1 or 2 and stay valid when entries are added or removed. `.` and `..` are
  /// omitted. Each entry carries the attributes in `mask`, or a status in `rdattr_error`.
  /// - Throws: NFS4ERR_NOTDIR, NFS4ERR_ACCESS, NFS4ERR_BAD_COOKIE, or an I/O error.
  func readDirectory(
    _ directory: Object, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool

  /// Returns a version number for the output of `readDirectory`, excluding the entries' attributes.
  /// It is constant while the directory's names and permissions are unchanged. Never blocks.
  /// - Returns: nil if the version is unknown or the listing depends on the caller's address.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  func listingVersion(of directory: Object, for caller: Caller) throws(Nfsstat4) -> Int64?

  /// Whether any of these objects was modified through this server within the last second.
  /// `fileids` must be in ascending order. Also returns true if the check would be slow.
  func wasChanged(anyOf fileids: [UInt64]) -> Bool
}

/// The defaults suit a file system that has one export and caches nothing.
extension NamespaceReading {
  public func cachedObject(_ handle: NfsFh4, for caller: Caller) throws(Nfsstat4) -> Object? { nil }

  public func exportID(of handle: NfsFh4) -> UInt32 { 0 }

  public func exportDeferringReclaims(on handle: NfsFh4, for caller: Caller) -> UInt32? { nil }

  public func cachedLookup(
    _ name: [UInt8], in directory: Object, for caller: Caller
  ) throws(Nfsstat4) -> Object? { nil }

  public func otherHandles(of object: Object) -> [NfsFh4] { [] }

  public func listingVersion(of directory: Object, for caller: Caller) -> Int64? { nil }

  public func wasChanged(anyOf fileids: [UInt64]) -> Bool { true }
}

/// One entry of a directory.
public struct DirectoryEntry: Sendable {
  public var name: [UInt8]
  public var cookie: UInt64
  public var attributes: FileAttributes

  public init(name: [UInt8], cookie: UInt64, attributes: FileAttributes) {
    self.name = name
    self.cookie = cookie
    self.attributes = attributes
  }
}

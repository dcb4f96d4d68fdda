import NFSv4
import NIOCore
import Support
import VFS

/// What a back end supplies so that peers can serve its files. `SharedFiles` describes the methods.
package protocol FileSharing {
  /// Begins to describe a directory to peers.
  /// - Throws: the errors of `DirectoryInspector.init`.
  func inspector(of directory: ExportedObject) throws(Nfsstat4) -> any BackendInspector
  func versionLifetime(of object: ExportedObject) -> Duration?
  func status(of object: ExportedObject) throws(Nfsstat4) -> ObjectStatus
  func isRemoved(_ object: ExportedObject) -> Bool
  func publicPath(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4) -> [UInt8]?
  func names(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4) -> [ClassifiedPath]
  func guards(above path: [UInt8], of object: ExportedObject) throws(Nfsstat4) -> [UInt64]?
  func rights(
    to object: ExportedObject, with pack: [NfsFh4], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool)
  func read(_ parts: [SharedFiles.Part], isPublic: Bool, buffer: (Int) -> ByteBuffer) -> (
    contents: [ByteBuffer], failure: Nfsstat4?
  )
  func obstacle(toReading object: ExportedObject) -> Nfsstat4?
  func endVersion(of object: ExportedObject) throws(Nfsstat4) -> Bool
  func forEachExcludedFile(inExport id: UInt32, _ body: (FileID) -> Void) -> Bool
}

/// A back end in whose exports this host mounts file systems. `ExportTree` and `SharedFiles`
/// describe the methods, which accept the ID of any export.
package protocol MountTracking: Sendable {
  func takeExportsWithChangedMounts() -> Set<UInt32>
  func belongsToNestedExport(_ handle: NfsFh4, at path: [UInt8], inExport id: UInt32) -> Bool
  func inspect(_ path: [UInt8], inExport id: UInt32, inode: UInt64, changed: Int64) throws(Nfsstat4)
    -> (isPublic: Bool, guards: [UInt64]?)?
  func isMounted(_ handle: NfsFh4, inExport id: UInt32) -> Bool
}

/// A back end whose state this host only caches. The methods accept the ID of any export.
package protocol RemoteCaching: Sendable {
  // MARK: Saving round trips

  /// Lists directories of one export concurrently, each from its cookie.
  func preload(_ listings: [(directory: NfsFh4, cookie: UInt64)], inExport id: UInt32)
  /// Lists about `limit` entries of a directory at most, and fetches what a walk needs of those
  /// that `needs` selects.
  /// - Returns: the type of each entry, if it is known, and whether those are all entries.
  /// - Throws: I/O errors.
  func survey(_ directory: ExportedObject, limit: Int, needs: ([UInt8]) -> Bool) throws(Nfsstat4)
    -> (types: [[UInt8]: NfsFtype4?], isComplete: Bool)

  // MARK: Cached state, as `SharedFiles` describes it

  func refresh(_ files: [NfsFh4])
  func invalidate(_ path: String, seenBefore time: Instant)
  func isFar(_ export: UInt32) -> Bool
  func retentionTime(inExport id: UInt32) -> Duration
  func timeUntilLasting(of objects: [ExportedObject]) -> Duration
}

import NFSv4
import Support
import VFS

/// A back end whose exports are mounted in the pseudo file system, and whose state this host only
/// caches.
package protocol MountedBackend: Backend {
  /// Whether an export is configured for this back end, even if it waits. Never blocks.
  func hasExport(id: UInt32) -> Bool
  /// Returns the root of an export.
  /// - Throws: NFS4ERR_DELAY if it waits; NFS4ERR_STALE if its directory is missing; I/O errors.
  func root(ofExport id: UInt32) throws(Nfsstat4) -> ExportedObject
  /// Switches to its own exports among new definitions.
  /// - Returns: the numbers of exports added and removed.
  func reload(_ definitions: [ExportDefinition]) -> (added: Int, withdrawn: Int)
  /// Whether a reload has removed or replaced the export of a file. Never blocks.
  func isWithdrawn(_ file: ExportedFile) -> Bool
  /// Ends the calls that wait for the storage, and leaves the locks there for the next run.
  func disconnect()
  /// See `NamespaceReading.exportDeferringReclaims`.
  func exportDeferringReclaims(on handle: NfsFh4, for caller: Caller) -> UInt32?

  // MARK: Saving round trips

  /// Returns an object's cached attributes, however old they are.
  /// - Throws: I/O errors, if it has to fetch them.
  func lastKnownAttributes(of object: ExportedObject, mask: Bitmap4) throws(Nfsstat4)
    -> FileAttributes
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

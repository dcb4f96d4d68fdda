import Linux
import NFSv4
import NIOCore
import Support
import VFS

/// What the MDS needs in order to give files to peers, and to take them away again.
///
/// An object is *public* if every user of its export may read it and search all directories from
/// the export's root to one of its names. A directory that not every user may search *guards* the
/// objects below it. All methods may block, unless they say otherwise.
package struct SharedFiles: Sendable {
  /// A range of one version of a file.
  package typealias Part = (object: ExportedObject, version: ContentVersion, range: Range<UInt64>)

  let tree: ExportTree
  private var backends: BackendTable { tree.backends }

  /// Returns nil for a directory of the pseudo file system, which peers never serve.
  private func sharing(of object: ExportedObject) -> (any FileSharing)? {
    backends.storage(of: object)?.sharing
  }

  /// How long an object's version lasts at most, where programs may be able to set its ctime.
  package func versionLifetime(of object: ExportedObject) -> Duration? {
    sharing(of: object)?.versionLifetime(of: object)
  }

  // MARK: Saving round trips

  /// Runs `body` for a peer's request about a file or directory that it already knows. A filer's
  /// state may then be as old as `revalidate_seconds`, as it may at the peer.
  package func servingPeer<Value, Failure>(_ body: () throws(Failure) -> Value) throws(Failure)
    -> Value
  {
    try Freshness.$current.withValue(.forPeers) { Result(catching: body) }.get()
  }

  /// If an export's filer is far, lists these directories of it concurrently, each from its cookie.
  /// `body` can then inspect them without another round trip, as they were when this call began.
  package func preloading<Value, Failure>(
    _ listings: [(directory: NfsFh4, cookie: UInt64)], _ body: () throws(Failure) -> Value
  ) throws(Failure) -> Value {
    guard let first = listings.first?.directory, case let id = tree.exportID(of: first), isFar(id)
    else { return try body() }
    let start =
      if case .since(let start) = Freshness.current { start } else { MonotonicClock.now() }
    return try Freshness.$current.withValue(.since(start)) {
      for backend in backends.caches { backend.preload(listings, inExport: id) }
      return Result(catching: body)
    }.get()
  }

  /// Fetches the expired attributes of files of one export in one batch.
  package func refresh(_ files: [NfsFh4]) {
    for backend in backends.caches { backend.refresh(files) }
  }

  /// Invalidates what was cached before `time` of a path's object, its ancestors and its
  /// descendants. Peers, and all calls during an outage, could otherwise still be answered from it.
  package func invalidate(_ path: String, seenBefore time: Instant) {
    for backend in backends.caches { backend.invalidate(path, seenBefore: time) }
  }

  /// Whether an export is of a filer to which a round trip costs more than a few further requests.
  /// Never blocks.
  package func isFar(_ export: UInt32) -> Bool {
    backends.caches.contains { $0.isFar(export) }
  }

  /// Returns for how long an unused directory object of an export is worth keeping. Never blocks.
  package func retentionTime(inExport id: UInt32) -> Duration {
    backends.caches.lazy.map { $0.retentionTime(inExport: id) }.max() ?? .zero
  }

  // MARK: Who may read

  /// - Throws: NFS4ERR_ACCESS for a directory of the pseudo file system, or an I/O error.
  package func status(of object: ExportedObject) throws(Nfsstat4) -> ObjectStatus {
    guard let sharing = sharing(of: object) else { throw .NFS4ERR_ACCESS }
    return try sharing.status(of: object)
  }

  /// Whether a file has only a hidden name that `status` counts as a link. Never blocks.
  package func isRemoved(_ object: ExportedObject) -> Bool {
    sharing(of: object)?.isRemoved(object) ?? false
  }

  /// Returns a path below the export by which every user can read an object; nil if none is known.
  /// - Parameter hint: returns a path that the object had earlier.
  /// - Throws: I/O errors.
  package func publicPath(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [UInt8]?
  {
    try sharing(of: object)?.publicPath(of: object, hint: hint)
  }

  /// Returns the known paths of an object. A file with hard links can have a class for each.
  /// - Throws: I/O errors, and NFS4ERR_STALE if it was deleted.
  package func names(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [ClassifiedPath]
  {
    try sharing(of: object)?.names(of: object, hint: hint) ?? []
  }

  /// Returns the distinct digests of the guards of an object's path, sorted; nil if they cannot be
  /// read.
  /// - Throws: I/O errors.
  package func guards(above path: [UInt8], of object: ExportedObject) throws(Nfsstat4) -> [UInt64]?
  {
    try sharing(of: object)?.guards(above: path, of: object)
  }

  /// Returns a caller's ACCESS bits for an object, with its permission class.
  /// - Parameters:
  ///   - pack: at a filer, the files that share the object's class in a directory object. The
  ///     result then holds for them all.
  ///   - directory: the one that lists the object, or the object itself if it is one.
  /// - Returns: also whether the caller may read the object and search all directories above it.
  /// - Throws: the errors of ACCESS; NFS4ERR_DELAY if the permissions have changed meanwhile.
  package func rights(
    to object: ExportedObject, with pack: [NfsFh4] = [], in directory: ExportedObject,
    for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool) {
    if directory.storage == .pseudo, !object.storage.isExternal { throw .NFS4ERR_NOTDIR }
    guard object.storage == directory.storage, let sharing = sharing(of: object) else {
      throw .NFS4ERR_ACCESS
    }
    return try sharing.rights(to: object, with: pack, in: directory, for: caller)
  }

  /// Whether nested exports lie in a directory or include it, so that it depends on the caller.
  package func containsExports(_ directory: ExportedObject) -> Bool {
    guard !directory.storage.isExternal else { return false }
    return directory.belongsToNestedExport
      || tree.namespace.node(of: directory)?.children.isEmpty == false
  }

  // MARK: Checks of distributed files

  /// Returns an export's rules.
  /// - Throws: NFS4ERR_DELAY if it waits; NFS4ERR_STALE if it is unknown or missing.
  package func definition(ofExport id: UInt32) throws(Nfsstat4) -> ExportDefinition {
    guard let entry = tree.table.entry(id: id) else { throw .NFS4ERR_STALE }
    return try entry.served().definition
  }

  /// Whether a nested export now decides on an object that had a path.
  package func belongsToNestedExport(_ handle: NfsFh4, at path: [UInt8], inExport id: UInt32)
    -> Bool
  {
    backends.mounts?.belongsToNestedExport(handle, at: path, inExport: id) ?? false
  }

  /// Returns who may read the object at a path, if that is cheaper than resolving its handle and
  /// the object is still the one with this `ObjectStatus.inode` and `changed`.
  /// - Throws: I/O errors.
  package func inspect(_ path: [UInt8], inExport id: UInt32, inode: UInt64, changed: Int64)
    throws(Nfsstat4) -> (isPublic: Bool, guards: [UInt64]?)?
  {
    try backends.mounts?.inspect(path, inExport: id, inode: inode, changed: changed)
  }

  /// Whether the file system of a filehandle is available. If not, it may return with its files.
  package func isMounted(_ handle: NfsFh4, inExport id: UInt32) -> Bool {
    backends.mounts?.isMounted(handle, inExport: id) ?? true
  }

  /// Calls `body` for every regular file in an export, under each name that the rules exclude.
  /// - Returns: false if it had to skip something that cannot be read, which may hold such a name.
  package func forEachExcludedFile(inExport id: UInt32, _ body: (FileID) -> Void) -> Bool {
    backends.storage(ofExport: id)?.sharing.forEachExcludedFile(inExport: id, body) ?? false
  }

  // MARK: Contents

  /// Reads parts of files in one export, and then confirms that they still have their versions. Any
  /// later change of their contents gives them new ones.
  /// - Parameters:
  ///   - parts: the ranges of one file must follow each other.
  ///   - isPublic: whether a directory object lists the files as public, which a filer must
  ///     confirm.
  ///   - buffer: returns an empty buffer with at least a capacity.
  /// - Returns: the bytes of each part up to the first that fails. NFS4ERR_STALE means that the
  ///   file has changed, NFS4ERR_DELAY that it has a writer, and NFS4ERR_ACCESS that it cannot be
  ///   shared.
  package func read(_ parts: [Part], isPublic: Bool = false, buffer: (Int) -> ByteBuffer) -> (
    contents: [ByteBuffer], failure: Nfsstat4?
  ) {
    guard let first = parts.first else { return ([], nil) }
    guard let sharing = sharing(of: first.object) else { return ([], .NFS4ERR_ISDIR) }
    return sharing.read(parts, isPublic: isPublic, buffer: buffer)
  }

  /// Returns for how long the versions of some files may still end although nothing changes.
  package func timeUntilLasting(of objects: [ExportedObject]) -> Duration {
    backends.caches.map { $0.timeUntilLasting(of: objects) }.max() ?? .zero
  }

  /// Returns the error that `read` is expected to report, without any side effect.
  package func obstacle(toReading object: ExportedObject) -> Nfsstat4? {
    sharing(of: object)?.obstacle(toReading: object)
  }

  /// Gives a regular file a new change attribute, because its contents may have changed.
  /// - Returns: whether that is stored. If not, it is reported and tried again.
  /// - Throws: I/O errors.
  @discardableResult
  package func endVersion(of object: ExportedObject) throws(Nfsstat4) -> Bool {
    guard let sharing = sharing(of: object) else { throw .NFS4ERR_ISDIR }
    return try sharing.endVersion(of: object)
  }
}

extension ExportTree {
  package var shared: SharedFiles { SharedFiles(tree: self) }

  /// Returns an object's path below its export; nil if it is not known. Never blocks.
  package func relativePath(of object: ExportedObject) -> [UInt8]? {
    backends.storage(of: object)?.relativePath(of: object)
  }
}

extension InodeWatch {
  /// Watches a directory; returns nil if its file system reports no changes.
  /// - Throws: why there is no watch.
  package func add(_ directory: ExportedObject, token: UInt64) throws(Refusal) -> Watch? {
    guard let descriptor = directory.base.watchableDescriptor else { return nil }
    return try add(descriptor, token: token)
  }
}

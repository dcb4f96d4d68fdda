import Exports
import Linux
import NFSv4
import NIOCore
import Support
import VFS

/// What the MDS needs in order to give files to peers. `SharedFiles` describes the methods.
package struct PeerReader: FileSharing, MountTracking {
  private let tree: PosixTree

  package init(_ tree: PosixTree) { self.tree = tree }

  package func inspector(of directory: ExportedObject) throws(Nfsstat4) -> any BackendInspector {
    try PosixInspector(tree.own(directory), in: tree)
  }

  package func versionLifetime(of object: ExportedObject) -> Duration? {
    let file = tree.own(object).backing
    guard let remote = file.mount.remote,
      let status = try? tree.host.lastSeenStatus(of: file.descriptor), remote.expires(status)
    else { return nil }
    return file.export.definition.revalidateTime
  }

  package func status(of object: ExportedObject) throws(Nfsstat4) -> ObjectStatus {
    ObjectStatus(try tree.host.status(of: tree.own(object).backing.descriptor))
  }

  /// Whether a file has only the hidden name that keeps it while it is open.
  package func isRemoved(_ object: ExportedObject) -> Bool {
    let file = tree.own(object).backing
    return file.export.relativePath(of: file.descriptor, tree.host.procFD).map(RemovedFiles.keeps)
      == true
  }

  package func publicPath(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [UInt8]?
  {
    try tree.visibility.publicPath(of: tree.own(object), hint: hint)
  }

  package func names(of object: ExportedObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [ClassifiedPath]
  {
    try tree.visibility.names(of: tree.own(object), hint: hint)
  }

  package func guards(above path: [UInt8], of object: ExportedObject) throws(Nfsstat4) -> [UInt64]?
  {
    try tree.visibility.guards(above: path, in: tree.own(object).backing.export)
  }

  package func rights(
    to object: ExportedObject, with pack: [NfsFh4], in directory: ExportedObject, for caller: Caller
  ) throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool) {
    guard let object = object.disk, let directory = directory.disk else { throw .NFS4ERR_ACCESS }
    return try tree.rights(to: object, in: directory, for: caller)
  }

  package func forEachExcludedFile(inExport id: UInt32, _ body: (FileID) -> Void) -> Bool {
    guard let export = tree.registry.export(id: id) else { return false }
    return tree.scanner.forEachExcludedFile(of: export, body)
  }

  // MARK: Mounts

  package func takeExportsWithChangedMounts() -> Set<UInt32> {
    tree.monitor.takeExportsWithChangedMounts()
  }

  package func belongsToNestedExport(_ handle: NfsFh4, at path: [UInt8], inExport id: UInt32)
    -> Bool
  {
    guard let export = tree.registry.export(id: id), export.hasNestedExport(at: path) else {
      return false
    }
    return (try? tree.resolve(handle, in: .served(export), for: nil))?.belongsToNestedExport == true
  }

  package func inspect(_ path: [UInt8], inExport id: UInt32, inode: UInt64, changed: Int64)
    throws(Nfsstat4) -> (isPublic: Bool, guards: [UInt64]?)?
  {
    guard let export = tree.registry.export(id: id),
      let named = try tree.visibility.open(path, in: export),
      case let status = try tree.host.status(of: named), status.ino == inode,
      status.changed == changed
    else { return nil }
    return (
      try tree.visibility.isPublic(named, status, at: path, in: export),
      try tree.visibility.guards(above: path, in: export)
    )
  }

  /// Whether the file system of a filehandle is mounted now.
  package func isMounted(_ handle: NfsFh4, inExport id: UInt32) -> Bool {
    guard let export = tree.registry.export(id: id) else { return true }
    return (try? tree.mountTracker.mount(id: tree.registry.decode(handle).mountID, export)) != nil
  }

  // MARK: Contents

  package func obstacle(toReading object: ExportedObject) -> Nfsstat4? {
    guard !object.isRemote, let file = try? tree.openUnchecked(tree.own(object)) else { return nil }
    return tree.silentChanges.obstacle(toProtecting: file)
  }

  package func endVersion(of object: ExportedObject) throws(Nfsstat4) -> Bool {
    try tree.silentChanges.endVersion(of: tree.own(object))
  }

  package func read(_ parts: [SharedFiles.Part], isPublic: Bool, buffer: (Int) -> ByteBuffer) -> (
    contents: [ByteBuffer], failure: Nfsstat4?
  ) {
    var contents: [ByteBuffer] = []
    do throws(Nfsstat4) {
      while contents.count < parts.count, case let next = parts[contents.count],
        let object = next.object.disk
      {
        let ranges = parts[contents.count...].prefix { $0.object.disk === object }.map(\.range)
        contents += try read(ranges, of: object, version: next.version, buffer: buffer)
      }
    } catch {
      return (contents, error)
    }
    return (contents, nil)
  }

  /// Reads consecutive ranges of a file, and then confirms its version.
  /// - Parameter buffer: returns an empty buffer with at least a capacity.
  /// - Returns: fewer ranges if a later one fails.
  /// - Throws: NFS4ERR_STALE if the file has changed, and the errors of `SilentChanges.protect`.
  private func read(
    _ ranges: [Range<UInt64>], of object: PosixObject, version: ContentVersion,
    buffer: (Int) -> ByteBuffer
  ) throws(Nfsstat4) -> [ByteBuffer] {
    let file = try tree.openUnchecked(object)
    try tree.silentChanges.protect(file)
    if let start = ranges.first?.lowerBound, ranges.count > 1 || object.isRemote {
      // Start all reads together, or each would pay the disk's latency. This also keeps the kernel
      // from reading further ahead on a network file system.
      tree.willRead(file, at: start, byteCount: ranges.reduce(0) { $0 + $1.count })
    }
    var contents: [ByteBuffer] = []
    for range in ranges {
      var bytes = buffer(range.count)
      do throws(Nfsstat4) {
        try read(range, of: file, into: &bytes)
      } catch {
        if contents.isEmpty { throw error }
        break
      }
      contents.append(bytes)
    }
    // A READ's own attributes would not do: a server may send pages after it has taken them.
    try tree.revalidate(object, maxAge: .zero)
    // A remote file counts as being written while a client relies on a lock that it has lost.
    guard try tree.version(of: file) == version, !object.isRemote || !tree.isBeingWritten(file)
    else {
      throw .NFS4ERR_STALE
    }
    return contents
  }

  private func read(_ range: Range<UInt64>, of file: PosixFile, into bytes: inout ByteBuffer)
    throws(Nfsstat4)
  {
    var failure: Nfsstat4?
    bytes.writeWithUnsafeMutableBytes(minimumWritableBytes: range.count) { destination in
      var filled = 0
      do throws(Nfsstat4) {
        while filled < range.count {
          let rest = UnsafeMutableRawBufferPointer(rebasing: destination[filled..<range.count])
          let read = try tree.read(file, at: range.lowerBound + UInt64(filled), into: rest)
          guard read > 0 else { break }
          filled += read
        }
      } catch {
        failure = error
      }
      return filled
    }
    if let failure { throw failure }
    // A short read means that the file is being modified.
    guard bytes.readableBytes == range.count else { throw .NFS4ERR_STALE }
  }
}

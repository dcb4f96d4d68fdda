import Exports
import Linux
import NFSv4
import NIOCore
import VFS

/// What the MDS needs in order to give files to peers. `SharedFiles` describes the methods.
package struct PeerReader: Sendable {
  private let tree: PosixTree

  package init(_ tree: PosixTree) { self.tree = tree }

  /// - Throws: NFS4ERR_ACCESS for a directory of the pseudo file system, or an I/O error.
  package func status(of object: PosixObject) throws(Nfsstat4) -> ObjectStatus {
    guard case .file(let file) = object.backing else { throw .NFS4ERR_ACCESS }
    return ObjectStatus(try tree.host.status(of: file.descriptor))
  }

  /// Whether a file has only the hidden name that keeps it while it is open.
  package func isRemoved(_ object: PosixObject) -> Bool {
    guard case .file(let file) = object.backing else { return false }
    return file.export.relativePath(of: file.descriptor, tree.host.procFD).map(RemovedFiles.keeps)
      == true
  }

  /// - Throws: I/O errors.
  package func guards(above path: [UInt8], of object: PosixObject) throws(Nfsstat4) -> [UInt64]? {
    guard case .file(let file) = object.backing else { return nil }
    return try tree.visibility.guards(above: path, in: file.export)
  }

  /// - Throws: I/O errors.
  package func inspect(_ path: [UInt8], in export: Export, inode: UInt64, changed: Int64)
    throws(Nfsstat4) -> (isPublic: Bool, guards: [UInt64]?)?
  {
    guard let named = try tree.visibility.open(path, in: export),
      case let status = try tree.host.status(of: named), status.ino == inode,
      status.changed == changed
    else { return nil }
    return (
      try tree.visibility.isPublic(named, status, at: path, in: export),
      try tree.visibility.guards(above: path, in: export)
    )
  }

  /// Whether the file system of a filehandle is mounted now.
  package func isMounted(_ handle: NfsFh4, in export: Export) -> Bool {
    (try? tree.mountTracker.mount(id: tree.registry.decode(handle).mountID, export)) != nil
  }

  /// Reads consecutive ranges of a file, and then confirms its version.
  /// - Parameter buffer: returns an empty buffer with at least a capacity.
  /// - Returns: fewer ranges if a later one fails.
  /// - Throws: NFS4ERR_STALE if the file has changed, and the errors of `SilentChanges.protect`.
  package func read(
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

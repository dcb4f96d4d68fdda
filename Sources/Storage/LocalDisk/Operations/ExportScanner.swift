import Exports
import Glibc
import Linux
import NFSv4
import Support

/// Visits every regular file of an export, to find those that the `serve` rules exclude.
public struct ExportScanner: Sendable {
  let host: HostFiles
  let cache: DescriptorCache
  let codec: FilehandleCodec
  let mountTracker: MountTracker

  /// The maximum depth of a walk. Each level holds two descriptors.
  private static let depthLimit = 500

  /// Calls `body` for every regular file in an export, under each name that the rules exclude.
  /// Blocks on the disk.
  /// - Returns: false if it had to skip something that cannot be read, which may hold such a name.
  public func forEachExcludedFile(of export: Export, _ body: (FileID) -> Void) -> Bool {
    (try? walk(export.root, "", depth: 0, export.rootMount, export, body)) != nil
  }

  /// - Throws: the last error, after visiting all that can be read.
  private func walk(
    _ directory: Descriptor, _ path: String, depth: Int, _ mount: FileSystemMount,
    _ export: Export, _ body: (FileID) -> Void
  ) throws(Nfsstat4) {
    guard depth < Self.depthLimit else { throw .NFS4ERR_NAMETOOLONG }
    let opened = try host.reopen(directory, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC, as: nil)
    var buffer = DirectoryBuffer()
    var failure: Nfsstat4?
    while try cache.withDescriptors({ () throws(Errno) in try buffer.refill(opened) }) {
      while let name = buffer.next({
        (isConsumed: true, result: $0.isHidden ? [] : $0.nameBytes)
      }) {
        guard !name.isEmpty else { continue }
        do throws(Nfsstat4) {
          try visit(name, in: opened, path, depth: depth, mount, export, body)
        } catch {
          // An entry that has just been removed hides nothing.
          if error != .NFS4ERR_NOENT, error != .NFS4ERR_STALE { failure = error }
        }
      }
    }
    if let failure { throw failure }
  }

  private func visit(
    _ name: [UInt8], in directory: Descriptor, _ path: String, depth: Int,
    _ above: FileSystemMount, _ export: Export, _ body: (FileID) -> Void
  ) throws(Nfsstat4) {
    let entry = try cache.withDescriptors { () throws(Errno) in
      try Linux.open(name, in: directory, flags: Linux.pathFlags)
    }
    let status = try host.status(of: entry)
    guard status.isDirectory || status.type == .NF4REG else { return }
    var mount = above
    if status.mnt_id != above.kernelID {
      do throws(Nfsstat4) {
        mount = try mountTracker.transientMount(of: status, export)
      } catch {
        // Such a mount, for example of a kernel pseudo file system, is never served.
        if error == .NFS4ERR_ACCESS { return }
        throw error
      }
    }
    // `ObjectResolver` refuses other subvolumes when there are no kernel filehandles.
    if mount.handleMount == nil, mount.isOtherSubvolume(status) { return }
    let below = path + String(decoding: name, as: UTF8.self)
    if status.isDirectory {
      return try walk(entry, below + "/", depth: depth + 1, mount, export, body)
    }
    guard !export.definition.mayServe(below, status.size) else { return }
    let handle: Filehandle
    do throws(Errno) {
      handle = try codec.filehandle(of: entry, name: nil, status, export, mount)
    } catch {
      throw Nfsstat4(error)
    }
    body(FileID(hashing: codec.encode(handle).bytes))
  }
}

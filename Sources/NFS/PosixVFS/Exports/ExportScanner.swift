import Glibc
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
  /// Blocks on the disk, and skips what cannot be read.
  public func forEachExcludedFile(of export: Export, _ body: (FileID) -> Void) {
    try? walk(export.root, "", depth: 0, export.rootMount, export, body)
  }

  private func walk(
    _ directory: Descriptor, _ path: String, depth: Int, _ mount: FileSystemMount,
    _ export: Export, _ body: (FileID) -> Void
  ) throws(Nfsstat4) {
    guard depth < Self.depthLimit else { return }
    let opened = try host.reopen(directory, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC, as: nil)
    var buffer = DirectoryBuffer()
    while try cache.withDescriptors({ () throws(Errno) in try buffer.refill(opened) }) {
      while let name = buffer.next({
        (isConsumed: true, result: $0.isHidden ? [] : $0.nameBytes)
      }) {
        guard !name.isEmpty else { continue }
        try? visit(name, in: opened, path, depth: depth, mount, export, body)
      }
    }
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
    // This fails for kernel pseudo file systems, which are never served.
    if status.mnt_id != above.kernelID {
      mount = try mountTracker.transientMount(of: status, export)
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

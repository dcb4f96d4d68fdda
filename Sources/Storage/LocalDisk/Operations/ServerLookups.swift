import Linux
import NFSv4

/// Resolves names with the server's own permissions.
package struct ServerLookups: Sendable {
  let host: HostFiles
  let mountTracker: MountTracker
  let registry: ExportRegistry
  let resolver: ObjectResolver

  /// Returns an object's path below its export; nil if it was removed or the kernel does not know
  /// its path. Never blocks.
  package func relativePath(of object: PosixObject) -> [UInt8]? {
    guard case .file(let file) = object.backing,
      let below = file.export.relativePath(of: file.descriptor, host.procFD)
    else { return nil }
    return RemovedFiles.keeps(below) ? nil : below
  }

  /// Returns the text of a symbolic link.
  /// - Throws: NFS4ERR_IO if it cannot be read.
  package func text(of link: PosixObject) throws(Nfsstat4) -> [UInt8] {
    guard case .file(let file) = link.backing, let text = try? Linux.linkText(of: file.descriptor)
    else { throw .NFS4ERR_IO }
    return text
  }

  /// - Throws: the errors of LOOKUP.
  package func child(
    _ name: [UInt8], of directory: PosixObject
  ) throws(Nfsstat4) -> PosixObject {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    try NFS4.checkName(name)
    if let node = registry.node(of: directory)?.child(name),
      registry.covers(node, in: directory, for: nil)
    {
      return try resolver.objectAt(node)
    }
    guard case .file(let file) = directory.backing else { throw .NFS4ERR_NOENT }
    let descriptor = try host.open(name, file, as: nil)
    let status = try host.status(of: descriptor)
    if let empty = resolver.placeholder(for: name, status, in: file) { return empty }
    let mount = try mountTracker.mount(of: status, file.export, near: file.mount)
    return try resolver.object(
      descriptor, status, file.export, mount,
      seenAs: PathIndex.Location(parent: file.identity, name: name))
  }

  /// - Throws: I/O errors.
  package func childNames(of directory: PosixObject) throws(Nfsstat4) -> [[UInt8]] {
    var found: Set<[UInt8]> = []
    if let node = registry.node(of: directory) {
      found.formUnion(node.children.map(\.directory.name))
    }
    if case .file(let file) = directory.backing {
      do throws(Errno) {
        try host.asReader(of: file.descriptor) { () throws(Errno) in
          try Linux.scan(file.descriptor, descriptors: host.procFD) { record in
            if !record.isHidden { found.insert(record.nameBytes) }
            return true
          }
        }
      } catch {
        throw Nfsstat4(error)
      }
    }
    return Array(found)
  }
}

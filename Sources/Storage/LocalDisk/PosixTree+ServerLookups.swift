import Exports
import Linux
import NFSv4

/// Resolves names with the server's own permissions.
extension PosixTree {
  /// Returns an object's path below its export; nil if it was removed or the kernel does not know
  /// its path. Never blocks.
  package func relativePath(of object: ExportedObject) -> [UInt8]? {
    let file = own(object).backing
    guard let below = file.export.relativePath(of: file.descriptor, host.procFD)
    else { return nil }
    return RemovedFiles.keeps(below) ? nil : below
  }

  /// Returns the text of a symbolic link.
  /// - Throws: NFS4ERR_IO if it cannot be read.
  package func text(of link: ExportedObject) throws(Nfsstat4) -> [UInt8] {
    guard let text = try? Linux.linkText(of: own(link).backing.descriptor)
    else { throw .NFS4ERR_IO }
    return text
  }

  /// - Throws: the errors of LOOKUP.
  package func child(
    _ name: [UInt8], of directory: ExportedObject
  ) throws(Nfsstat4) -> LookupResult {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    try NFS4.checkName(name)
    if let node = registry.node(of: own(directory))?.child(name),
      registry.covers(node, in: own(directory), for: nil)
    {
      return try resolver.pseudo.occupant(of: node, for: nil)
    }
    let file = own(directory).backing
    let descriptor = try host.open(name, file, as: nil)
    let status = try host.status(of: descriptor)
    if let empty = resolver.placeholder(for: name, status, in: file) {
      return .object(ExportedObject(empty))
    }
    let mount = try mountTracker.mount(of: status, file.export, near: file.mount)
    let found = try resolver.object(
      descriptor, status, file.export, mount,
      seenAs: PathIndex.Location(parent: file.identity, name: name))
    return .object(ExportedObject(found))
  }

  /// - Throws: I/O errors.
  package func childNames(of directory: ExportedObject) throws(Nfsstat4) -> [[UInt8]] {
    var found: Set<[UInt8]> = []
    if let node = registry.node(of: own(directory)) {
      found.formUnion(node.children.map(\.directory.name))
    }
    let file = own(directory).backing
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
    return Array(found)
  }
}

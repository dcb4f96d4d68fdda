import NFSv4

/// Resolves client-visible paths for admin requests, using the server's own permissions.
public struct PathResolver: Sendable {
  let host: HostFiles
  let mountTracker: MountTracker
  let registry: ExportRegistry
  let resolver: ObjectResolver

  /// Returns the object at an absolute path, without following symbolic links.
  /// - Throws: the errors of LOOKUP.
  public func object(atPath path: String) throws(Nfsstat4) -> PosixObject {
    var object = try resolver.root()
    for name in path.utf8.split(separator: UInt8(ascii: "/")) {
      object = try child(Array(name), of: object)
    }
    return object
  }

  /// Returns the path of a filehandle; nil if the file was removed or the kernel does not know its
  /// path.
  public func path(of handle: NfsFh4) -> String? {
    guard let object = try? object(handle) else { return nil }
    guard case .file(let file) = object.backing, let node = registry.table.node(of: file.export),
      let below = file.export.relativePath(of: file.descriptor, host.procFD),
      !RemovedFiles.keeps(below)
    else { return nil }
    let top = node.directory.path == "/" ? "" : node.directory.path
    return top + "/" + String(decoding: below, as: UTF8.self)
  }

  /// Calls `body` for every regular file and directory at or below an object, in name order, until
  /// it returns false. Symbolic links and concurrently removed entries are skipped.
  /// - Parameter path: the path of `object`.
  /// - Returns: whether all files were visited.
  /// - Throws: the error of `body`, or of reading a directory.
  public func walk(
    _ object: PosixObject, path: String, depth: Int = 0,
    _ body: (PosixObject, String) throws(Nfsstat4) -> Bool
  ) throws(Nfsstat4) -> Bool {
    if object.type == .NF4REG { return try body(object, path) }
    guard object.type == .NF4DIR, depth < 256 else { return true }
    guard try body(object, path) else { return false }
    for name in try childNames(of: object) {
      guard let child = try? child(name, of: object) else { continue }
      let below = (path == "/" ? "" : path) + "/" + String(decoding: name, as: UTF8.self)
      guard try walk(child, path: below, depth: depth + 1, body) else { return false }
    }
    return true
  }

  private func object(_ handle: NfsFh4) throws(Nfsstat4) -> PosixObject {
    let filehandle = try registry.decode(handle)
    guard let export = registry.export(id: filehandle.exportID) else { throw .NFS4ERR_STALE }
    return try resolver.resolve(filehandle, handle, export)
  }

  private func child(
    _ name: [UInt8], of directory: PosixObject
  ) throws(Nfsstat4) -> PosixObject {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    try NFS4.checkName(name)
    if let node = registry.node(of: directory)?.child(name) {
      guard let export = node.export else { return resolver.pseudoObject(node) }
      return try resolver.rootObject(of: export)
    }
    guard case .file(let file) = directory.backing else { throw .NFS4ERR_NOENT }
    let descriptor = try host.open(name, file, as: nil)
    let status = try host.status(of: descriptor)
    let mount = try mountTracker.mount(of: status, file.export, near: file.mount)
    return try resolver.object(
      descriptor, status, file.export, mount,
      seenAs: PathIndex.Location(parent: file.identity, name: name))
  }

  private func childNames(of directory: PosixObject) throws(Nfsstat4) -> [[UInt8]] {
    var found: Set<[UInt8]> = []
    if let node = registry.node(of: directory) {
      found.formUnion(node.children.map(\.directory.name))
    }
    if case .file(let file) = directory.backing {
      do throws(Errno) {
        try Linux.scan(file.descriptor, descriptors: host.procFD) { record in
          if !record.isHidden { found.insert(record.nameBytes) }
          return true
        }
      } catch {
        throw Nfsstat4(error)
      }
    }
    return found.sorted { $0.lexicographicallyPrecedes($1) }
  }
}

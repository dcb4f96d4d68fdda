import Linux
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
    (try? object(handle)).flatMap(path(of:))
  }

  /// Returns the path of an object, as for its filehandle. Never blocks.
  public func path(of object: PosixObject) -> String? {
    guard case .file(let file) = object.backing, let node = registry.table.node(of: file.export),
      let below = file.export.relativePath(of: file.descriptor, host.procFD),
      !RemovedFiles.keeps(below)
    else { return nil }
    let top = node.directory.path == "/" ? "" : node.directory.path
    return top + "/" + String(decoding: below, as: UTF8.self)
  }

  /// Returns the object to which an absolute path leads, and a path to it without symbolic links.
  ///
  /// A link must stay within its export. An absolute one is followed if it starts with the export's
  /// path on this machine, as it does where clients mount the export at the same path.
  /// - Parameter lookup: finds a name in a directory with other permissions than the server's.
  /// - Throws: the errors of LOOKUP; NFS4ERR_XDEV if a link leaves its export, and NFS4ERR_SYMLINK
  ///   after 40 links, as in Linux.
  public func follow(
    _ path: String, lookup: (([UInt8], PosixObject) throws(Nfsstat4) -> PosixObject)? = nil
  ) throws(Nfsstat4) -> (object: PosixObject, path: String) {
    func names(_ path: [UInt8]) -> [[UInt8]] {
      path.split(separator: UInt8(ascii: "/")).map(Array.init).filter { $0 != [UInt8(ascii: ".")] }
    }
    var trail: [(name: [UInt8], object: PosixObject)] = [([], try resolver.root())]
    var rest = names(Array(path.utf8))[...]
    var linkCount = 0
    var export = Export?.none
    while let name = rest.popFirst() {
      guard name != Array("..".utf8) else {
        if linkCount > 0,
          trail.count - 1 == names(Array((export?.definition.pseudo ?? "").utf8)).count
        {
          throw .NFS4ERR_XDEV
        }
        if trail.count > 1 { trail.removeLast() }
        continue
      }
      let next = try (lookup ?? child)(name, trail[trail.count - 1].object)
      guard next.type == .NF4LNK, case .file(let file) = next.backing else {
        trail.append((name, next))
        continue
      }
      linkCount = linkCount + 1
      export = file.export
      guard linkCount <= 40 else { throw .NFS4ERR_SYMLINK }
      guard let text = try? Linux.linkText(of: file.descriptor) else { throw .NFS4ERR_IO }
      var target = names(text)
      if text.first == UInt8(ascii: "/") {
        let top = names(Array(file.export.definition.path.utf8))
        guard target.starts(with: top) else { throw .NFS4ERR_XDEV }
        target = names(Array(file.export.definition.pseudo.utf8)) + target.dropFirst(top.count)
        trail.removeLast(trail.count - 1)
      }
      rest = (target + rest)[...]
    }
    let real = trail.dropFirst().map { String(decoding: $0.name, as: UTF8.self) }
    return (trail[trail.count - 1].object, "/" + real.joined(separator: "/"))
  }

  /// Visits every regular file and directory at or below an object, in name order, and follows
  /// symbolic links. Each directory is visited once.
  /// - Parameters:
  ///   - path: the path of `object`, without links.
  ///   - within: directories, without links. An object outside them yields NFS4ERR_PERM.
  ///   - seen: the directories that have been visited.
  ///   - body: gets each object with such a path, or else the error with the path of the name that
  ///     could not be followed or listed. It returns false to stop.
  /// - Returns: false if `body` did.
  public func walk(
    _ object: PosixObject, path: String, within: [String]? = nil, depth: Int = 0,
    seen: inout Set<NfsFh4>,
    _ body: (Result<PosixObject, Nfsstat4>, String) -> Bool
  ) -> Bool {
    guard
      within?.contains(where: { $0 == "/" || (path + "/").utf8.starts(with: ($0 + "/").utf8) })
        ?? true
    else {
      return body(.failure(.NFS4ERR_PERM), path)
    }
    if object.type == .NF4REG { return body(.success(object), path) }
    guard object.type == .NF4DIR, seen.insert(object.handle).inserted else { return true }
    guard depth < 256 else { return body(.failure(.NFS4ERR_NAMETOOLONG), path) }
    let names: [[UInt8]]
    do throws(Nfsstat4) {
      names = try childNames(of: object)
    } catch {
      return body(.failure(error), path)
    }
    guard body(.success(object), path) else { return false }
    for name in names {
      let below = (path == "/" ? "" : path) + "/" + String(decoding: name, as: UTF8.self)
      do throws(Nfsstat4) {
        let child = try child(name, of: object)
        let (next, real) = child.type == .NF4LNK ? try follow(below) : (child, below)
        guard walk(next, path: real, within: within, depth: depth + 1, seen: &seen, body) else {
          return false
        }
      } catch {
        guard body(.failure(error), below) else { return false }
      }
    }
    return true
  }

  private func object(_ handle: NfsFh4) throws(Nfsstat4) -> PosixObject {
    let filehandle = try registry.decode(handle)
    let export = try registry.servedExport(id: filehandle.exportID)
    return try resolver.resolve(filehandle, handle, export)
  }

  private func child(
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

  private func childNames(of directory: PosixObject) throws(Nfsstat4) -> [[UInt8]] {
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
    return found.sorted { $0.lexicographicallyPrecedes($1) }
  }
}

import NFSv4

/// Resolves client-visible paths for admin requests, using the server's own permissions.
public struct PathResolver: Sendable {
  let tree: ExportTree
  /// The names in the directories that a `TreeSurvey` has listed.
  var listings: [NfsFh4: [[UInt8]]] = [:]

  /// Returns the path of a filehandle; nil if the file was removed or its path is not known.
  public func path(of handle: NfsFh4) -> String? {
    (try? tree.objectUnchecked(handle)).flatMap(path(of:))
  }

  /// Returns the path of an object, as for its filehandle. Never blocks.
  public func path(of object: ExportedObject) -> String? {
    guard let pseudo = object.definition?.pseudo, let below = tree.relativePath(of: object) else {
      return nil
    }
    return (pseudo == "/" ? "" : pseudo) + "/" + String(decoding: below, as: UTF8.self)
  }

  /// Returns the object at an absolute path, without following symbolic links.
  /// - Throws: the errors of LOOKUP.
  public func object(atPath path: String) throws(Nfsstat4) -> ExportedObject {
    var object = try tree.root()
    for name in path.utf8.split(separator: UInt8(ascii: "/")) {
      object = try child(Array(name), of: object)
    }
    return object
  }

  /// Returns the object to which an absolute path leads, and a path to it without symbolic links.
  ///
  /// A link must stay within its export. An absolute one is followed if it starts with the export's
  /// path on its server, as it does where clients mount the export at the same path.
  /// - Parameter lookup: finds a name in a directory with other permissions than the server's.
  /// - Throws: the errors of LOOKUP; NFS4ERR_XDEV if a link leaves its export, and NFS4ERR_SYMLINK
  ///   after 40 links, as in Linux.
  public func follow(
    _ path: String, lookup: (([UInt8], ExportedObject) throws(Nfsstat4) -> ExportedObject)? = nil
  ) throws(Nfsstat4) -> (object: ExportedObject, path: String) {
    func names(_ path: [UInt8]) -> [[UInt8]] {
      path.split(separator: UInt8(ascii: "/")).map(Array.init).filter { $0 != [UInt8(ascii: ".")] }
    }
    var trail: [(name: [UInt8], object: ExportedObject)] = [([], try tree.root())]
    var rest = names(Array(path.utf8))[...]
    var linkCount = 0
    var export = ExportDefinition?.none
    while let name = rest.popFirst() {
      guard name != Array("..".utf8) else {
        if linkCount > 0,
          trail.count - 1 == names(Array((export?.pseudo ?? "").utf8)).count
        {
          throw .NFS4ERR_XDEV
        }
        if trail.count > 1 { trail.removeLast() }
        continue
      }
      let next = try (lookup ?? child)(name, trail[trail.count - 1].object)
      guard next.type == .NF4LNK, let definition = next.definition else {
        trail.append((name, next))
        continue
      }
      linkCount = linkCount + 1
      export = definition
      guard linkCount <= 40 else { throw .NFS4ERR_SYMLINK }
      let text = try text(of: next)
      var target = names(text)
      if text.first == UInt8(ascii: "/") {
        let top = names(Array((definition.filer?.path ?? definition.path).utf8))
        guard target.starts(with: top) else { throw .NFS4ERR_XDEV }
        target = names(Array(definition.pseudo.utf8)) + target.dropFirst(top.count)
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
    _ object: ExportedObject, path: String, within: [String]? = nil, depth: Int = 0,
    seen: inout Set<NfsFh4>,
    _ body: (Result<ExportedObject, Nfsstat4>, String) -> Bool
  ) -> Bool {
    guard within?.contains(where: { Self.isPath(path, within: $0) }) ?? true else {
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

  static func isPath(_ path: String, within directory: String) -> Bool {
    directory == "/" || (path + "/").utf8.starts(with: (directory + "/").utf8)
  }

  private func child(_ name: [UInt8], of directory: ExportedObject) throws(Nfsstat4)
    -> ExportedObject
  {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    let child = try tree.backends.backend(of: directory).child(name, of: directory)
    return try tree.namespace.object(child)
  }

  private func childNames(of directory: ExportedObject) throws(Nfsstat4) -> [[UInt8]] {
    let names =
      if let known = listings[directory.handle] {
        known
      } else {
        try tree.backends.backend(of: directory).childNames(of: directory)
      }
    return names.sorted { $0.lexicographicallyPrecedes($1) }
  }

  private func text(of link: ExportedObject) throws(Nfsstat4) -> [UInt8] {
    guard let backend = tree.backends.storage(of: link) else { throw .NFS4ERR_IO }
    return try backend.text(of: link)
  }
}

import Crypto
import Exports
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS

/// Finds the paths and the permission classes of a filer's objects.
///
/// An object is *public* if every user of the export may read it and search all directories from
/// the export's root to one of its names. A directory that not every user may search *guards* the
/// objects below it. An object whose ACL the filer hides is private, and a class of its own.
package struct FilerVisibility {
  private static let slash = UInt8(ascii: "/")
  /// Longer chains of parents are cycles that renames at the filer have left in the cache.
  static let depthLimit = 1024

  let export: FilerExport
  /// The time of the oldest attributes that it acts on.
  var since: Instant

  // MARK: Paths

  /// Returns the path below the export under which an object was last found. It asks no filer.
  package func lastPath(of object: FilerObject) -> [UInt8]? { lastPaths(of: object).first }

  private func lastPaths(of object: FilerObject) -> [[UInt8]] {
    guard !object.isExportRoot else { return [[]] }
    return object.state.withLock { $0.locations }.compactMap { location in
      var names = [location.name]
      var above = export.objects.cached(remote: location.directory)
      while let directory = above, names.count < Self.depthLimit {
        if directory.isExportRoot { return Array(names.reversed().joined(separator: [Self.slash])) }
        guard let next = directory.state.withLock({ $0.locations.first }) else { break }
        names.append(next.name)
        above = export.objects.cached(remote: next.directory)
      }
      return nil
    }
  }

  /// Renews the attributes of an object and of the directories above it in one round trip.
  private func refreshTrail(to object: FilerObject) {
    if object.cached(since: since) == nil, case let above = object.ancestors, !above.isEmpty {
      FilerObject.refresh([object] + above, since: since)
    }
  }

  /// Returns the objects on a path, from the export's root on; nil if it leads nowhere.
  private func trail(_ path: [UInt8]) throws(Nfsstat4) -> [FilerObject]? {
    let names = path.split(separator: Self.slash).map(Array.init)
    var known = [try export.root()]
    for name in names.dropLast() {
      guard let next = export.entries.lastFound(name, in: known[known.count - 1]) else { break }
      known.append(next)
    }
    FilerObject.refresh(known, since: since)
    var trail = [known[0]]
    do throws(Nfsstat4) {
      for name in names {
        trail.append(try export.names.find(name, in: trail[trail.count - 1], since: since))
      }
    } catch {
      let ends: [Nfsstat4] = [
        .NFS4ERR_NOENT, .NFS4ERR_NOTDIR, .NFS4ERR_SYMLINK, .NFS4ERR_ACCESS, .NFS4ERR_STALE,
      ]
      guard ends.contains(error) else { throw error }
      return nil
    }
    return trail
  }

  /// Returns the paths that lead to an object now, each with the directories on it.
  private func paths(of object: FilerObject, hint: [UInt8]?) throws(Nfsstat4)
    -> [(path: [UInt8], above: [FilerObject])]
  {
    var found: [(path: [UInt8], above: [FilerObject])] = []
    func check(_ paths: [[UInt8]]) throws(Nfsstat4) {
      for path in paths where !found.contains(where: { $0.path == path }) {
        guard let trail = try trail(path), trail.last === object else { continue }
        found.append((path, trail.dropLast()))
      }
    }
    try check(lastPaths(of: object) + (hint.map { [$0] } ?? []))
    guard found.isEmpty else { return found }
    // After a restart or a rename at the filer, only a directory can say where it is.
    let above = object.state.withLock { $0.locations.first?.directory }
    let start =
      object.type == .NF4DIR ? object : above.flatMap { export.objects.cached(remote: $0) }
    if let start, (try? locate(start)) != nil { try check(lastPaths(of: object)) }
    return found
  }

  /// Finds the names of a directory and of those above it.
  /// - Throws: NFS4ERR_STALE if it is not in the export.
  private func locate(_ directory: FilerObject) throws(Nfsstat4) {
    var child = directory
    for _ in 0..<Self.depthLimit where !child.isExportRoot {
      let parent = try export.names.findParent(of: child)
      let known = child.state.withLock { $0.locations.first?.name }
      if known.flatMap({ try? export.names.find($0, in: parent, since: since) }) !== child {
        var isFound = false
        try export.names.list(parent, after: 0, since: since) { [child] entry in
          // The roots of nested file systems often have the same number.
          guard entry.object === child || entry.fileid == child.fileid else { return true }
          isFound = (try? export.names.find(entry.name, in: parent, since: since)) === child
          return !isFound
        }
        guard isFound else { throw .NFS4ERR_STALE }
      }
      child = parent
    }
  }

  /// Returns a path that leads to an object now; nil if none is known.
  /// - Throws: I/O errors.
  func currentPath(of object: FilerObject) throws(Nfsstat4) -> [UInt8]? {
    try paths(of: object, hint: nil).first?.path
  }

  // MARK: Classes

  /// Returns the known paths of an object. A file with hard links can have a class for each.
  /// - Parameter hint: a path that the object had earlier.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  package func names(of object: FilerObject, hint: [UInt8]?) throws(Nfsstat4) -> [ClassifiedPath] {
    refreshTrail(to: object)
    let seen = try object.snapshot(since: since)
    guard !export.hiddenFiles.contains(object) else { return [] }
    // A directory may have been closed just before this version was written below it.
    var view = self
    view.since = max(since, seen.epochStart - FilerObject.cacheTime)
    return try view.paths(of: object, hint: hint).map { path, above throws(Nfsstat4) in
      ClassifiedPath(
        path: path, permissionClass: try view.classify(object, seen, below: view.guards(above)))
    }
  }

  /// Returns the distinct digests of a path's guards, sorted; nil if the path leads nowhere.
  /// - Throws: I/O errors.
  package func guards(above path: [UInt8]) throws(Nfsstat4) -> [UInt64]? {
    guard let trail = try trail(path) else { return nil }
    return try guards(trail.dropLast())
  }

  /// Returns the guards of a directory and those of its entries.
  /// - Throws: NFS4ERR_ACCESS if its path is not known, or an I/O error.
  func guards(of directory: FilerObject) throws(Nfsstat4) -> (
    path: [UInt8], own: [UInt64], entries: [UInt64]
  ) {
    guard let (path, above) = try paths(of: directory, hint: nil).first else {
      throw .NFS4ERR_ACCESS
    }
    return (path, try guards(above), try guards(above + [directory]))
  }

  private func guards(_ directories: [FilerObject]) throws(Nfsstat4) -> [UInt64] {
    FilerObject.fetchACLs(of: directories)
    return Set(try directories.map(guardDigest).compactMap { $0 }).sorted()
  }

  /// Returns the digest of a directory's permissions; nil if every user may search it.
  private func guardDigest(of directory: FilerObject) throws(Nfsstat4) -> UInt64? {
    let seen = try directory.snapshot(since: since)
    // A guard keeps its digest when its entries change, or all classes below it would change too.
    let permissions = FilerPermissions(
      directory, seen.status, acl: try directory.acl(seen), state: 0)
    if try allowsEveryUser(.LOOKUP, directory, permissions) { return nil }
    return digest(permissions, below: [])
  }

  /// Returns the class of an object below guards.
  /// - Throws: I/O errors.
  func classify(_ object: FilerObject, _ seen: FilerObject.Snapshot, below guards: [UInt64])
    throws(Nfsstat4) -> PermissionClass
  {
    let permissions = FilerPermissions(
      object, seen.status, acl: try object.acl(seen), state: seen.status.fingerprint)
    var isPublic = guards.isEmpty && !export.definition.requiresKerberos
    if isPublic {
      isPublic = try allowsEveryUser(
        object.type == .NF4DIR ? [.READ, .LOOKUP] : .READ, object, permissions)
    }
    return PermissionClass(id: digest(permissions, below: guards), isPublic: isPublic)
  }

  private func digest(_ permissions: FilerPermissions, below guards: [UInt64]) -> UInt64 {
    var hmac = export.hmac
    permissions.encoded(in: export.id, below: guards).withUnsafeReadableBytes {
      hmac.update(data: $0)
    }
    return max(1, hmac.finalize().withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) })
  }

  private func allowsEveryUser(
    _ wanted: Access4, _ object: FilerObject, _ permissions: FilerPermissions
  ) throws(Nfsstat4) -> Bool {
    let rules = export.definition.clients
    guard rules.allSatisfy({ $0.squash == .all }), object.type != .NF4LNK else {
      let bits: UInt32 = (wanted.contains(.READ) ? 4 : 0) | (wanted.contains(.LOOKUP) ? 1 : 0)
      return permissions.rightsOfEveryone & bits == bits
    }
    // The anonymous users are the export's only users.
    for user in Set(rules.map { AuthsysParms(uid: $0.anonymousUID, gid: $0.anonymousGID) }) {
      guard try export.verdicts.rights(of: user, to: object, since: since).contains(wanted) else {
        return false
      }
    }
    return true
  }

  /// See `ExportTree.rights`.
  /// - Throws: the errors of ACCESS; NFS4ERR_DELAY if the permissions have changed meanwhile.
  package func rights(to object: FilerObject, in directory: FilerObject, for caller: Caller)
    throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool)
  {
    try directory.requireDirectory()
    let user = try export.user(caller)
    refreshTrail(to: object)
    // This also makes the caller a known reader, as whom the path can be checked.
    _ = try export.verdicts.rights(of: user, to: directory, since: since)
    guard directory.export === export, var above = try paths(of: directory, hint: nil).first?.above
    else { throw .NFS4ERR_ACCESS }
    if object !== directory { above.append(directory) }
    func classify() throws(Nfsstat4) -> PermissionClass {
      try self.classify(object, object.snapshot(since: since), below: guards(above))
    }
    let value = try classify()
    var isReachable = true
    for directory in above where try guardDigest(of: directory) != nil {
      let rights = try export.verdicts.rights(of: user, to: directory, since: since)
      isReachable = isReachable && rights.contains(.LOOKUP)
    }
    let access = try export.attributes.rights(to: object, for: caller, since: since)
    // The verdicts must be for the class that is reported.
    guard try classify() == value else { throw .NFS4ERR_DELAY }
    let isReadable =
      object.type == .NF4DIR
      ? access.isSuperset(of: [.READ, .LOOKUP]) : !access.isDisjoint(with: [.READ, .EXECUTE])
    return (value, access, isReachable && isReadable)
  }
}

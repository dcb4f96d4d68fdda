import Exports
import NFSv4
import NIOCore
import ONCRPC
import Support
import VFS
import XDR

/// Finds the paths and the `CommonRights` of a filer's objects, and applies `Visibility` to them.
///
/// Each state of each object is a class of its own.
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
    -> [(path: [UInt8], found: [FilerObject])]
  {
    func directories(on path: [UInt8]) throws(Nfsstat4) -> [FilerObject]? {
      guard let trail = try trail(path), trail.last === object else { return nil }
      return Array(trail.dropLast())
    }
    let found = try Visibility.names(among: lastPaths(of: object) + [hint], resolve: directories)
    guard found.isEmpty else { return found }
    // After a restart or a rename at the filer, only a directory can say where it is.
    let above = object.state.withLock { $0.locations.first?.directory }
    let start =
      object.type == .NF4DIR ? object : above.flatMap { export.objects.cached(remote: $0) }
    guard let start, (try? locate(start)) != nil else { return [] }
    return try Visibility.names(among: lastPaths(of: object), resolve: directories)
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
    guard !object.isRemoved else { return [] }
    // A directory may have been closed just before this version was written below it.
    var view = self
    view.since = max(since, seen.epochStart - FilerObject.cacheTime)
    return try view.paths(of: object, hint: hint).map { path, above throws(Nfsstat4) in
      let guards = try view.guards(above, before: [object])
      if guards.isEmpty { _ = try export.commonRights.confirm(object, seen) }
      return ClassifiedPath(path: path, permissionClass: classify(object, seen, below: guards))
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

  /// - Parameter others: objects whose common rights are needed next, unless there are guards.
  private func guards(_ directories: [FilerObject], before others: [FilerObject] = [])
    throws(Nfsstat4) -> [UInt64]
  {
    Visibility.guards(try guards(among: directories, before: others).map(\.digest))
  }

  private func guards(among directories: [FilerObject], before others: [FilerObject] = [])
    throws(Nfsstat4) -> [(directory: FilerObject, digest: UInt64)]
  {
    let common = export.commonRights
    let mayBeOpen = directories.allSatisfy { directory in
      !Visibility.isGuard { _ in common.presumed(directory, directory.lastSeen) }
    }
    common.prepare(directories + (mayBeOpen ? others : []))
    var found: [(directory: FilerObject, digest: UInt64)] = []
    for directory in directories {
      let seen = try directory.snapshot(since: since)
      let rights: WorldRights = try common.confirm(directory, seen)
      guard Visibility.isGuard(worldRights: { _ in rights }) else { continue }
      // A guard keeps its digest when its entries change, or all classes below it would change too.
      let status = seen.status
      let numbers = [xxh3Hash64(directory.remote.bytes, seed: 0)]
      found.append((directory, digest(numbers, status, acl: try directory.acl(seen))))
    }
    return found
  }

  /// Returns the class of an object below guards. It asks no filer, so the class can be public
  /// until `CommonRights.confirm` has ruled that out. No node gets the object before.
  func classify(_ object: FilerObject, _ seen: FilerObject.Snapshot, below guards: [UInt64])
    -> PermissionClass
  {
    let isPublic: Bool = Visibility.isPublic(
      isDirectory: object.type == .NF4DIR, below: guards, in: export.definition,
      worldRights: { _ in export.commonRights.presumed(object, seen) })
    let id = digest(
      [object.identity(in: seen.status), isPublic ? 1 : 0] + guards, seen.status, acl: nil)
    return PermissionClass(id: id, isPublic: isPublic)
  }

  /// Returns a keyed digest of some numbers and of permissions.
  func digest(_ numbers: [UInt64], _ status: FilerStatus, acl: [Nfsace4]?) -> UInt64 {
    var encoder = XDREncoder()
    encoder.opaque(Array("permissions at a filer".utf8))
    encoder.array([UInt64(export.id), UInt64(status.mode)] + numbers) { $1.uint64($0) }
    status.owner.encode(to: &encoder)
    status.group.encode(to: &encoder)
    encoder.array(acl ?? []) { $0.encode(to: &$1) }
    return Visibility.digest(of: encoder.finishContiguous(), with: export.hmac)
  }

  /// See `SharedFiles.rights`.
  /// - Throws: the errors of ACCESS; NFS4ERR_DELAY if the permissions have changed meanwhile, or if
  ///   the objects differ in them. The exceptions then leave their pack.
  package func rights(to objects: [FilerObject], in directory: FilerObject, for caller: Caller)
    throws(Nfsstat4) -> (class: PermissionClass, access: Access4, isReadable: Bool)
  {
    try directory.requireDirectory()
    guard let first = objects.first, directory.export === export else { throw .NFS4ERR_ACCESS }
    let user = try export.user(caller)
    askTogether(about: objects, in: directory, as: user)
    guard var above = try paths(of: directory, hint: nil).first?.found else {
      throw .NFS4ERR_ACCESS
    }
    if first !== directory { above.append(directory) }
    let guards = try guards(among: above)
    let digests = Visibility.guards(guards.map(\.digest))
    func classify() throws(Nfsstat4) -> PermissionClass {
      PermissionClass(
        uniting: try objects.map { object throws(Nfsstat4) in
          self.classify(object, try object.snapshot(since: since), below: digests)
        })
    }
    if guards.isEmpty, first === directory {
      _ = try export.commonRights.confirm(first, first.snapshot(since: since))
    }
    let value = try classify()
    let isReachable = try export.accessReplies.rights(
      of: user, to: guards.map(\.directory), since: since
    )
    .map { result throws(Nfsstat4) in try result.get() }.allSatisfy { $0.contains(.LOOKUP) }
    let all = try objects.map { object throws(Nfsstat4) in
      try export.attributes.rights(to: object, for: caller, since: since)
    }
    // The verdicts must be for the class that is reported.
    guard try classify() == value else { throw .NFS4ERR_DELAY }
    let groups = Dictionary(grouping: objects.indices) { all[$0] }.values
    guard groups.count == 1 else {
      for index in groups.sorted(by: { $0.count > $1.count }).dropFirst().joined() {
        objects[index].state.withLock { $0.isDistinct = true }
      }
      throw .NFS4ERR_DELAY
    }
    return (value, all[0], isReachable && Visibility.allowsReading(all[0], of: first.type))
  }

  /// Sends the calls that `rights` needs in one round trip. At a far filer, it adds those that a
  /// program needs next: the listing of a directory, or the rights to a file's neighbours.
  private func askTogether(
    about objects: [FilerObject], in directory: FilerObject, as user: AuthsysParms
  ) {
    guard !export.isOutOfReach else { return }
    let (export, since) = (export, since)
    let isDirectory = objects[0] === directory
    let ancestors = directory.ancestors
    // The verdict on the directory makes the user a known reader, as whom the path can be checked.
    var wanted = isDirectory ? objects : objects + [directory]
    var jobs: [@Sendable () -> Void] = [
      { FilerObject.refresh(ancestors, since: since) },
      { export.commonRights.prepare(ancestors + [directory]) },
    ]
    if export.meter.isFar,
      objects.contains(where: { export.accessReplies.cached(user, $0, since: since) == nil })
    {
      if isDirectory {
        jobs.append {
          _ = try? export.names.list(directory, after: 0, since: export.checkTime, as: user) { _ in
            false
          }
        }
      } else {
        let own = Set(objects.map(ObjectIdentifier.init))
        wanted += export.entries.listed(in: directory)
          .filter { $0.type == .NF4REG && !own.contains(ObjectIdentifier($0)) }.prefix(256)
        jobs.append { [wanted] in export.commonRights.prepare(forLargeFilesAmong: wanted) }
      }
    }
    concurrently(
      [{ [wanted] in export.accessReplies.rights(of: user, to: wanted, since: since) }] + jobs)
  }
}

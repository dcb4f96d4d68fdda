import Crypto
import Exports
import Glibc
import Linux
import NFSv4
import ONCRPC
import Support
import Synchronization

/// Finds the paths and the `Permissions` of a disk's objects, and applies `Visibility` to them.
///
/// Changes to the object itself and changes by clients take effect immediately. Changes that local
/// processes make to the directories above it take effect within a second, which is before peers
/// can fetch anything that was written after them.
package final class DiskVisibility: Sendable {
  /// Cached results are valid while this value stays the same.
  struct Stamp: Hashable, Sendable {
    var second: Int64
    var generation: Int
  }

  /// The cached result of an object's last visibility check.
  struct Memo: Sendable {
    var stamp: Stamp?
    var changed: Int64 = 0
    var publicPath: [UInt8]?
    /// The path of the object's latest lookup, which its descriptor may not report.
    var otherPath: [UInt8]?
    /// The result of `names`, with the stamp and the ctime for which it holds.
    var names: (stamp: Stamp, changed: Int64, list: [ClassifiedPath])?
  }

  private struct Directory: Hashable, Sendable {
    var export: UInt32
    var path: [UInt8]
  }

  private static let slash = UInt8(ascii: "/")
  private let host: HostFiles
  private let hmac: HMAC<SHA256>
  private let generation = Atomic<Int>(0)
  private let directories = TableLock(
    BoundedCache<Directory, (stamp: Stamp, guards: [UInt64])>(capacity: 4096))

  package init(host: HostFiles, key: SymmetricKey) {
    self.host = host
    hmac = HMAC(key: key)
  }

  private var stamp: Stamp {
    Stamp(second: HostClock.uptime, generation: generation.load(ordering: .acquiring))
  }

  /// Discards all cached results.
  func invalidate() { generation.wrappingAdd(1, ordering: .releasing) }

  /// Returns a path below the export by which every user can read an object; nil if none is known.
  /// - Parameter hint: a path that the object had earlier. The kernel may know no path for a file
  ///   opened by its handle.
  package func publicPath(of object: PosixObject, hint: () -> [UInt8]?) throws(Nfsstat4) -> [UInt8]?
  {
    let file = object.backing
    let stamp = self.stamp
    let export = file.export
    let status = try host.status(of: file.descriptor)
    let memo = object.visibility.withLock { $0 }
    if memo.stamp == stamp, memo.changed == status.changed { return memo.publicPath }
    func verified(_ path: [UInt8]?) throws(Nfsstat4) -> [UInt8]? {
      guard status.nlink > 0, let path, try isPublic(file.descriptor, status, at: path, in: export)
      else { return nil }
      return try leads(path, to: status, in: export) ? path : nil
    }
    // The remembered paths come first, because asking the kernel for one costs two system calls.
    var found = try verified(memo.publicPath)
    if found == nil { found = try verified(hint()) }
    if found == nil { found = try verified(export.relativePath(of: file.descriptor, host.procFD)) }
    if found == nil { found = try verified(memo.otherPath) }
    object.visibility.withLock { [found] in
      $0.stamp = stamp
      $0.changed = status.changed
      $0.publicPath = found
    }
    return found
  }

  /// Whether every user can read the object at a path. Its own permissions are not cached.
  package func isPublic(
    _ object: Descriptor, _ status: FileStatus, at path: [UInt8], in export: Export
  ) throws(Nfsstat4) -> Bool {
    guard let guards = try guards(above: path, in: export) else { return false }
    return try isPublic(object, status, below: guards, in: export)
  }

  private func leads(_ path: [UInt8], to status: FileStatus, in export: Export) throws(Nfsstat4)
    -> Bool
  {
    guard !RemovedFiles.keeps(path), let named = try open(path, in: export) else { return false }
    return try InodeKey(host.status(of: named)) == InodeKey(status)
  }

  // MARK: Permission classes

  /// Returns a path that has the guards of any entry of a directory.
  package static func path(ofEntryIn directory: [UInt8]) -> [UInt8] {
    (directory.isEmpty ? [] : directory + [slash]) + "x".utf8
  }

  /// Returns the known paths of an object. A file with hard links can have a class for each.
  /// - Parameter hint: see `publicPath`.
  package func names(of object: PosixObject, hint: () -> [UInt8]?) throws(Nfsstat4)
    -> [ClassifiedPath]
  {
    let file = object.backing
    let stamp = self.stamp
    let status = try host.liveStatus(of: object, file)
    let memo = object.visibility.withLock { $0 }
    if let known = memo.names, known.stamp == stamp, known.changed == status.changed,
      !known.list.isEmpty
    {
      return known.list
    }
    let permissions = try permissions(of: file.descriptor, status, file.export, file.mount)
    let local = file.export.relativePath(of: file.descriptor, host.procFD)
    let found: [(path: [UInt8], found: PermissionClass)] = try Visibility.names(
      among: [local, memo.otherPath, hint()]
    ) { path throws(Nfsstat4) in
      guard try leads(path, to: status, in: file.export) else { return nil }
      return try classify(permissions, file, status, at: path)
    }
    let names: [ClassifiedPath] = found.map(ClassifiedPath.init)
    object.visibility.withLock { $0.names = (stamp, status.changed, names) }
    return names
  }

  /// Returns an object's class at a path; nil if the path cannot be resolved.
  package func classify(
    _ permissions: Permissions, _ file: PosixObject.File, _ status: FileStatus, at path: [UInt8]
  ) throws(Nfsstat4) -> PermissionClass? {
    guard let guards = try guards(above: path, in: file.export) else { return nil }
    return try classify(permissions, file, status, below: guards)
  }

  /// Returns an object's class at a path, and whether a user may search its guards. It uses no
  /// cached result, so that both results describe the same permissions.
  /// - Throws: NFS4ERR_DELAY if a directory on the path is being changed.
  package func classify(
    _ file: PosixObject.File, _ status: FileStatus, at path: [UInt8], for identity: CallerIdentity
  ) throws(Nfsstat4) -> (PermissionClass, isReachable: Bool) {
    var guards: [UInt64] = []
    var isReachable = true
    // Start at the top, because a remote file system may let only this user pass a guard.
    for above in Self.directories(above: path).reversed() {
      guard let opened = try open(above, in: file.export) else { throw .NFS4ERR_DELAY }
      guard let digest = try guardDigest(of: opened, file.export) else { continue }
      let seen = try host.status(of: opened)
      if try allows(identity, X_OK, opened, seen) {
        host.recordReader(identity, of: opened, on: file.export.mount(kernelID: seen.mnt_id))
      } else {
        isReachable = false
      }
      guard try guardDigest(of: opened, file.export) == digest else { throw .NFS4ERR_DELAY }
      guards.append(digest)
    }
    let permissions = try permissions(of: file.descriptor, status, file.export, file.mount)
    return (try classify(permissions, file, status, below: Visibility.guards(guards)), isReachable)
  }

  private func classify(
    _ permissions: Permissions, _ file: PosixObject.File, _ status: FileStatus,
    below guards: [UInt64]
  ) throws(Nfsstat4) -> PermissionClass {
    PermissionClass(
      id: digest(permissions, below: guards),
      isPublic: try isPublic(file.descriptor, status, below: guards, in: file.export))
  }

  private func permissions(
    of object: Descriptor, _ status: FileStatus, _ export: Export, _ mount: FileSystemMount?
  ) throws(Nfsstat4) -> Permissions {
    Permissions(of: object, status, try host.securityAttributes(of: object), export, mount)
  }

  private func digest(_ permissions: Permissions, below guards: [UInt64]) -> UInt64 {
    Visibility.digest(of: permissions.encoded(below: guards), with: hmac)
  }

  /// Returns the digest of a directory's permissions; nil if every user may search it.
  private func guardDigest(of directory: Descriptor, _ export: Export) throws(Nfsstat4) -> UInt64? {
    let status = try host.status(of: directory)
    let isGuard: Bool = try Visibility.isGuard { wanted throws(Nfsstat4) in
      try worldRights(among: wanted, directory, status, export)
    }
    guard isGuard else { return nil }
    return digest(try permissions(of: directory, status, export, nil), below: [])
  }

  /// Returns the paths of the directories above a path, nearest first.
  private static func directories(above path: [UInt8]) -> some Sequence<[UInt8]> {
    sequence(first: path) { $0.isEmpty ? nil : Array($0[..<($0.lastIndex(of: slash) ?? 0)]) }
      .dropFirst()
  }

  /// Returns the distinct digests of a path's guards, sorted; nil if they cannot be read.
  package func guards(above path: [UInt8], in export: Export) throws(Nfsstat4) -> [UInt64]? {
    let stamp = self.stamp
    var unknown = [Directory]()
    var guards = [UInt64]()
    for above in Self.directories(above: path) {
      let key = Directory(export: export.id, path: above)
      if let known = directories.withLock({ $0[key] }), known.stamp == stamp {
        guards = known.guards
        break
      }
      unknown.append(key)
    }
    for key in unknown.reversed() {
      guard let opened = try open(key.path, in: export) else { return nil }
      do throws(Nfsstat4) {
        if let digest = try guardDigest(of: opened, export) {
          guards = Visibility.guards(guards + [digest])
        }
      } catch {
        // The server of a network file system may not show the ACL of a private directory.
        if error == .NFS4ERR_ACCESS || error == .NFS4ERR_PERM { return nil }
        throw error
      }
      directories.withLock { [guards] in $0[key] = (stamp, guards) }
    }
    return guards
  }

  /// Opens a path below an export; nil if the path cannot be resolved.
  package func open(_ path: [UInt8], in export: Export) throws(Nfsstat4) -> Descriptor? {
    guard !path.isEmpty else { return export.root }
    do throws(Errno) {
      return try host.open(path: path, below: export.root)
    } catch {
      guard [ENOENT, ENOTDIR, ELOOP, EACCES, ESTALE].contains(error.code) else {
        throw Nfsstat4(error)
      }
      return nil
    }
  }

  private func isPublic(
    _ object: Descriptor, _ status: FileStatus, below guards: [UInt64], in export: Export
  ) throws(Nfsstat4) -> Bool {
    try Visibility.isPublic(isDirectory: status.isDirectory, below: guards, in: export.definition) {
      wanted throws(Nfsstat4) in
      try worldRights(among: wanted, object, status, export)
    }
  }

  private func worldRights(
    among wanted: WorldRights, _ object: Descriptor, _ status: FileStatus, _ export: Export
  ) throws(Nfsstat4) -> WorldRights {
    try Visibility.worldRights(among: wanted, in: export.definition, hasHiddenRules: false) {
      () throws(Nfsstat4) in
      try WorldRights(of: object, status, in: export, host)
    } granted: { user throws(Nfsstat4) in
      try allows(user, Int32(wanted.rawValue), object, status) ? wanted : []
    }
  }

  /// - Parameter wanted: a combination of `R_OK` and `X_OK`, which are the bits of a mode.
  private func allows(
    _ identity: CallerIdentity, _ wanted: Int32, _ descriptor: Descriptor, _ status: FileStatus
  ) throws(Nfsstat4) -> Bool {
    if case .checking = host.callers { return identity.isGranted(wanted, by: descriptor, status) }
    return try host.isAccessible(descriptor, mode: wanted, to: identity)
  }

  package func expire(now: Instant) { directories.withLock { $0.expire(now: now) } }

  package var tableSizes: [TableSize] {
    [TableSize("searchable_directories", directories.withLock { $0.count })]
  }
}

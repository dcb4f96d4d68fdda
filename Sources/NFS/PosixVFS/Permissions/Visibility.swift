import Glibc
import NFSv4
import ONCRPC
import Support
import Synchronization

/// Decides which objects are *public*: every user of the export may read the object and search all
/// directories from the export's root to one of its names. All other objects are *private*.
///
/// Changes to the object itself and changes by clients take effect immediately. Changes that local
/// processes make to the directories above it take effect within a second, which is before peers
/// can fetch anything that was written after them.
final class Visibility: Sendable {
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
  }

  private struct Directory: Hashable, Sendable {
    var export: UInt32
    var path: [UInt8]
  }

  private static let slash = UInt8(ascii: "/")
  private let host: HostFiles
  private let generation = Atomic<Int>(0)
  private let directories = TableLock(
    BoundedCache<Directory, (stamp: Stamp, isSearchable: Bool)>(capacity: 4096))

  init(host: HostFiles) { self.host = host }

  private var stamp: Stamp {
    Stamp(second: HostClock.uptime, generation: generation.load(ordering: .acquiring))
  }

  /// Discards all cached results.
  func invalidate() { generation.wrappingAdd(1, ordering: .releasing) }

  /// Returns a path below the export by which every user can read an object; nil if none is known.
  /// - Parameter hint: a path that the object had earlier. The kernel may know no path for a file
  ///   opened by its handle.
  func publicPath(of object: PosixObject, hint: () -> [UInt8]?) throws(Nfsstat4) -> [UInt8]? {
    guard case .file(let file) = object.backing else { return nil }
    let (stamp, export) = (self.stamp, file.export)
    let status = try host.status(of: file.descriptor)
    let memo = object.visibility.withLock { $0 }
    if memo.stamp == stamp, memo.changed == status.changed { return memo.publicPath }
    var found: [UInt8]?
    if status.nlink > 0 {
      let local = export.relativePath(of: file.descriptor, host.procFD)
      for case let path? in [memo.publicPath, local, memo.otherPath, hint()] {
        guard !RemovedFiles.keeps(path),
          try isPublic(file.descriptor, status, at: path, in: export),
          let named = try open(path, in: export),
          try InodeKey(host.status(of: named)) == InodeKey(status)
        else { continue }
        found = path
        break
      }
    }
    object.visibility.withLock { [found] in
      ($0.stamp, $0.changed, $0.publicPath) = (stamp, status.changed, found)
    }
    return found
  }

  /// Whether every user can read the object at a path. Its own permissions are not cached.
  func isPublic(
    _ object: Descriptor, _ status: FileStatus, at path: [UInt8], in export: Export
  ) throws(Nfsstat4) -> Bool {
    guard try isReachable(path, in: export) else { return false }
    return try allowsEveryUser(status.isDirectory ? R_OK | X_OK : R_OK, object, status, export)
  }

  /// Whether every user may search all directories above a path.
  private func isReachable(_ path: [UInt8], in export: Export) throws(Nfsstat4) -> Bool {
    let stamp = self.stamp
    var unknown: [Directory] = []
    var (rest, isSearchable) = (path[...], true)
    while !rest.isEmpty {
      rest = rest[..<(rest.lastIndex(of: Self.slash) ?? 0)]
      let key = Directory(export: export.id, path: Array(rest))
      if let known = directories.withLock({ $0[key] }), known.stamp == stamp {
        isSearchable = known.isSearchable
        break
      }
      unknown.append(key)
    }
    for key in unknown.reversed() {
      if isSearchable {
        guard let opened = try open(key.path, in: export) else { return false }
        isSearchable = try allowsEveryUser(X_OK, opened, host.status(of: opened), export)
      }
      directories.withLock { [isSearchable] in $0[key] = (stamp, isSearchable) }
    }
    return isSearchable
  }

  /// Opens a path below an export; nil if the path cannot be resolved.
  func open(_ path: [UInt8], in export: Export) throws(Nfsstat4) -> Descriptor? {
    guard !path.isEmpty else { return export.root }
    do throws(Errno) {
      return try Linux.openBeneath(path, in: export.root)
    } catch {
      guard [ENOENT, ENOTDIR, ELOOP, EACCES].contains(error.code) else { throw Nfsstat4(error) }
      return nil
    }
  }

  /// - Parameter wanted: a combination of `R_OK` and `X_OK`.
  private func allowsEveryUser(
    _ wanted: Int32, _ descriptor: Descriptor, _ status: FileStatus, _ export: Export
  ) throws(Nfsstat4) -> Bool {
    let rule = export.definition.identityRule
    if rule.squash == .all {
      // The anonymous user is the export's only user.
      let identity = CallerIdentity(.none, rule)
      if case .checking = host.callers { return identity.isGranted(wanted, by: status) }
      return try host.callers.run(as: identity) { () throws(Errno) in
        try Linux.isAccessible(descriptor, mode: wanted)
      }
    }
    return try WorldRights(of: descriptor, status).isSuperset(of: WorldRights(rawValue: wanted))
  }

  func expire(now: Instant) { directories.withLock { $0.expire(now: now) } }

  var tableSizes: [TableSize] {
    [TableSize("searchable_directories", directories.withLock { $0.count })]
  }
}

import NFSv4
import NIOCore
import Support

/// One round of checking whether distributed files of an export were deleted or made private.
public struct DistributionCheck: Sendable {
  /// The export's ID.
  public let export: UInt32
  let entries: [Distributed]
  let tree: PosixTree

  /// Returns the checks that are due. Call it about once a second.
  /// - Parameter busy: the exports whose previous check is still running.
  public static func due(
    in tree: PosixTree, except busy: Set<UInt32> = [], now: Instant
  ) -> [DistributionCheck] {
    let due = tree.serveRules.distributed.table.withLock { $0.takeDue(except: busy, now: now) }
    return due.map { DistributionCheck(export: $0.key, entries: $0.value, tree: tree) }
  }

  /// Withdraws the files that peers may no longer hold. Blocks on the file system. After an I/O
  /// error a file stays listed until the next pass.
  /// - Returns: whether a withdrawn file still exists, so that clients may hold layouts for it.
  @discardableResult
  public func run() -> Bool {
    var isAnyHidden = false
    for entry in entries {
      var next = entry
      do throws(Nfsstat4) {
        for (index, source) in entry.sources.enumerated() {
          next.sources[index] = try current(source, isPrivate: entry.privateChange != nil)
        }
      } catch {
        guard error == .NFS4ERR_STALE || error == .NFS4ERR_ACCESS else { continue }
        isAnyHidden = isAnyHidden || error == .NFS4ERR_ACCESS
        next.sources = []
      }
      if next != entry { tree.serveRules.distributed.apply(next, replacing: entry) }
    }
    return isAnyHidden
  }

  /// - Throws: NFS4ERR_STALE if the source was deleted, NFS4ERR_ACCESS if it is private now.
  private func current(
    _ source: Distributed.Source, isPrivate: Bool
  ) throws(Nfsstat4) -> Distributed.Source {
    guard let export = tree.registry.export(id: self.export) else { throw .NFS4ERR_STALE }
    if isPrivate, !export.definition.servesPrivateFiles { throw .NFS4ERR_ACCESS }
    let visibility = tree.serveRules.visibility
    // Try the path first, because resolving a handle displaces a cached object and pins its mount.
    if let named = try visibility.open(source.path, in: export) {
      let status = try tree.host.status(of: named)
      if status.ino == source.inode, status.changed == source.changed {
        if isPrivate { return source }
        if try visibility.isPublic(named, status, at: source.path, in: export) { return source }
      }
    }
    let handle = NfsFh4(ByteBuffer(bytes: source.handle))
    // A file system that is not mounted now may return with all its files.
    guard let decoded = try? tree.registry.decode(handle),
      (try? tree.mountTracker.mount(id: decoded.mountID, export)) != nil
    else { return source }
    return try tree.serveRules.source(tree.objectUnchecked(handle), isPrivate: isPrivate)
  }
}

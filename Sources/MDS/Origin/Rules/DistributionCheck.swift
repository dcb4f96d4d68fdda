import Exports
import Linux
import NFSv4
import NIOCore
import Support

/// One round of checking whether distributed files of an export were deleted or made private.
public struct DistributionCheck: Sendable {
  /// The export's ID.
  public let export: UInt32
  let entries: [DistributionTable.Due]
  let rules: ServeRules
  var today = HostClock.day

  /// The number of days after which an unused remote file is withdrawn without a check. A higher
  /// value keeps caches warm for longer, and also keeps the contents of deleted files there.
  static let retentionDays: UInt32 = 7

  /// Returns the checks that are due. Call it about once a second.
  /// - Parameter busy: the exports whose previous check is still running.
  public static func due(
    under rules: ServeRules, except busy: Set<UInt32> = [], now: Instant
  ) -> [DistributionCheck] {
    let due = rules.distributed.table.withLock { $0.takeDue(except: busy, now: now) }
    return due.map { DistributionCheck(export: $0.key, entries: $0.value, rules: rules) }
  }

  /// Withdraws the files that peers may no longer hold. Blocks on the file system. After an I/O
  /// error a file stays listed until the next pass.
  /// - Parameter hasPack: returns whether a directory still has the files of a `pack` that was
  ///   passed to `ServeRules.recordDistributed`, unchanged and in the same class.
  /// - Returns: whether a withdrawn file still exists, so that clients may hold layouts for it.
  @discardableResult
  public func run(hasPack: (_ directory: NfsFh4, _ pack: [UInt8]) -> Bool = { _, _ in false })
    -> Bool
  {
    var isAnyHidden = false
    for (entry, isSuspect) in entries {
      var next = entry
      do throws(Nfsstat4) {
        next.source = try currentSource(of: entry, isSuspect: isSuspect, hasPack)
      } catch {
        guard error == .NFS4ERR_STALE || error == .NFS4ERR_ACCESS else { continue }
        isAnyHidden = isAnyHidden || error == .NFS4ERR_ACCESS
        next = Distributed(id: entry.id, export: entry.export)
      }
      if next != entry { rules.distributed.apply(next, replacing: entry) }
    }
    return isAnyHidden
  }

  /// - Throws: NFS4ERR_STALE if the source was deleted, NFS4ERR_ACCESS if fewer users may read it.
  private func currentSource(
    of entry: Distributed, isSuspect: Bool, _ hasPack: (NfsFh4, [UInt8]) -> Bool
  ) throws(Nfsstat4) -> Distributed.Source? {
    let shared = rules.tree.shared
    let definition = try shared.definition(ofExport: export)
    let isPrivate = entry.privateChange != nil
    if isPrivate, !definition.servesPrivateFiles { throw .NFS4ERR_ACCESS }
    // The export accepted AUTH_SYS when this entry was made.
    if definition.requiresKerberos, !isPrivate || entry.permissionClass != nil {
      throw .NFS4ERR_ACCESS
    }
    guard var source = entry.source else { return nil }
    // `RuleScanner` finds only regular files.
    if definition.isExcluded?(source.path) == true { throw .NFS4ERR_ACCESS }
    if let day = source.checkedDay {
      guard today.distance(to: day).magnitude < Self.retentionDays else { throw .NFS4ERR_STALE }
      guard isSuspect else { return source }
      source.checkedDay = today
    }
    let handle = NfsFh4(ByteBuffer(bytes: source.handle))
    if shared.belongsToNestedExport(handle, at: source.path, inExport: export) {
      throw .NFS4ERR_ACCESS
    }
    // Try the path first, because resolving a handle displaces a cached object and pins its mount.
    if entry.pack.isEmpty,
      let (isPublic, guards) = try shared.inspect(
        source.path, inExport: export, inode: source.inode, changed: source.changed)
    {
      let hasSameGuards = entry.permissionClass == nil || guards?.reduce(0, ^) == source.guards
      if isPrivate ? hasSameGuards : isPublic { return source }
    }
    guard shared.isMounted(handle, inExport: export) else { return source }
    guard entry.pack.isEmpty else {
      guard hasPack(handle, entry.pack) else { throw .NFS4ERR_STALE }
      return source
    }
    return try rules.source(rules.tree.objectUnchecked(handle), for: entry)
  }
}

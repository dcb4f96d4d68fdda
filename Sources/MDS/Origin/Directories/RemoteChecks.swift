import ClusterWire
import Coherence
import Exports
import NFSServer
import NFSv4
import Support
import Synchronization

/// Compares remote directories with their objects when peers ask, once for all peers. At a far
/// filer, the directories that were used together are compared in the same round trip.
package final class RemoteChecks: Sendable {
  private struct State {
    var groups = CheckGroups()
    /// The exports in which a group is being checked.
    var busy: Set<UInt32> = []
  }

  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let objects: DistributedDirectories
  private let validator: DirectoryValidator
  private let schedule: DirectoryExport.Schedule
  private let state = Mutex(State())
  private var tree: ExportTree { operations.fileSystem }

  init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    objects: DistributedDirectories, validator: DirectoryValidator,
    schedule: @escaping DirectoryExport.Schedule
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.objects = objects
    self.validator = validator
    self.schedule = schedule
  }

  var count: Int { state.withLock { $0.groups.count } }

  /// Call it about once a second.
  func expire(now: Instant) { state.withLock { $0.groups.expire(now: now) } }

  /// Records that an object was built, perhaps for a peer that loads it ahead of its use.
  func recordBuild(of name: ObjectName) {
    guard tree.shared.isFar(name.directory.exportID) else { return }
    let now = operations.currentTime
    state.withLock { $0.groups.expect(name.key, now: now) }
  }

  /// Handles REVALIDATE. It compares a remote directory with its object once for all peers that
  /// ask. Call it on a thread of the export.
  /// - Parameter arrival: when the call arrived.
  package func revalidate(_ arguments: REVALIDATE1args, arrival: Instant) -> REVALIDATE1res {
    guard let known = objects.current(arguments.directory, part: arguments.part),
      known.name.high == arguments.epoch, known.name.low == arguments.version,
      let remote = known.snapshot.remote
    else { return .outdated }
    let since = arrival - .milliseconds(arguments.maxAgeMilliseconds)
    let checkedAt = check(known, since: since)
    guard let checkedAt, objects.current(arguments.directory, part: arguments.part) === known else {
      return .outdated
    }
    serveRules.distributed.recordUse(
      of: known.packIDs, inodes: remote.fileids)
    let age = max(0, (arrival - checkedAt) / .milliseconds(1)).rounded(.up)
    return REVALIDATE1res(ageMilliseconds: UInt32(min(age, Double(arguments.maxAgeMilliseconds))))
  }

  /// Invalidates the objects of the remote directories above, at and below a path as clients see
  /// it.
  /// - Returns: the log entries that peers have yet to acknowledge.
  package func refresh(_ path: String) -> [DirectoryLog.Serial] {
    let names = path.split(separator: "/")
    let (all, building) = objects.withTable { ($0.distributed.map(\.value), $0.building) }
    let affected = all.filter { known in
      known.snapshot.remote.map { zip($0.path.split(separator: "/"), names).allSatisfy(==) } == true
    }
    let now = operations.currentTime
    return operations.directories.logging { log in
      for key in building { log.cancelBuild(of: key) }
      for key in building + affected.map(\.key) { log.log(key, now: now) }
      return log.unacknowledged
    }
  }

  /// Validates an object, unless a check has begun since a time. May block.
  /// - Returns: when the last check began; nil if this one has failed.
  private func check(_ known: DistributedDirectory, since: Instant) -> Instant? {
    startGroup(of: known, since: since)
    return known.check(since: since) {
      let start = operations.currentTime
      let listings = [known.listing].compactMap { $0 }
      return tree.shared.preloading(listings) { validator.validate(known, entries: true) }
        ? start : nil
    }
  }

  private func startGroup(of known: DistributedDirectory, since wanted: Instant) {
    let export = known.name.directory.exportID
    guard tree.shared.isFar(export), let served = tree.export(id: export) else { return }
    let now = operations.currentTime
    let isDue = known.isOlder(than: wanted) && served.isResponsive
    let since = min(
      now - REVALIDATE1args.cacheTime, max(wanted, now - served.definition.revalidateTime / 3))
    let keys = state.withLock { $0.groups.recordUse(of: known.key, isDue: isDue, now: now) }
    let due = objects.withTable { $0.objects(among: keys) }
      .filter { $0.name.directory.exportID == export && $0.isOlder(than: since) }
    guard !due.isEmpty, state.withLock({ $0.busy.insert(export).inserted }) else { return }
    let group = due.prefix(state.withLock { $0.groups.allow(due.count) })
    schedule(export) { [self] mayRun in
      defer { _ = state.withLock { $0.busy.remove(export) } }
      guard mayRun else { return }
      let start = operations.currentTime
      FilerMeter.$isPrefetching.withValue(true) {
        tree.shared.preloading(group.compactMap(\.listing)) {
          for other in group where other.isOlder(than: since) {
            guard tree.export(id: export)?.isResponsive == true else { return }
            _ = other.check(since: since) { validator.validate(other, entries: true) ? start : nil }
          }
        }
      }
    }
  }
}

extension DistributedDirectory {
  /// The listing that its check needs; nil for the head of a large directory.
  fileprivate var listing: (directory: NfsFh4, cookie: UInt64)? {
    snapshot.paged == nil ? (name.directory, snapshot.start ?? 0) : nil
  }

  /// Whether its last check began before this time. It is false while a check is running.
  fileprivate func isOlder(than time: Instant) -> Bool {
    checkedAt.withLockIfAvailable { $0 < time } == true
  }

  /// Runs a check unless one has begun since a time. Other threads wait for it.
  /// - Parameter body: returns when the check began, or nil if it has failed.
  fileprivate func check(since: Instant, _ body: () -> Instant?) -> Instant? {
    checkedAt.withLock { checkedAt in
      guard checkedAt < since else { return checkedAt }
      guard let start = body() else { return nil }
      checkedAt = start
      return start
    }
  }
}

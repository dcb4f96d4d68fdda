import Backends
import ClusterWire
import Coherence
import Exports
import NFSServer
import NFSv4
import Support
import Synchronization

/// Compares remote directories with their objects when peers ask, once for all peers. At a far
/// filer, the directories that were used together are compared in the same round trip.
final class RemoteChecks: Sendable {
  typealias Distribution = DirectoryExport.Distribution
  /// Compares a directory with its object, and returns whether that is still valid.
  typealias Validate = @Sendable (Distribution) -> Bool

  private struct State {
    var groups = CheckGroups()
    /// The exports in which a group is being checked.
    var busy: Set<UInt32> = []
  }

  private let operations: MetadataOperations<ExportTree>
  private let schedule: @Sendable (_ export: UInt32, @escaping @Sendable (Bool) -> Void) -> Void
  private let state = Mutex(State())
  private var tree: ExportTree { operations.fileSystem }

  init(
    operations: MetadataOperations<ExportTree>,
    schedule: @escaping @Sendable (_ export: UInt32, @escaping @Sendable (Bool) -> Void) -> Void
  ) {
    self.operations = operations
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

  /// Validates an object, unless a check has begun since a time. May block.
  /// - Parameter find: returns the distributed objects among some keys.
  /// - Returns: when the last check began; nil if this one has failed.
  func check(
    _ known: Distribution, since: Instant, find: ([UInt64]) -> [Distribution],
    validate: @escaping Validate
  ) -> Instant? {
    startGroup(of: known, since: since, find, validate)
    return known.check(since: since) {
      let start = operations.currentTime
      let listings = [known.listing].compactMap { $0 }
      return tree.shared.preloading(listings) { validate(known) } ? start : nil
    }
  }

  private func startGroup(
    of known: Distribution, since wanted: Instant, _ find: ([UInt64]) -> [Distribution],
    _ validate: @escaping Validate
  ) {
    let export = known.name.directory.exportID
    guard tree.shared.isFar(export), let served = tree.export(id: export) else { return }
    let now = operations.currentTime
    let isDue = known.isOlder(than: wanted) && served.isResponsive
    let since = min(
      now - REVALIDATE1args.cacheTime, max(wanted, now - served.definition.revalidateTime / 3))
    let due = find(state.withLock { $0.groups.recordUse(of: known.key, isDue: isDue, now: now) })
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
            _ = other.check(since: since) { validate(other) ? start : nil }
          }
        }
      }
    }
  }
}

extension DirectoryExport.Distribution {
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

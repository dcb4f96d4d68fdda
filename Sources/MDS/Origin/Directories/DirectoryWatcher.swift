import ClusterWire
import Coherence
import Exports
import Linux
import NFSServer
import NFSv4
import Support
import Synchronization
import Telemetry

/// Watches the distributed directories with inotify, and has them validated when they change.
package final class DirectoryWatcher: Sendable {
  /// The maximum number of objects that a LOCK compares with the file system. A higher value can
  /// delay a lock for longer, and invalidates fewer unchanged objects.
  private static let checksPerLock = 8

  private let operations: MetadataOperations<ExportTree>
  private let objects: DistributedDirectories
  private let validator: DirectoryValidator
  private let problems: ProblemTracker
  private let schedule: DirectoryExport.Schedule
  private let watchLimit: @Sendable () -> Int
  private let watch: InodeWatch
  /// Held while events are on their way from the kernel to the table.
  private let reading = Mutex(())

  init(
    operations: MetadataOperations<ExportTree>, objects: DistributedDirectories,
    validator: DirectoryValidator, problems: ProblemTracker,
    schedule: @escaping DirectoryExport.Schedule, watchLimit: @escaping @Sendable () -> Int
  ) {
    self.operations = operations
    self.objects = objects
    self.validator = validator
    self.problems = problems
    self.schedule = schedule
    self.watchLimit = watchLimit
    watch = InodeWatch(for: .changesInDirectories, limit: watchLimit)
  }

  var watchCount: Int { watch.count }

  // MARK: Watches

  /// Watches the directory of the object with this key; nil if inotify refuses.
  func startWatching(_ directory: ExportedObject, _ key: UInt64) -> InodeWatch.Watch? {
    do throws(InodeWatch.Refusal) {
      return try watch.add(directory, token: key)
    } catch {
      let limit = watchLimit()
      objects.withTable { table in
        table.unwatched.insert(key)
        table.refusal = (error.reason, limit)
      }
      return nil
    }
  }

  /// Reports the objects that lack a watch, and has them built again once the limit is raised.
  func checkUnwatched() {
    let (keys, refusal) = objects.withTable { ($0.unwatched, $0.refusal) }
    guard !keys.isEmpty else { return }
    guard watchLimit() > refusal.limit else {
      let problem = Problem(.directoriesUnwatched, subject: "inotify", detail: refusal.reason)
      return problems.report(problem, for: Problem.recurrence)
    }
    for known in objects.withTable({ $0.objects(among: keys) }) {
      objects.invalidate(known)
    }
  }

  // MARK: Events

  /// Checks directories as soon as inotify reports a change, instead of in the next round. Call it
  /// before the first object is built.
  package func startNotifications() { watch.onEvents { [weak self] in self?.readEvents() } }

  /// Takes the events from the kernel, and starts the checks that they require.
  func readEvents() {
    var unlinked: [(known: DistributedDirectory, fileids: [UInt64])] = []
    reading.withLock { _ in
      let changed = watch.takeChanged()
      unlinked = objects.withTable { $0.recordEvents(changed) }
    }
    let now = operations.currentTime
    for (known, fileids) in unlinked {
      // A busy file was changed by a client, which has waited for the peers.
      let isSafe = operations.directories.withLog { log in
        fileids.allSatisfy { log.isBusy($0, now: now) }
      }
      if !isSafe { validator.outdateNames(in: known) }
    }
    checkReported()
  }

  /// Logs every change that inotify has reported until now. Call it on a thread of `export`.
  ///
  /// It compares a few objects of that export with the file system. Any other object with events is
  /// invalidated unseen, because its file system may be stalled.
  package func logReported(on export: UInt32) {
    readEvents()
    var keys = objects.withTable { $0.unverifiedKeys }
    let own = objects.withTable { table in
      keys.compactMap { table.isBuilding($0) ? nil : table.distributed[$0] }
        .filter { $0.name.directory.exportID == export }
    }
    for known in own.prefix(Self.checksPerLock) where validator.validate(known, entries: true) {
      keys.remove(known.key)
    }
    operations.directories.logging { [keys, now = operations.currentTime] log in
      for key in keys {
        log.cancelBuild(of: key)
        log.log(key, now: now)
      }
    }
  }

  /// Starts to check the directories with events, except those that have to wait for a running
  /// build or check. The end of that calls this method again.
  func checkReported() {
    let exports = objects.withTable { $0.beginReportedChecks() }
    for (export, distributions) in exports {
      schedule(export) { [self] mayRun in
        // A file that is being written causes many events. Compare all entries at most once a
        // second. For other events, compare only the directory and leave its entries to
        // `DirectorySweeper`.
        for known in distributions where mayRun {
          let mayLackName =
            known.snapshot.listed != nil
            && objects.withTable { $0.unverifiedEvent(of: known.key) != nil }
          validator.validate(
            known, entries: !known.isBusy.exchange(true, ordering: .relaxed) || mayLackName)
        }
        objects.withTable { $0.endCheck(of: distributions, in: export) }
        checkReported()
      }
    }
  }

  /// Checks a watched directory at once, because a peer has relayed a call on it. Never blocks.
  ///
  /// inotify misses some changes, such as a new atime alone. A peer that has seen such a change in
  /// a reply cannot use the object, and would relay all calls in the directory until the sweep.
  package func checkRelayed(_ directory: NfsFh4) {
    let key = PROXY_SYNC.key(of: directory)
    if objects.withTable({ $0.recordRelayedCall(on: key) }) { checkReported() }
  }
}

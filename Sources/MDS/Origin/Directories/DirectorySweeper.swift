import ClusterWire
import Coherence
import Exports
import NFSServer
import NFSv4
import Support
import Synchronization

/// Validates the distributed directory objects periodically, and releases those that have been
/// invalidated or that no peer uses.
struct DirectorySweeper: Sendable {
  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let objects: DistributedDirectories
  private let validator: DirectoryValidator
  private let watcher: DirectoryWatcher
  private let remoteChecks: RemoteChecks
  private var shared: SharedFiles { operations.fileSystem.shared }

  init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    objects: DistributedDirectories, validator: DirectoryValidator, watcher: DirectoryWatcher,
    remoteChecks: RemoteChecks
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.objects = objects
    self.validator = validator
    self.watcher = watcher
    self.remoteChecks = remoteChecks
  }

  /// Releases invalidated directory objects, and returns the checks that are due, by export. Call
  /// it about once a second, but not on an event loop.
  /// - Parameter busy: the exports whose previous check is still running.
  func dueChecks(except busy: Set<UInt32> = []) -> [UInt32: Revalidator.Check] {
    watcher.readEvents()
    let now = operations.currentTime
    let sweep = operations.directories.withLog { $0.sweepInterval }
    releaseLogged(now: now)
    remoteChecks.expire(now: now)
    watcher.checkUnwatched()
    objects.suspect(takeRemounted())
    let due = objects.withTable { table in
      table.refusedUntil.expire(unusedFor: .seconds(600), now: now)
      return table.takeDue(except: busy, sweep: sweep, now: now)
    }
    return due.mapValues { distributions in
      { @Sendable [self] in
        for (known, isSuspect) in distributions where !endIfUnused(known) {
          known.isBusy.store(false, ordering: .relaxed)
          if isSuspect || known.snapshot.remote == nil { validator.validate(known, entries: true) }
        }
      }
    }
  }

  private func endIfUnused(_ known: DistributedDirectory) -> Bool {
    let now = operations.currentTime
    let time = shared.retentionTime(inExport: known.name.directory.exportID)
    let isUnused = operations.directories.withLog {
      known.isCurrent(in: $0)
        && ($0.holderCount == 0 || $0.isIdle(known.key, forAtLeast: time, now: now))
    }
    guard isUnused else { return false }
    // Peers drop their copies, so that the MDS need not keep checking who may have them.
    _ = serveRules.distributed.withdraw([
      FileID(hashing: ObjectID.named(known.name).wire).high
    ])
    known.isUnused.store(true, ordering: .relaxed)
    objects.invalidate(known)
    return true
  }

  private func releaseLogged(now: Instant) {
    let invalidated = operations.directories.withLog { $0.takeInvalidated() }
    let known = objects.withTable { table in
      invalidated.compactMap { key, isLogged in table.distributed[key].map { ($0, isLogged) } }
    }
    let ended = operations.directories.withLog { log in known.filter { !$0.0.isCurrent(in: log) } }
    // The packs of the other objects wait for the next pass, because there can be very many.
    let packs = ended.filter { $1 && !$0.isUnused.load(ordering: .relaxed) }.flatMap(\.0.packIDs)
    let due = objects.withTable { table in
      for (distribution, _) in ended { table.remove(distribution) }
      return table.takeDuePacks(adding: packs, now: now)
    }
    serveRules.distributed.suspect(due)
    withExtendedLifetime(ended) {}
  }

  /// Returns the directories that may list a mount point that has appeared or disappeared.
  private func takeRemounted() -> [UInt64] {
    let exports = operations.fileSystem.takeExportsWithChangedMounts()
    guard !exports.isEmpty else { return [] }
    let (all, building) = objects.withTable { ($0.distributed.map(\.value), $0.building) }
    return building
      + all.filter { exports.contains($0.name.directory.exportID) }.map(\.key)
  }
}

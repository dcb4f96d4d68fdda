import Exports
import NFSServer
import Support
import Synchronization

/// Finds out whether what clients and peers hold is still current, after changes that bypassed the
/// MDS. One rule covers delegated files, directory objects and cached files:
///
///     file system   is checked when                         and otherwise
///     local         inotify or a call suggests a change     periodically, for what inotify misses
///     remote        it is used, or a call suggests a change never: what is not used expires
///
/// Each check runs on the threads of its export, and only after the previous one has finished.
package final class Revalidator: Sendable {
  package typealias Check = @Sendable () -> Void

  /// The kinds run separately, so that a long check of directories does not delay a recall.
  private enum Kind {
    case delegations, directories, cachedFiles
  }

  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let delegations: ChangeWatch<ExportTree>
  private let directories: DirectoryExport
  private let threads: ExportThreads
  /// The exports in which each kind of check is running.
  private let running = Mutex<[Kind: Set<UInt32>]>([:])

  package init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    directories: DirectoryExport,
    threads: ExportThreads
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.directories = directories
    self.threads = threads
    delegations = ChangeWatch(operations: operations, sessions: operations.sessions)
  }

  /// Starts the checks that are due. Call it about once a second, from one queue.
  /// - Parameter onAll: called once every delegated file has been checked, and never if the round
  ///   misses one.
  package func begin(onAll: @escaping Check) {
    start(.delegations) { delegationChecks(except: $0, onAll: onAll) }
    start(.directories, directories.sweeper.dueChecks)
    start(.cachedFiles, fileChecks)
  }

  private func start(_ kind: Kind, _ due: (_ busy: Set<UInt32>) -> [UInt32: Check]) {
    for (export, check) in due(running.withLock { $0[kind] ?? [] }) {
      _ = running.withLock { $0[kind, default: []].insert(export) }
      threads.submit(UInt64(export)) { turn in
        if case .now = turn { check() }
        _ = self.running.withLock { $0[kind]?.remove(export) }
      }
    }
  }

  private func delegationChecks(except busy: Set<UInt32>, onAll: @escaping Check) -> [UInt32: Check]
  {
    let (files, isAll) = delegations.next()
    if files.isEmpty, isAll { onAll() }
    let unchecked = TableLock(Set(files.keys))
    var checks: [UInt32: Check] = [:]
    for (export, delegated) in files where !busy.contains(export) {
      checks[export] = { [delegations] in
        delegations.check(at: delegated)
        if unchecked.withLock({ $0.remove(export) != nil && $0.isEmpty }), isAll { onAll() }
      }
    }
    return checks
  }

  /// These withdraw files that were deleted or made private from the peers' caches.
  private func fileChecks(except busy: Set<UInt32>) -> [UInt32: Check] {
    let tree = operations.fileSystem
    var checks: [UInt32: Check] = [:]
    for check in DistributionCheck.due(under: serveRules, except: busy, now: operations.currentTime)
    {
      checks[check.export] = { [operations, directories] in
        guard check.run(hasPack: directories.packs.hasPack) else { return }
        operations.revoker.rulesChanged(in: [], stalled: tree.unresponsiveIDs)
      }
    }
    return checks
  }
}

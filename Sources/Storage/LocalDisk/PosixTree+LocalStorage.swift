import Exports
import NFSv4
import Telemetry

extension PosixTree: LocalStorage {
  package func reportLeaseBreaks(to handler: @escaping @Sendable (NfsFh4) -> Void) {
    localWriters.onLeaseBreak = handler
  }

  package func retireReplacedMounts() { monitor.retireReplacedMounts() }

  package func settleRemovedFiles() -> [ExportWork] {
    guard !removedFiles.isSettled else { return [] }
    removedFiles.settle()
    return registry.exports.map { export in
      ExportWork(in: export.id) { self.mountTracker.settleRemovedFiles(of: export) }
    }
  }

  package func releaseIdle(withMounts: Bool) -> [ExportWork] {
    cache.closeIdleReaders()
    let objects: [UInt32: [PosixObject]] = cache.localObjectsByExport
    // `objects` keeps them open until the threads of their exports release them.
    if withMounts { cache.evictUnused() }
    return registry.exports.compactMap { export in
      guard objects[export.id] != nil || withMounts && export.hasNestedMounts else { return nil }
      return ExportWork(in: export.id) {
        self.forgetRemoved(objects[export.id] ?? [])
        if withMounts { self.mountTracker.releaseIdleMounts(of: export) }
      }
    }
  }

  package func saveLocks(mayReclaim: Bool) { remoteLocks.stop(mayReclaim: mayReclaim) }

  package func settleSilentChanges() -> Bool {
    localWriters.settle()
    return silentChanges.tick()
  }

  package func checkExportPaths() { monitor.checkExportPaths() }

  package func checkFileSystems() -> (moved: Set<UInt32>, hasRetired: Bool) {
    for problem in monitor.checkFileSystems() {
      catalog.problems.report(problem, for: Problem.recurrence)
    }
    return (registry.takeExportsWithMovedMounts(), mountTracker.takeRetirement())
  }
}

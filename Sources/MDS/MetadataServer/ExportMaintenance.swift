import CLinux
import Dispatch
import Exports
import Glibc
import NFSServer
import NFSSessions
import Origin
import Support
import Synchronization

/// Closes unused descriptors, and notices when local processes release locks that clients wait for.
///
/// Each export is polled on its own threads, and only after its previous round has finished.
final class ExportMaintenance: Sendable {
  private let operations: MetadataOperations<ExportTree>
  private let sessions: SessionService
  private let threads: ExportThreads
  private let busy = Mutex<Set<UInt32>>([])
  private let busyWithCache = Mutex<Set<UInt32>>([])
  /// The number of rounds since the last client left; negative until the first client arrives.
  private let idleRounds = Atomic<Int>(-1)
  private let count = Atomic<UInt>(0)
  /// The process's number of page faults when it last returned freed memory.
  private let pageFaults = Atomic<Int>(0)

  init(
    operations: MetadataOperations<ExportTree>, sessions: SessionService, threads: ExportThreads
  ) {
    self.operations = operations
    self.sessions = sessions
    self.threads = threads
  }

  /// See `LocalStorage.settleRemovedFiles`.
  func settleRemovedFiles() {
    for work in operations.fileSystem.localStorage.flatMap({ $0.settleRemovedFiles() }) {
      threads.submit(UInt64(work.export)) { turn in
        if case .now = turn { work.run() }
      }
    }
  }

  /// See `LocalStorage.releaseIdle`.
  private func forgetIdle(withMounts: Bool) {
    let storage: [any LocalStorage] = operations.fileSystem.localStorage
    for work in storage.flatMap({ $0.releaseIdle(withMounts: withMounts) }) {
      guard busyWithCache.withLock({ $0.insert(work.export).inserted }) else { continue }
      threads.submit(UInt64(work.export)) { turn in
        if case .now = turn { work.run() }
        _ = self.busyWithCache.withLock { $0.remove(work.export) }
      }
    }
  }

  /// When the last client has left, closes the cached descriptors and returns freed memory to the
  /// operating system. Peers do not count as clients. This is repeated once, after the entries of
  /// the caches have expired.
  private func releaseCachesIfUnused() {
    let (peerCount, isHeld) = operations.withState {
      ($0.devices.servers.count, $0.delegations.count > 0)
    }
    let hasClients = isHeld || sessions.withTable { $0.clientCount } > peerCount
    guard !hasClients else { return idleRounds.store(0, ordering: .relaxed) }
    guard idleRounds.load(ordering: .relaxed) >= 0,
      [1, 45].contains(idleRounds.add(1, ordering: .relaxed).newValue)
    else { return }
    threads.submit(0) { [operations] turn in
      guard case .now = turn else { return }
      operations.fileSystem.releaseCachedDescriptors()
      clinux_return_freed_memory()
    }
  }

  /// Returns freed memory to the operating system if the process has taken new pages. Any thread
  /// may enlarge a table or fill a cache, so each of malloc's arenas would stay at its own peak.
  private func returnFreedMemory() {
    var usage = rusage()
    getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
    guard usage.ru_minflt - pageFaults.load(ordering: .relaxed) >= 256 else { return }
    pageFaults.store(usage.ru_minflt, ordering: .relaxed)
    DispatchQueue.global().async { clinux_return_freed_memory() }
  }

  /// Starts a round. Call it about once a second.
  func begin() {
    let number = count.wrappingAdd(1, ordering: .relaxed).newValue
    if number % 5 == 0 { forgetIdle(withMounts: number % 30 == 0) }
    if number % 30 == 0 { returnFreedMemory() }
    releaseCachesIfUnused()
    for export in operations.lockWaiters.exportsWithLockWaiters {
      guard busy.withLock({ $0.insert(export).inserted }) else { continue }
      threads.submit(UInt64(export)) { turn in
        defer { _ = self.busy.withLock { $0.remove(export) } }
        guard case .now = turn else { return }
        self.operations.lockWaiters.poll(in: export)
      }
    }
  }
}

import CLinux
import NIOPosix
import PeerCache
import Supervision
import Synchronization
import Telemetry

extension Problem.Kind {
  static let codeNotLocked = Self(
    "code_not_locked",
    summary: "memory is short and the peer cannot keep its code in it, so mounts can stall",
    remedy: "set LimitMEMLOCK=infinity for the service, or start the peer with CAP_SYS_RESOURCE")
}

/// Keeps a peer responsive when other programs fill its host's memory.
final class MemoryMonitor: Sendable {
  private let exchange: BlockExchange
  private let threads: NIOThreadPool
  private let problems: ProblemTracker
  private let hasTriedLock = Atomic(false)
  private let lockError = Mutex<String?>(nil)
  private let wasShort = Atomic(false)

  init(exchange: BlockExchange, threads: NIOThreadPool, problems: ProblemTracker) {
    self.exchange = exchange
    self.threads = threads
    self.problems = problems
  }

  /// Call it about once a second.
  func tick(hasMounts: Bool) {
    if hasMounts, !hasTriedLock.exchange(true, ordering: .relaxed) {
      threads.submit { [self] _ in
        do { try ResidentCode.lock() } catch { lockError.withLock { $0 = "\(error)" } }
      }
    }
    guard let host = HostMemory.read() else { return }
    exchange.held.fitMemory(spareBytes: host.spareBytes)
    let isNews = wasShort.exchange(host.isShort, ordering: .relaxed) != host.isShort
    // Small blocks come from malloc. Trimming at every tick would cost the relay its buffers.
    if host.isShort, isNews { threads.submit { _ in clinux_return_freed_memory() } }
    if hasMounts, host.isShort, let error = lockError.withLock({ $0 }) {
      problems.report(
        Problem(.codeNotLocked, subject: "this host", detail: error), for: Problem.recurrence)
    }
  }
}

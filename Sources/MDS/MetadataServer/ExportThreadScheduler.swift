import NFSServer
import NIOCore
import Origin

/// Runs the NFS server's blocking work on `ExportThreads`.
struct ExportThreadScheduler: ExportScheduler {
  let threads: ExportThreads
  let loop: any EventLoop

  /// Retries for as long as the export is unresponsive.
  func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void) {
    threads.submit(UInt64(export)) { turn in
      switch turn {
      case .now: work()
      case .silent: loop.scheduleTask(in: .seconds(5)) { runOnExportThread(export, work) }
      // The server is stopping, and process exit makes the work unnecessary.
      case .never: break
      }
    }
  }
}

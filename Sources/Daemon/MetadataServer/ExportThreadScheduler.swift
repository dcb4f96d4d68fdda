import NFSServer
import NIOCore
import Origin

/// Runs the NFS server's blocking work on `ExportThreads`.
struct ExportThreadScheduler: ExportScheduler {
  let threads: ExportThreads
  let copying: ExportThreads
  let loop: any EventLoop

  func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void) {
    run(work, at: UInt64(export), threads)
  }

  func runInBackground(_ queue: UInt64, _ work: @escaping @Sendable () -> Void) {
    run(work, at: queue, copying)
  }

  /// Runs `body` on an export's threads, retrying for as long as the export is unresponsive.
  private func run(
    _ body: @escaping @Sendable () -> Void, at export: UInt64, _ threads: ExportThreads
  ) {
    threads.submit(export) { turn in
      switch turn {
      case .now: body()
      case .silent: loop.scheduleTask(in: .seconds(5)) { run(body, at: export, threads) }
      // The server is stopping, and process exit makes the work unnecessary.
      case .never: break
      }
    }
  }
}

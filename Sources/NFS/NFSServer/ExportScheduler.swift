/// Runs work that may block on a file system, so that a hung export delays only its own clients.
public protocol ExportScheduler: Sendable {
  /// Runs `work` on a thread that serves the export with this ID.
  func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void)
}

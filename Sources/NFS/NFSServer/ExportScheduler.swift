/// Runs work that may block on a file system, so that a hung export delays only its own clients.
public protocol ExportScheduler: Sendable {
  /// Runs `work` on a thread that serves the export with this ID.
  func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void)
}

/// The queue for work on the files of two exports. Different exports get a queue of their own,
/// because either of them may hang.
func exportQueue(between saved: UInt32, _ current: UInt32) -> UInt64 {
  saved == current ? UInt64(current) : UInt64(saved) << 32 | UInt64(current)
}

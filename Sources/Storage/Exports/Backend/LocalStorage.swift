import NFSv4
import Support

/// Work that may block on an export's file system, so that it belongs on that export's threads.
package struct ExportWork: Sendable {
  package let export: UInt32
  package let run: @Sendable () -> Void

  package init(in export: UInt32, run: @escaping @Sendable () -> Void) {
    self.export = export
    self.run = run
  }
}

/// A back end whose file systems are mounted on this host. It holds descriptors, and shares its
/// files with local processes, so it needs more maintenance than `StorageBackend` provides for.
///
/// Methods may block, unless they say otherwise.
package protocol LocalStorage: Sendable {
  /// Sets what is called when a local process waits to write a file that has a read lease. No
  /// leases are taken before. Never blocks.
  func reportLeaseBreaks(to handler: @escaping @Sendable (NfsFh4) -> Void)
  /// Stops serving file systems below the exports that were unmounted, moved out or mounted over.
  func retireReplacedMounts()
  /// Releases the removed files that were preserved across a restart, except those that clients
  /// have open again. Call it after the grace period. Only the first call has an effect.
  func settleRemovedFiles() -> [ExportWork]
  /// Closes idle cached descriptors, which would otherwise pin removed files and mounts.
  func releaseIdle(withMounts: Bool) -> [ExportWork]
  /// Stores what the next run needs to let clients reclaim locks. Call it after the last request.
  /// - Parameter mayReclaim: whether a client may still reclaim a lock of the previous run.
  func saveLocks(mayReclaim: Bool)

  // MARK: About once a second

  /// Releases expired lookups and access checks. Never blocks.
  func expireCaches(now: Instant)
  /// Ends the versions that local writers or failed write-backs have changed without a new ctime.
  /// - Returns: whether many versions may have ended since the last call.
  func settleSilentChanges() -> Bool
  /// Reports exports whose path leads elsewhere now, and finds those that do not respond.
  func checkExportPaths()
  /// Reports the problems of the file systems in use.
  /// - Returns: the exports in which a mount has moved since the last call, and whether a file
  ///   system has left service. The caller must revoke the state that is no longer allowed.
  func checkFileSystems() -> (moved: Set<UInt32>, hasRetired: Bool)
}

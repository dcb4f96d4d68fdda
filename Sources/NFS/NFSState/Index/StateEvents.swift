import NFSv4

/// The ranges that a removed lock state held.
public struct ReleasedLocks: Sendable {
  public let file: NfsFh4
  public let owner: StateidOther
  public let spans: [FileLocks.Span]
}

/// Side effects of a call on the state tables, to be handled after the lock is released.
public struct StateEvents<OpenFile: Sendable>: Sendable {
  /// Files whose conflicts are gone, so that waiting operations can be retried.
  public var cleared: [NfsFh4] = []
  /// Removed lock states whose ranges must be unlocked in the kernel.
  public var releasedLocks: [ReleasedLocks] = []
  /// Notifications for lock waiters. Send them after handling `releasedLocks`.
  public var notices: [LockNotice] = []
  /// Open files to close. Closing a removed file can block while its blocks are freed.
  public var closed: [OpenFile] = []
  /// Devices to delete from clients' caches, now that none of their layouts names them.
  public var forgotten: [DeviceNotice] = []

  var isEmpty: Bool {
    cleared.isEmpty && releasedLocks.isEmpty && notices.isEmpty && closed.isEmpty
      && forgotten.isEmpty
  }
}

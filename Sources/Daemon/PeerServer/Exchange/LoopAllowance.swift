import Support

/// A budget for verifying blocks directly on the event loop that received them.
///
/// Passing a block to another thread and back costs two context switches, and adds latency.
/// However, the loop also has READs to serve, and one CPU cannot keep up with a fast link.
/// Work beyond about a tenth of a loop's time therefore goes to the thread pool.
struct LoopAllowance: Sendable {
  private static let period = Duration.milliseconds(50)
  /// About 5 ms of SHA-256 on a processor without SHA instructions.
  private static let periodBytes = 1280 << 10

  private var since = Instant.zero
  private var usedBytes = 0

  /// Charges a block of `byteCount` uncompressed bytes to the budget.
  /// - Returns: false, without charging, if the block does not fit.
  mutating func take(_ byteCount: Int, now: Instant) -> Bool {
    if now - since >= Self.period { (since, usedBytes) = (now, 0) }
    guard byteCount <= Self.periodBytes - usedBytes else { return false }
    usedBytes += byteCount
    return true
  }
}

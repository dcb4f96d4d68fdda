import Logging
import Support
import Synchronization

/// Postpones a shutdown while the node has mounts of this peer, because those can neither be used
/// nor unmounted without it.
final class UnmountWait: Sendable {
  /// It outlasts the 90 seconds that systemd gives a job to end before it kills the job. The
  /// unit's TimeoutStopSec= must be longer.
  static let defaultLimit = Duration.seconds(100)

  private struct Source {
    var hasMounts: @Sendable () -> Bool = { false }
  }

  private let source = Mutex(Source())

  /// Until this is called, there are no mounts.
  func watch(_ hasMounts: @escaping @Sendable () -> Bool) {
    source.withLock { $0.hasMounts = hasMounts }
  }

  /// Returns when there are no mounts, `limit` has passed or the task is cancelled.
  func wait(limit: Duration = defaultLimit, logger: Logger) async {
    let hasMounts = source.withLock { $0 }.hasMounts
    let end = MonotonicClock.now() + limit
    guard hasMounts() else { return }
    logger.notice(
      "serving until this node's mounts are gone; unmount them, or send SIGINT to stop at once",
      metadata: ["limit_seconds": "\(limit.components.seconds)"])
    while hasMounts(), (try? await Task.sleep(for: .milliseconds(100))) != nil {
      guard MonotonicClock.now() >= end else { continue }
      return logger.warning("stopping with mounts, which block until this peer is started again")
    }
  }
}

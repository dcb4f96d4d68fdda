import Linux
import NFSv4
import Support
import Synchronization

/// Tells for how long a program on a filer can change a file without moving its ctime.
///
/// Only the first store to a mapped page moves the ctime, until the page is written back.
final class WriteBackClock: Sendable {
  /// Linux starts to write a page back within 35 seconds by default. A longer time allows for
  /// busier filers, and makes the MDS read new files again for longer.
  static let delay = Duration.seconds(60)
  /// The error of a timestamp. FAT counts in steps of two seconds.
  private static let slackSeconds = 3.0

  /// The seconds by which the filer's clock is behind this host's, as far as that has shown.
  private let lag = Mutex(0.0)

  /// Reads the filer's clock from a timestamp that has advanced since the previous attributes.
  func observe(_ status: FilerStatus, after previous: FilerObject.Snapshot) {
    // A program can set the access time, but not without moving the ctime.
    let stamp = status.changed == previous.status.changed ? \FilerStatus.accessed : \.changed
    let (old, new) = (previous.status[keyPath: stamp], status[keyPath: stamp])
    guard (new.seconds, new.nseconds) > (old.seconds, old.nseconds) else { return }
    let most = Self.age(of: new)
    let least = most - (MonotonicClock.now() - previous.ticket.sentAt) / .seconds(1)
    lag.withLock { $0 = max(0, least - Self.slackSeconds, min($0, most + Self.slackSeconds)) }
  }

  /// Returns for how much longer a file may have pages that take stores unnoticed; nil if it has
  /// none.
  func remainingTime(of seen: FilerObject.Snapshot) -> Duration? {
    guard seen.status.type == .NF4REG, let (time, seenAt) = seen.foreignChange else { return nil }
    // The time since the sighting bounds the wait if the filer's clock is ahead.
    let age = max(
      Self.age(of: time) - lag.withLock { $0 }, (MonotonicClock.now() - seenAt) / .seconds(1))
    return age < Self.delay / .seconds(1) ? Self.delay - .seconds(age) : nil
  }

  private static func age(of time: Nfstime4) -> Double {
    let now = HostClock.coarse
    return Double(now.seconds) - Double(time.seconds)
      + (Double(now.nanoseconds) - Double(time.nseconds)) / 1e9
  }
}

import Logging
import PeerDirectories
import Support

/// Why a client with a layout was sent back to the MDS. docs/operate/troubleshooting.md explains
/// each value.
package enum ReadFallback: String, CaseIterable, Sendable {
  case outdatedLayout = "outdated_layout"
  case noLease = "no_lease"
  case noGrant = "no_grant"
  case grantEnded = "grant_ended"
  case fileChanged = "file_changed"
  case blockUnavailable = "block_unavailable"
  case timeout
}

/// Why a mount's call was relayed to the MDS. docs/operate/troubleshooting.md explains each value.
package enum RelayReason: String, CaseIterable, Sendable {
  case session
  case endedSession = "ended_session"
  case operation
  case firstUse = "first_use"
  case noLease = "no_lease"
  case draining
  case noDirectory = "no_directory"
  case changed
  case revalidation
  case permissions
  case `private`
  case largeFile = "large_file"
  case loneReader = "lone_reader"
  case openAtMDS = "open_at_mds"
  case notCacheable = "not_cacheable"
  case blockUnavailable = "block_unavailable"
  case timeout
  /// A call of the peer's own, in a client's session.
  case renewal

  /// Whether a healthy peer relays calls for this reason all the time.
  var isRoutine: Bool {
    switch self {
    case .session, .operation, .firstUse, .renewal, .largeFile, .openAtMDS, .revalidation,
      .loneReader:
      true
    default: false
    }
  }

  /// - Returns: nil if the peer answers the OPEN.
  init?(_ decision: OpenPolicy.Decision) {
    switch decision {
    case .answer: return nil
    case .notRegular: self = .operation
    case .tooLarge: self = .largeFile
    case .wantsDelegation, .written: self = .openAtMDS
    }
  }

  init(_ fallback: ReadFallback) {
    switch fallback {
    case .outdatedLayout, .noLease: self = .noLease
    case .noGrant: self = .notCacheable
    case .grantEnded, .fileChanged: self = .changed
    case .blockUnavailable: self = .blockUnavailable
    case .timeout: self = .timeout
    }
  }
}

/// Counts and logs why calls went to the MDS instead of being answered here.
package final class Fallbacks<
  Reason: RawRepresentable<String> & CaseIterable & Hashable & Sendable
>:
  Sendable
{
  private struct Tally: Sendable {
    var count = 0
    var nextLine = Instant.zero

    /// - Returns: the count, if it is time to log it.
    mutating func add(now: Instant) -> Int? {
      count += 1
      guard nextLine <= now else { return nil }
      nextLine = now + Fallbacks.logInterval
      return count
    }
  }

  /// The minimum time between two log lines for one reason.
  private static var logInterval: Duration { .seconds(60) }

  private let tallies = TableLock([Reason: Tally]())
  private let message: Logger.Message
  private let logger: Logger

  init(_ message: Logger.Message, logger: Logger) {
    self.message = message
    self.logger = logger
  }

  /// The number of fallbacks for each reason.
  package var counts: [(String, Int)] {
    tallies.withLock { tallies in Reason.allCases.map { ($0.rawValue, tallies[$0]?.count ?? 0) } }
  }

  package var total: Int { counts.reduce(0) { $0 + $1.1 } }

  /// - Parameter level: the level of the log line.
  func record(_ reason: Reason, level: Logger.Level = .info) {
    let now = MonotonicClock.now()
    let loggedCount = tallies.withLock { $0[reason, default: Tally()].add(now: now) }
    guard let loggedCount else { return }
    logger.log(
      level: level, message, metadata: ["reason": "\(reason.rawValue)", "count": "\(loggedCount)"])
  }
}

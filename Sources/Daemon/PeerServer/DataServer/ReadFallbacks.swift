import Logging
import Support

/// Counts and logs why clients with layouts were sent back to the MDS.
final class ReadFallbacks: Sendable {
  /// The label of the counter. docs/guides/troubleshooting.md explains each value.
  enum Reason: String, CaseIterable, Sendable {
    case outdatedLayout = "outdated_layout"
    case noLease = "no_lease"
    case noGrant = "no_grant"
    case grantEnded = "grant_ended"
    case fileChanged = "file_changed"
    case blockUnavailable = "block_unavailable"
    case timeout
    case unsupportedCall = "unsupported_call"
  }

  private struct Tally: Sendable {
    var count = 0
    var nextLine = Instant.zero
  }

  /// The minimum time between two log lines for one reason.
  private static let logInterval = Duration.seconds(60)

  private let tallies = TableLock([Reason: Tally]())
  private let logger: Logger

  init(logger: Logger) { self.logger = logger }

  /// The number of fallbacks for each reason.
  var counts: [(String, Int)] {
    tallies.withLock { tallies in Reason.allCases.map { ($0.rawValue, tallies[$0]?.count ?? 0) } }
  }

  func record(_ reason: Reason) {
    let now = MonotonicClock.now()
    let loggedCount = tallies.withLock { tallies -> Int? in
      tallies[reason, default: Tally()].count += 1
      guard let tally = tallies[reason], tally.nextLine <= now else { return nil }
      tallies[reason]?.nextLine = now + Self.logInterval
      return tally.count
    }
    guard let loggedCount else { return }
    logger.info(
      "refused a READ, so the client reads from the MDS; the troubleshooting guide has the reasons",
      metadata: ["reason": "\(reason.rawValue)", "count": "\(loggedCount)"])
  }
}

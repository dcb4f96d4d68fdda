import ClusterWire
import Support

/// Decides whether a peer may answer from the object of a remote directory, which the MDS checks
/// only on request.
package struct Revalidation: Sendable {
  /// What a call uses the object for.
  package enum Use: Sendable {
    /// Names or attributes, from which a client learns the current version.
    case metadata
    /// The data of the version that the client has opened.
    case data
    /// Nothing that the client sees.
    case none
  }

  /// What the call must do.
  package enum NextStep: Hashable, Sendable {
    case answer
    /// It waits for a check that begins at this time or later.
    case ask(since: Instant)
    /// No check of the whole directory could be recent enough, so the MDS checks just this file.
    case relay
  }

  /// Linux's `acregmin`, for which a client trusts its own copy of an open file.
  private static let shortTime = Duration.seconds(3)

  /// The export's `revalidate_seconds`.
  private let time: Duration
  /// The MDS's last check began no earlier than this.
  private var checkedAt: Instant?
  /// When the peer last asked for a check that no call waits for.
  private var askedAt: Instant?
  /// Whether a call has found an entry to be outdated or unstable since then.
  package var isSuspect = false

  package init(seconds: UInt32) { time = .seconds(seconds) }

  /// The object includes all changes before this time.
  package var currentAt: Instant? { checkedAt.map { $0 - REVALIDATE1args.cacheTime } }

  package mutating func recordCheck(at start: Instant) {
    checkedAt = max(start, checkedAt ?? start)
    isSuspect = false
  }

  /// Whether a share of `revalidate_seconds` has passed since the last check, and the peer has not
  /// just asked for another.
  package func isDue(after share: Double, now: Instant) -> Bool {
    time > .zero && checkedAt.map { now - $0 >= time * share } != false
      && askedAt.map { now - $0 >= time / 3 } != false
  }

  /// Records that the peer asks for a check ahead of time, and returns how old that may be.
  package mutating func beginRenewal(now: Instant) -> Instant {
    askedAt = now
    return now - time / 3
  }

  /// - Parameter point: when the node was last granted a lock or told that a file is stale.
  package func verdict(for use: Use, arrival: Instant, after point: Instant?, now: Instant)
    -> NextStep
  {
    let time = isSuspect ? min(time, Self.shortTime) : time
    var since = arrival - time
    switch use {
    case .none: return .answer
    case .data: since = arrival - max(time, Self.shortTime)
    case .metadata:
      if let point { since = max(since, point + REVALIDATE1args.cacheTime) }
      if time == .zero || now < since { return .relay }
    }
    return checkedAt.map { $0 >= since } == true ? .answer : .ask(since: since)
  }
}

import Support

/// Schedules the pulls from one member.
///
///     exact → differs → (grace) → due → pulling → exact
///                                  ↑        │
///                                  └ wait ←─┘ failed, or still not exact: twice as long each time
struct PullSchedule: Sendable {
  /// The delay between detecting a mismatch and a pull, during which reordered deltas may still
  /// arrive. It is stretched by up to a factor of two, so that members do not all pull together.
  private static let grace = Duration.milliseconds(500)
  /// The maximum retry delay after a failed pull. The delay starts at twice `grace` and doubles.
  private static let backoffCeiling = Duration.seconds(60)
  /// The delay before pulling again from a member whose claims exceeded a memory limit.
  private static let clippedRetry = Duration.seconds(300)
  /// The time after which an unfinished pull no longer prevents another.
  private static let timeout = SyncPull.timeLimit * 2

  /// The number of 256ths by which the grace period is extended.
  private let stagger: UInt8
  /// When the view began to differ from the member's summary.
  private var differsSince: Instant?
  /// The earliest retry after a failed pull.
  private var notBefore: Instant = .zero
  /// When the current pull began.
  private var pullingSince: Instant?
  /// The number of consecutive pulls that did not produce an exact view.
  private var failures = 0

  init(stagger: UInt8) { self.stagger = stagger }

  /// When the next pull is due, or nil if none is needed.
  var due: Instant? {
    guard let differsSince else { return nil }
    let due = max(differsSince + Self.grace * (256 + Int(stagger)) / 256, notBefore)
    return pullingSince.map { max(due, $0 + Self.timeout) } ?? due
  }

  /// Records the result of comparing the view with the member's summary.
  mutating func compared(isExact: Bool, now: Instant) {
    if isExact {
      differsSince = nil
      failures = 0
      notBefore = .zero
    } else if differsSince == nil {
      differsSince = now
    }
  }

  mutating func begin(now: Instant) { pullingSince = now }

  /// Records the end of a pull. Call ``compared(isExact:now:)`` first.
  mutating func end(isClipped: Bool, now: Instant) {
    pullingSince = nil
    guard differsSince != nil else { return }
    failures += 1
    let backoff = min(Self.grace * (1 << min(failures, 20)), Self.backoffCeiling)
    notBefore = now + (isClipped ? Self.clippedRetry : backoff)
  }
}

import Support

/// A clock that does not advance while the process is stalled.
///
/// A process that was suspended or starved of CPU must not conclude that other members are dead.
/// When a call arrives well after its deadline, the lost time is excluded from all deadlines. Work
/// that is due is also deferred briefly, once, so that datagrams waiting in the socket are
/// processed first.
struct LocalClock: Sendable {
  /// The time of the last call on the caller's clock.
  private(set) var outer: Instant
  /// The time of the last call on this clock.
  private(set) var inner: Instant
  /// Whether due work was deferred and no tick has been on time since.
  private var hasDeferred = false

  init(now: Instant) {
    outer = now
    inner = now
  }

  /// Advances the clock to `now`. It never moves backwards.
  /// - Parameters:
  ///   - due: the deadline that the caller was given.
  ///   - allowed: the tolerated lateness.
  ///   - isTick: whether this is the call that the deadline was for.
  /// - Returns: whether the call was later than tolerated.
  mutating func advance(
    to now: Instant, due: Instant, allowed: Duration, isTick: Bool
  ) -> Bool {
    guard now > outer else { return false }
    let isLate = now - max(due, outer) > allowed
    if isLate {
      inner += max(.zero, due - outer - (hasDeferred ? .zero : allowed))
      hasDeferred = true
    } else {
      inner += now - outer
      if isTick { hasDeferred = false }
    }
    outer = now
    return isLate
  }

  /// Converts a time on this clock to the caller's clock, assuming no further stalls.
  func outer(_ time: Instant) -> Instant { outer + (time - inner) }
}

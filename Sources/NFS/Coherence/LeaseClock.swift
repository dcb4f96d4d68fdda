import Support
import Synchronization

/// Tracks how long a data server may serve without hearing from the MDS. The lease runs from the
/// time the last request with a successful SEQUENCE was *sent*, minus `margin`. The MDS starts the
/// lease when it receives the request, so its lease ends later.
package final class LeaseClock: Sendable {
  private struct State {
    var lastSent: Instant?
    var lease: Duration?
    /// The upper bound of `validUntil`.
    var limit = Int64.max
  }

  /// The fraction by which the lease is shortened here. Clocks steered by NTP can drift apart by
  /// 0.1% (500 ppm each), and the MDS's clock may be the faster one.
  package static let margin = 1.0 / 200

  private let state = Mutex(State())
  /// The expiry time in nanoseconds of the caller's monotonic clock; 0 if there is no lease.
  private let validUntil = Atomic<Int64>(0)

  package init() {}

  /// Whether the lease is valid.
  package func isValid(now: Instant) -> Bool {
    Self.nanoseconds(now) < validUntil.load(ordering: .acquiring)
  }

  /// Returns the remaining lease time, or zero if the lease has expired.
  package func timeLeft(now: Instant) -> Duration {
    .nanoseconds(max(0, validUntil.load(ordering: .acquiring) - Self.nanoseconds(now)))
  }

  /// Records that a request sent at `sentAt` renewed the lease.
  package func renewed(sentAt: Instant) {
    state.withLock { state in
      state.lastSent = max(state.lastSent ?? sentAt, sentAt)
      publish(state)
    }
  }

  /// Records the lease time that the MDS reported.
  package func setLease(seconds: UInt32) {
    state.withLock { state in
      state.lease = .seconds(Int64(seconds))
      publish(state)
    }
  }

  /// Ends the lease because the session was lost.
  package func end() {
    state.withLock { state in
      state = State()
      publish(state)
    }
  }

  /// Sets or removes a cap that prevents renewals from extending the lease beyond its current end.
  func setCapped(_ isCapped: Bool) {
    state.withLock { state in
      state.limit = isCapped ? validUntil.load(ordering: .acquiring) : .max
      publish(state)
    }
  }

  /// When the last successful renewal was sent.
  package var lastRenewal: Instant? { state.withLock { $0.lastSent } }

  private func publish(_ state: State) {
    guard let sent = state.lastSent, let lease = state.lease else {
      return validUntil.store(0, ordering: .releasing)
    }
    validUntil.store(
      min(state.limit, Self.nanoseconds(sent + lease * (1 - Self.margin))), ordering: .releasing)
  }

  /// Converts to whole nanoseconds, saturating on overflow.
  private static func nanoseconds(_ time: Instant) -> Int64 {
    let (seconds, attoseconds) = time.sinceOrigin.components
    let (product, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
    return overflow ? (seconds < 0 ? .min : .max) : product + attoseconds / 1_000_000_000
  }
}

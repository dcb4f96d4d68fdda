import NFSv4
import Support

/// A peer's side of the `DirectoryLog`. It decides when the peer has a lease, which position it may
/// acknowledge, and whether the reply to a mount's call may still be sent.
///
///     apply → `hasEarlierCalls` becomes false → their replies are delivered → acknowledge
package struct DirectoryFollower: Sendable {
  /// An NFS call in progress from a client that mounts this peer.
  package struct Call: Sendable {
    fileprivate let generation: UInt64
    /// The `term` of the first lease under which the call can use directory objects.
    fileprivate let term: Int
  }

  /// The lease. It may be read without the lock that guards this value.
  package let clock: LeaseClock
  /// The position that the peer may acknowledge.
  package private(set) var acknowledged = (epoch: UInt64(0), position: UInt64(0))
  /// The number of lost sessions. A reply must be ignored if this has changed since its request.
  package private(set) var resets = 0
  /// Incremented whenever a new lease starts after a gap.
  private var term = 0
  /// Counts the replies that changed the log.
  private var generation: UInt64 = 0
  /// The number of running calls, by the generation in which they began.
  private var calls: [UInt64: Int] = [:]

  package init(clock: LeaseClock) { self.clock = clock }

  // MARK: The log

  /// Applies a reply to PROXY_SYNC.
  /// - Returns: whether it has to be acknowledged.
  package mutating func apply(
    _ reply: PROXY_SYNC4resok, sentAt: Instant, now: Instant, to cache: inout DirectoryCache
  ) -> Bool {
    let wasValid = clock.isValid(now: now)
    guard cache.apply(reply) else {
      acknowledged = (0, 0)
      clock.end()
      return false
    }
    // In a new epoch, the peer's copy of the log is incomplete until a reply grants a lease.
    if reply.epoch != acknowledged.epoch { clock.end() }
    if reply.leaseSeconds > 0 {
      if !wasValid { term += 1 }
      clock.setLease(seconds: reply.leaseSeconds)
      clock.renewed(sentAt: sentAt)
    }
    guard (reply.epoch, reply.position) != acknowledged else { return false }
    generation += 1
    return true
  }

  /// Whether a call that began before the log last changed is still running.
  package var hasEarlierCalls: Bool { calls.keys.contains { $0 < generation } }

  /// Lets the next request acknowledge a reply that has been applied.
  package mutating func acknowledge(_ reply: PROXY_SYNC4resok) {
    acknowledged = (reply.epoch, reply.position)
  }

  /// Ends the lease, because the session that it belongs to has ended.
  package mutating func end(_ cache: inout DirectoryCache) {
    resets += 1
    acknowledged = (0, 0)
    clock.end()
    cache.reset()
  }

  // MARK: NFS calls from clients that mount this peer

  /// Records the start of a call. Later log entries are not acknowledged until it has ended.
  package mutating func beginCall(now: Instant) -> Call {
    calls[generation, default: 0] += 1
    return Call(generation: generation, term: clock.isValid(now: now) ? term : term + 1)
  }

  /// Whether a call's reply may be sent. It may not if a lease expired during the call, even a
  /// lease that began after the call did, because the call may have used stale directory objects.
  package func mayReply(to call: Call, now: Instant) -> Bool {
    term < call.term || term == call.term && clock.isValid(now: now)
  }

  /// Records that the reply to a call has been written to its connection, or never will be.
  package mutating func endCall(_ call: Call) {
    let left = (calls[call.generation] ?? 1) - 1
    calls[call.generation] = left == 0 ? nil : left
  }
}

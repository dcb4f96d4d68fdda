import Support

/// What a peer has observed of another peer that it sends requests to. All timeouts for that peer
/// derive from its measured reply time, as TCP's retransmission timer does (RFC 6298).
///
///     no data for a third of the timeout ─▶ STATUS ─▶ nothing until the timeout: unresponsive
///                                             │ "you are not waiting in my queues"
///                                             ▼
///                                  no data for three timeouts: stalled
///
/// A source that is waiting itself says so, and watches its own source. Only the direct child of a
/// failed member therefore looks for another parent.
struct SourceHealth: Sendable {
  /// What to do about a source whose replies are outstanding.
  enum Liveness {
    case wait, probe, unresponsive, stalled
  }

  /// At least this many new bytes count as part of a block rather than as a control reply.
  private static let partialBlockBytes: UInt64 = 2048

  /// When anything last arrived, and the total bytes received by then.
  private(set) var heardAt = Instant.zero
  private var byteCount: UInt64 = 0
  /// When the source last delivered something, or confirmed that requests are in its queues.
  private var progressAt = Instant.zero
  /// When the source last sent a block that was wanted.
  var deliveredAt: Instant?
  /// When the source was first skipped, if it has made no progress since.
  var failingSince: Instant?
  /// When the source was last skipped for a fault that may pass.
  var skippedAt: Instant?
  /// The rate of all data from the source, including parts of blocks.
  var rate = RecentRate()
  /// When the outstanding STATUS was sent.
  private var probedAt: Instant?
  /// Whether the last reply to STATUS, with no progress since, was negative.
  private var isIdle = false
  /// The decaying maximum of the reply times to STATUS, which include queueing on the link.
  private var replyTime = Duration.zero

  mutating func heard(at time: Instant, byteCount total: UInt64) {
    heardAt = max(heardAt, time)
    if total &- byteCount >= Self.partialBlockBytes { progressed(at: time) }
    // A new connection resets `total`, so it can be less than `byteCount`.
    rate.bytes &+= Int(truncatingIfNeeded: total - min(total, byteCount))
    byteCount = total
  }

  mutating func progressed(at time: Instant) {
    heardAt = max(heardAt, time)
    progressAt = max(progressAt, time)
    if let since = failingSince, time >= since { failingSince = nil }
    isIdle = false
  }

  /// Records the end of a STATUS call. `isQueued` is nil if there was no reply.
  /// - Returns: whether anything has arrived from the source since the call was sent.
  mutating func probeEnded(isQueued: Bool?, now: Instant) -> Bool {
    guard let sentAt = probedAt.take() else { return true }
    guard let isQueued else { return heardAt > sentAt }
    replyTime = min(Timing.replyLimit, max(now - sentAt, replyTime - replyTime / 8))
    heardAt = now
    isIdle = true
    if isQueued { progressed(at: now) }
    return true
  }

  /// - Parameters:
  ///   - since: when the oldest outstanding request was sent.
  ///   - least: the lower bound of the timeout.
  mutating func check(since: Instant, least: Duration, now: Instant) -> Liveness {
    let timeout = max(least, min(Timing.replyLimit, replyTime * 3))
    if let probedAt {
      return now - max(since, probedAt, heardAt) > timeout * 2 / 3 ? .unresponsive : .wait
    }
    let waited = now - max(since, progressAt)
    if isIdle, waited >= timeout * 3 { return .stalled }
    guard waited >= timeout / 3 else { return .wait }
    probedAt = now
    return .probe
  }
}

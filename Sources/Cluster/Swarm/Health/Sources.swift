import Support

/// The health of the peers that this one sends requests to, and which of them it skips.
///
/// A busy peer, a broken connection and a dead peer look the same at first. Other peers therefore
/// replace a source immediately, but the MDS does so only after ``Timing/busyLimit``. Until then
/// the source is *excused*: it is still asked for the blocks that no other peer has.
struct Sources: Sendable {
  /// Why a source is skipped, in order of severity.
  enum Fault: Comparable, Sendable {
    /// It is used again as soon as it replies.
    case unresponsive
    /// A call failed, or the source replies without sending data.
    case failed
    /// It cannot be reached, or has had one of the lesser faults for `Timing.busyLimit`.
    case lost
    /// It kept a reader waiting for `Timing.waitLimit`.
    case overdue
    case corrupt

    /// How long the source is skipped.
    var backoff: Duration {
      switch self {
      case .unresponsive, .failed, .lost: Timing.failureBackoff
      case .overdue: Timing.memory
      case .corrupt: Timing.quarantine
      }
    }
  }

  /// When this process last continued after a time in which it did not run. Replies may have
  /// arrived meanwhile without being read, so silence counts only from then on.
  var resumedAt = Instant.zero
  private var health = BoundedCache<MemberID, SourceHealth>(capacity: 4096)
  private var faults: [MemberID: (fault: Fault, until: Instant)] = [:]

  var skipped: some Collection<MemberID> { faults.keys }

  func isSkipped(_ member: MemberID) -> Bool { faults[member] != nil }

  /// Returns whether a member is skipped, but still preferred to the MDS.
  func isExcused(_ member: MemberID) -> Bool { faults[member].map { $0.fault < .lost } ?? false }

  /// Returns whether a member has been skipped in the last minute.
  func hasFailed(_ member: MemberID, now: Instant) -> Bool {
    health[member]?.skippedAt.map { now - $0 < Timing.memory } ?? false
  }

  /// Returns whether anything has just arrived from a member.
  func isSending(_ member: MemberID, now: Instant) -> Bool {
    health[member].map { now - $0.heardAt < Timing.ratePeriod / 4 } ?? false
  }

  /// Returns whether this process has had a pause in the last minute.
  func hasPaused(now: Instant) -> Bool { resumedAt > .zero && now - resumedAt < Timing.memory }

  /// Returns when a member last sent a block that was wanted.
  func deliveredAt(_ member: MemberID) -> Instant? { health[member]?.deliveredAt }

  /// Skips a member for a while.
  /// - Returns: whether this is its first fault since it last made progress.
  mutating func skip(_ member: MemberID, _ fault: Fault, now: Instant) -> Bool {
    var fault = fault
    let since = health[member]?.failingSince
    if fault < .lost {
      health[member, default: .init()].failingSince = since ?? now
      health.update(member) { $0.skippedAt = now }
      if let since, now - since >= Timing.busyLimit { fault = .lost }
    }
    if fault >= faults[member]?.fault ?? fault { faults[member] = (fault, now + fault.backoff) }
    return since == nil
  }

  /// See `SourceHealth.check`.
  mutating func check(_ member: MemberID, since: Instant, least: Duration, now: Instant)
    -> SourceHealth.Liveness
  {
    health[member, default: .init()].check(since: max(since, resumedAt), least: least, now: now)
  }

  /// Updates the rate of a member whose replies are outstanding. Call it at every tick.
  mutating func sample(_ member: MemberID, slack: Duration, now: Instant) {
    health.update(member) { $0.rate.sample(now: now, slack: slack) }
  }

  /// Returns the recent rate of data from a member, or nil if it has not been awaited for long.
  func bytesPerSecond(from member: MemberID) -> Double? { health[member]?.rate.bytesPerSecond }

  mutating func heard(from member: MemberID, at time: Instant, byteCount: UInt64) {
    health[member, default: .init()].heard(at: time, byteCount: byteCount)
  }

  /// Records a block from a member.
  mutating func arrived(from member: MemberID, isWanted: Bool, now: Instant) {
    health[member, default: .init()].progressed(at: now)
    if isWanted { health.update(member) { $0.deliveredAt = now } }
    if faults[member]?.fault == .lost { faults[member]?.fault = .failed }
  }

  /// See `SourceHealth.probeEnded`.
  mutating func probeEnded(by member: MemberID, isQueued: Bool?, now: Instant) -> Bool {
    guard health[member, default: .init()].probeEnded(isQueued: isQueued, now: now) else {
      return false
    }
    if faults[member]?.fault == .unresponsive {
      faults[member] = nil
      health.update(member) { $0.failingSince = nil }
    }
    return true
  }

  /// Forgets what was observed of a member that is gone.
  mutating func forget(_ member: MemberID) {
    health[member] = nil
    if isExcused(member) { faults[member] = nil }
  }

  /// Stops skipping the members whose time is over.
  mutating func endBackoffs(now: Instant) { faults = faults.filter { $0.value.until > now } }

  mutating func expire(now: Instant) {
    endBackoffs(now: now)
    health.expire(unusedFor: Timing.memory, now: now)
  }

  var tableSizes: [TableSize] {
    [TableSize("exchange_sources", health.count), TableSize("skipped_members", faults.count)]
  }
}

import Support

/// Remembers what clients have changed recently, so that whatever keeps changing stays out of
/// directory objects. Each invalidation costs the writer a round trip to the lease holders, and
/// costs every reader a new object.
struct ChangeActivity: Sendable {
  private struct Record {
    var changedAt = Instant.zero
    var busyUntil = Instant.zero
    /// How long it stays busy after a change. It doubles with each invalidation.
    var wait = Duration.zero
    /// The latest time between two changes that was longer than the shortest wait.
    var pause = Duration.zero
    /// See `markCrowded`.
    var crowdedUntil = Instant.zero
  }

  /// The shortest and the longest time for which peers relay calls after a change.
  static let waits = Duration.seconds(2)...Duration.seconds(64)
  /// How long a change is remembered. A longer time keeps the directory of a job that writes
  /// rarely in a region of its own, and makes readers of a new tree take more leases for longer.
  static let memory = Duration.seconds(600)

  private var records = BoundedCache<UInt64, Record>(capacity: 65_536)

  var count: Int { records.count }

  /// Records a change.
  /// - Parameter hasInvalidated: whether it has ended a directory object.
  mutating func record(_ id: UInt64, hasInvalidated: Bool, now: Instant) {
    var record = records[id] ?? Record()
    // Start again after a pause in which a directory object would have paid for itself.
    if now - record.busyUntil > record.wait * 4 { record.wait = .zero }
    if hasInvalidated {
      record.wait = min(max(record.wait * 2, Self.waits.lowerBound), Self.waits.upperBound)
    }
    if isRecent(id, now: now), !hasJustChanged(id, now: now) {
      record.pause = now - record.changedAt
    }
    record.changedAt = now
    record.busyUntil = now + record.wait
    records[id] = record
  }

  /// Records that the entries of a directory together change too often for it to keep an object,
  /// although each of them may change rarely.
  mutating func markCrowded(_ directory: UInt64, now: Instant) {
    records[directory]?.crowdedUntil = now + Self.memory
  }

  /// Whether an entry of a crowded directory is likely to change again, as a job's log does.
  func isRecurring(_ id: UInt64, in directory: UInt64, now: Instant) -> Bool {
    guard id != directory, let record = records[id] else { return false }
    return now < record.changedAt + record.pause * 2
      && now < records[directory]?.crowdedUntil ?? .zero
  }

  /// Records a change that makes something recent, but not busy.
  mutating func touch(_ id: UInt64, now: Instant) { records[id, default: Record()].changedAt = now }

  func isBusy(_ id: UInt64, now: Instant) -> Bool { now < records[id]?.busyUntil ?? .zero }

  /// Whether the last change was less than the shortest wait ago.
  func hasJustChanged(_ id: UInt64, now: Instant) -> Bool {
    records[id].map { now - $0.changedAt < Self.waits.lowerBound } ?? false
  }

  func isRecent(_ id: UInt64, now: Instant) -> Bool {
    records[id].map { now - $0.changedAt < Self.memory } ?? false
  }

  mutating func expire(now: Instant) {
    while let oldest = records.oldest, !isRecent(oldest.key, now: now) { records.removeOldest() }
  }
}

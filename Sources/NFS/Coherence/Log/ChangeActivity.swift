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
    records[id] = Record(changedAt: now, busyUntil: now + record.wait, wait: record.wait)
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

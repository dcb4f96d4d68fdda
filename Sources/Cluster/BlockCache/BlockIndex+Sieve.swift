/// The SIEVE eviction algorithm applied to a log. Segments are ordered by age, and when space is
/// needed a hand sweeps from the oldest to the newest. Segments ahead of the hand form the
/// *probation* log; those behind it form the *main* log.
///
///     new ──→ probation ── oldest segment ─┬ at least half was read: kept, behind the hand
///                                          ├ block was read: its record moves behind the hand
///                                          └ otherwise: evicted
///     probation is exhausted ──→ main becomes probation: the hand restarts at the oldest
///
/// A block that the hand keeps must be read again before the next sweep. A scan does not advance
/// the hand, because unread new blocks are evicted as fast as they arrive.
extension BlockIndex {
  mutating func sieve() -> Victim? {
    // Every segment may be skipped once because it was read. Pinned segments always count as read,
    // so the number of passes is bounded.
    var passes = 2 * table.segments.count
    while true {
      restartSweepIfFinished()
      guard let row = oldestSegment(of: .probation).row, let segment = table.segments[Int(row)]
      else {
        return nil
      }
      guard passes > 0 else { return Victim(row: row, kept: mostRead(of: row), target: .main) }
      let read = wanted(of: row)
      guard read.bytes > 0, read.bytes >= segment.bytes / 2 else {
        return Victim(row: row, kept: read.slots, target: .main)
      }
      passes -= 1
      for slot in read.slots { table.update(slot) { $0.visits = 0 } }
      relabel(row, as: .main)
    }
  }

  /// Restarts the sweep if the hand has passed every segment except the one being written.
  private mutating func restartSweepIfFinished() {
    var behind: [Int] = []
    for (row, segment) in table.segments.enumerated() {
      guard let segment else { continue }
      if segment.queue == .main {
        behind.append(row)
      } else if segment.queue == .probation, !table.isActive(UInt32(row)) {
        return
      }
    }
    guard !behind.isEmpty else { return }
    for row in behind {
      table.segments[row]?.queue = .probation
      table.segments[row]?.changed = true
    }
    table.active[.main] = nil
    if let row = table.active[.probation] {
      table.segments[Int(row)]?.order = table.nextOrder
      table.nextOrder += 1
    }
  }
}

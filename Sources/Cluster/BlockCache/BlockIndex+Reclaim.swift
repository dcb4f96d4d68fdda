/// Eviction: choosing a segment to reclaim and moving the blocks that are worth keeping.
extension BlockIndex {
  struct Victim {
    var row: UInt32
    var kept: [UInt32]
    var target: SegmentQueue
  }

  mutating func beginReclaim(keeping: Bool) -> BlockIndexStep {
    guard let victim = chooseVictim() else { return .refuse(.noCapacity) }
    table.deactivate(victim.row)
    let isHome = table.segments[Int(victim.row)]?.queue == .home
    let wanted = Set(victim.kept)
    let kept = table.liveSlots(of: victim.row).filter {
      wanted.contains($0) || !isHome && table.entries[Int($0)][.home]
    }
    reclaim = Reclaim(victim: victim.row, kept: keeping ? kept : [], target: victim.target)
    return continueReclaim()
  }

  mutating func continueReclaim() -> BlockIndexStep {
    guard let reclaim else { return .idle }
    var cursor = reclaim.cursor
    while cursor < reclaim.kept.count {
      let slot = reclaim.kept[cursor]
      if table.entries[Int(slot)].segment == reclaim.victim,
        let key = table.directory.key(of: slot),
        let source = table.location(of: slot)
      {
        let isAdopted =
          table.entries[Int(slot)][.home] && table.segments[Int(reclaim.victim)]?.queue != .home
        let queue = isAdopted ? .home : reclaim.target
        guard table.chargedBytes + growth(queue, source.recordBytes) <= limits.quotaBytes else {
          break
        }
        self.reclaim?.cursor = cursor
        switch allocate(source.recordBytes, in: queue) {
        case .at(let target):
          return .move(BlockMove(key: key, source: source, target: target))
        case .first(let step): return step
        }
      }
      cursor += 1
    }
    self.reclaim = nil
    return discard(reclaim.victim)
  }

  /// Evicts the blocks that remain in the segment and returns the step that deletes its files.
  mutating func discard(_ row: UInt32) -> BlockIndexStep {
    guard let segment = table.segments[Int(row)] else { return .idle }
    for slot in table.liveSlots(of: row) {
      guard let key = table.directory.key(of: slot) else { continue }
      if segment.queue == .probation { ghosts.add(key.whole, now: table.now) }
      evictedCount += 1
      table.forget(slot)
    }
    if segment.queue == .home, home.isDisplacing {
      home.vacatedBytes = min(max(0, homeLimitBytes - table.homeBytes), limits.segmentBytes)
      home.isDisplacing = table.homeBytes > homeLimitBytes
    }
    table.emptied.removeAll { $0 == row }
    return .discard(segment: segment.header.number)
  }

  private mutating func chooseVictim() -> Victim? {
    if let sparse = sparsestSegment() {
      return Victim(
        row: sparse, kept: table.liveSlots(of: sparse),
        target: table.segments[Int(sparse)]?.queue ?? .main)
    }
    while home.isDisplacing, table.homeBytes > homeLimitBytes, let row = stalestHome() {
      if let victim = sift(row) { return victim }
    }
    if let victim = s3FIFO() { return victim }
    return stalestHome().map { Victim(row: $0, kept: mostRead(of: $0), target: .main) }
  }

  private mutating func s3FIFO() -> Victim? {
    // Segments of the main log are skipped only a bounded number of times.
    var passes = table.segments.count
    let share = max(limits.quotaBytes / 20, (limits.quotaBytes - table.homeBytes) / 10)
    while true {
      let (probation, main) = (oldestSegment(of: .probation), oldestSegment(of: .main).row)
      if let row = probation.row, probation.chargedBytes > share || main == nil || passes == 0 {
        if let victim = sift(row) { return victim }
      } else if main != nil, let row = stalestHome(unusedFor: Home.idleLimit) {
        if let victim = sift(row) { return victim }
      } else if let main {
        guard passes > 0, table.isMostlyPinned(main) || isReserved(main) else {
          return Victim(row: main, kept: mostRead(of: main), target: .main)
        }
        passes -= 1
        relabel(main, as: .main)
      } else {
        return nil
      }
    }
  }

  /// Whether a segment of the main log has blocks for which the home log leaves room.
  private func isReserved(_ row: UInt32) -> Bool {
    table.homeBytes > 0 && table.visitedBytes <= visitedReserveBytes
      && 2 * wanted(of: row).bytes >= table.segments[Int(row)]?.bytes ?? 0
  }

  /// Decides about a segment that leaves the probation or the home log.
  /// - Returns: nil if so much of it is kept that it has joined another log unchanged.
  private mutating func sift(_ row: UInt32) -> Victim? {
    guard let segment = table.segments[Int(row)] else { return nil }
    let read = wanted(of: row)
    let adopted = table.liveSlots(of: row).map { table.entries[Int($0)] }.filter { $0[.home] }
    if segment.queue != .home, adopted.reduce(0, { $0 + $1.recordBytes }) > segment.bytes / 8 * 7 {
      relabel(row, as: .home)
    } else if read.bytes > 0, read.bytes >= segment.bytes / 2 {
      relabel(row, as: .main)
    } else {
      return Victim(row: row, kept: read.slots, target: .main)
    }
    return nil
  }

  /// Returns the segment with the smallest share of live data, if that share is below a quarter.
  private func sparsestSegment() -> UInt32? {
    var found: (row: UInt32, share: Double)?
    for (row, segment) in table.segments.enumerated() {
      guard let segment, segment.liveBytes < segment.bytes / 4, !table.isActive(UInt32(row))
      else { continue }
      let share = Double(segment.liveBytes) / Double(segment.bytes)
      if share < found?.share ?? 1 { found = (UInt32(row), share) }
    }
    return found?.row
  }

  private func oldestSegment(of queue: SegmentQueue) -> (row: UInt32?, chargedBytes: Int) {
    var found: (row: UInt32, order: UInt64)?
    var chargedBytes = 0
    for (row, segment) in table.segments.enumerated() {
      guard let segment, segment.queue == queue else { continue }
      chargedBytes += segment.chargedBytes
      if segment.order < found?.order ?? .max { found = (UInt32(row), segment.order) }
    }
    return (found?.row, chargedBytes)
  }

  /// Returns the blocks of a segment that were read or are pinned.
  private func wanted(of row: UInt32) -> (slots: [UInt32], bytes: Int) {
    let slots = table.liveSlots(of: row).filter {
      table.entries[Int($0)].visits > 0 || table.isPinned($0)
    }
    return (slots, slots.reduce(0) { $0 + table.entries[Int($1)].recordBytes })
  }

  /// Makes a segment the newest of a log without rewriting it.
  private mutating func relabel(_ row: UInt32, as queue: SegmentQueue) {
    table.deactivate(row)
    if queue == .home || table.segments[Int(row)]?.queue == .home {
      for slot in table.liveSlots(of: row) { table.update(slot) { $0[.home] = queue == .home } }
    }
    table.segments[Int(row)]?.queue = queue
    table.segments[Int(row)]?.order = table.nextOrder
    table.segments[Int(row)]?.usedAt = table.now
    table.segments[Int(row)]?.changed = true
    table.nextOrder += 1
  }

  /// Returns the blocks to keep when a main segment is reclaimed: those that were read, most
  /// visited first, up to half of the segment.
  private func mostRead(of row: UInt32) -> [UInt32] {
    guard let segment = table.segments[Int(row)] else { return [] }
    var live = table.liveSlots(of: row)
    var kept = table.isMostlyPinned(row) ? [] : live.filter(table.isPinned)
    live.removeAll(where: table.isPinned)
    var remainingBytes =
      segment.bytes / 2 - kept.reduce(0) { $0 + table.entries[Int($1)].recordBytes }
    for visits in stride(from: Self.maximumVisits, to: 0, by: -1) {
      for slot in live where table.entries[Int(slot)].visits == visits {
        guard table.entries[Int(slot)].recordBytes <= remainingBytes else { continue }
        remainingBytes -= table.entries[Int(slot)].recordBytes
        kept.append(slot)
      }
    }
    return kept.sorted { table.entries[Int($0)].offset < table.entries[Int($1)].offset }
  }
}

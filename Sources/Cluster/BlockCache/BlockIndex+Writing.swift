import Support

/// The interface for the single writer: it requests a step, performs it and reports the result.
extension BlockIndex {
  /// Returns the writer's next step. `block` is the block waiting to be stored, if any. Call again
  /// with the same block after every step except `append`, `present` and `refuse`. `diskFreeBytes`
  /// is the free space currently available to this process.
  public mutating func step(
    for block: (key: BlockKey, recordBytes: Int)?, diskFreeBytes: Int
  ) -> BlockIndexStep {
    if reclaim != nil { return continueReclaim() }
    while let row = table.emptied.popLast() {
      if let segment = table.segments[Int(row)], segment.liveCount == 0, !table.isActive(row) {
        return discard(row)
      }
    }
    if table.chargedBytes > limits.quotaBytes { return beginReclaim(keeping: false) }
    guard let block else { return .idle }
    guard !contains(block.key) else { return .present }
    guard block.recordBytes >= RecordHeader.encodedBytes,
      block.recordBytes <= RecordHeader.maximumRecordBytes,
      chargeOfEmptyCache(with: block.recordBytes) <= limits.quotaBytes
    else { return .refuse(.tooLarge) }
    let queue = queue(for: block.key)
    if table.chargedBytes + growth(queue, block.recordBytes) + headroomBytes > limits.quotaBytes {
      return beginReclaim(keeping: true)
    }
    if diskFreeBytes < limits.freeSpaceFloorBytes
      || diskFreeBytes - limits.freeSpaceFloorBytes < growth(queue, block.recordBytes)
    {
      if floorReclaimedFor == block.key {
        floorReclaimedFor = nil
        return .refuse(.belowFreeSpaceFloor)
      }
      floorReclaimedFor = block.key
      let step = beginReclaim(keeping: false)
      if case .refuse = step { return .refuse(.belowFreeSpaceFloor) }
      return step
    }
    switch allocate(block.recordBytes, in: queue) {
    case .at(let location): return .append(location)
    case .first(let step): return step
    }
  }

  /// Returns locations for further records that can be written in one batch with the record that
  /// the last step placed at `first`. The result covers the longest prefix of `blocks` that fits in
  /// the same segment without another step. Report each record like the first, in order.
  /// - Parameter blocks: distinct blocks, not including the first record's.
  public func batchLocations(
    behind first: BlockLocation, for blocks: some Sequence<(key: BlockKey, recordBytes: Int)>,
    diskFreeBytes: Int
  ) -> [BlockLocation] {
    guard let row = table.rowsByNumber[first.segment], let segment = table.segments[Int(row)],
      diskFreeBytes >= limits.freeSpaceFloorBytes
    else { return [] }
    let availableBytes = min(
      limits.quotaBytes - table.chargedBytes - headroomBytes,
      diskFreeBytes - limits.freeSpaceFloorBytes)
    var locations: [BlockLocation] = []
    var end = first.offset + first.recordBytes
    for (key, recordBytes) in blocks {
      let recordCount = segment.recordCount + locations.count + 2
      guard !contains(key), table.active[queue(for: key)] == row,
        (RecordHeader.encodedBytes...RecordHeader.maximumRecordBytes).contains(recordBytes),
        recordCount <= BlockIndexLimits.recordsPerSegment, end <= limits.segmentBytes - recordBytes,
        growth(from: segment.chargedBytes, to: end + recordBytes, recordCount) <= availableBytes
      else { break }
      locations.append(BlockLocation(segment: first.segment, offset: end, recordBytes: recordBytes))
      end += recordBytes
    }
    return locations
  }

  private func queue(for key: BlockKey) -> SegmentQueue {
    if isHome(key) { return .home }
    return ghosts.age(of: key.whole, now: table.now) != nil ? .main : .probation
  }

  /// Reports that the record of `key` was written at `location`, as the last step directed.
  /// - Returns: false if the record is useless, because what it belongs to has left meanwhile.
  @discardableResult
  public mutating func appended(
    _ key: BlockKey, at location: BlockLocation, content: RecordContent = RecordContent()
  ) -> Bool {
    guard let row = table.rowsByNumber[location.segment], !contains(key),
      let offset = UInt32(exactly: location.offset), !key.isPart || contains(key.whole),
      !content.isLink || content.fingerprint == 0
        || table.contents.holder(of: content.fingerprint) != nil
    else {
      table.appendedDead(at: location)
      // A block that lacks a part can never be read.
      if key.isPart, !contains(key) { table.remove(key.whole) }
      return false
    }
    let old = table.directory.versionToEvict(of: key.version)
    let isHome = isHome(key)
    // The parts of a block still need its ghost, to follow it into the same log.
    if !content.isLink || content.fingerprint != 0 { _ = ghosts.take(key) }
    home.expected[key] = nil
    floorReclaimedFor = nil
    let entry = RecordTable.Entry(
      segment: row, offset: offset, packed: UInt32(location.recordBytes))
    let slot = table.enter(key, entry, content)
    table.grow(row, to: location.offset + location.recordBytes, entry: slot)
    if let slot {
      table.savedBytes += table.saving(by: slot)
      if isHome { setHome(slot) }
      // The data has to stay about as long as the link.
      if let holder = table.holder(for: slot) {
        table.update(holder) { $0.visits = max(1, $0.visits) }
      }
    }
    if let old { table.remove(version: old) }
    return true
  }

  /// Reports that the record was copied. Returns false if it was removed during the copy.
  @discardableResult
  public mutating func moved(_ move: BlockMove) -> Bool {
    let slot = reclaim.map { $0.kept[$0.cursor] }
    reclaim?.cursor += 1
    guard let slot, table.location(of: slot) == move.source,
      let row = table.rowsByNumber[move.target.segment], let target = table.segments[Int(row)],
      let offset = UInt32(exactly: move.target.offset)
    else {
      table.appendedDead(at: move.target)
      return false
    }
    table.leave(slot)
    var entry = table.entries[Int(slot)]
    if table.segments[Int(entry.segment)]?.queue == target.queue {
      entry.visits -= min(1, entry.visits)
    }
    entry.segment = row
    entry.offset = offset
    entry[.home] = target.queue == .home
    entry[.read] = false
    table.entries[Int(slot)] = entry
    table.grow(row, to: move.target.offset + move.target.recordBytes, entry: slot)
    if table.directory.key(of: slot) != move.key { table.mark(move.target, .nameless) }
    movedCount += 1
    return true
  }

  /// Reports that the record could not be copied. Its block is evicted with the segment.
  public mutating func notMoved(_ move: BlockMove) {
    reclaim?.cursor += 1
  }

  enum Allocation {
    case at(BlockLocation)
    case first(BlockIndexStep)
  }

  /// Returns the location for the next record of a log, or the step that must be performed first.
  mutating func allocate(_ recordBytes: Int, in queue: SegmentQueue) -> Allocation {
    if let row = table.active[queue], let segment = table.segments[Int(row)] {
      if hasCapacity(segment, for: recordBytes) {
        return .at(
          BlockLocation(
            segment: segment.header.number, offset: segment.bytes, recordBytes: recordBytes))
      }
      table.active[queue] = nil
      if segment.liveCount == 0 { table.emptied.append(row) }
      return .first(.seal(segment: segment.header.number))
    }
    let number = table.nextNumber
    table.nextNumber += 1
    return .first(.create(number: number, queue: queue))
  }

  func hasCapacity(_ segment: RecordTable.Segment, for recordBytes: Int) -> Bool {
    segment.recordCount < BlockIndexLimits.recordsPerSegment
      && (segment.bytes == SegmentHeader.encodedBytes
        || segment.bytes <= limits.segmentBytes - recordBytes)
  }

  /// Returns how much the quota usage grows if one more record is appended to a log.
  func growth(_ queue: SegmentQueue, _ recordBytes: Int) -> Int {
    guard let row = table.active[queue], let segment = table.segments[Int(row)],
      hasCapacity(segment, for: recordBytes)
    else { return growth(from: 0, to: SegmentHeader.encodedBytes + recordBytes, 1) }
    return growth(
      from: segment.chargedBytes, to: segment.bytes + recordBytes, segment.recordCount + 1)
  }

  /// Returns how much the quota usage grows if a segment now charged `chargedBytes` reaches `bytes`
  /// and `recordCount` records.
  private func growth(from chargedBytes: Int, to bytes: Int, _ recordCount: Int) -> Int {
    RecordTable.Segment.charge(bytes: bytes, recordCount: recordCount) - chargedBytes
      + RecordTable.reserve(records: max(table.mostRecords, recordCount))
      - RecordTable.reserve(records: table.mostRecords)
  }

  /// The space kept free for moving records: one segment, plus the first pages of another.
  private var headroomBytes: Int {
    BlockIndexLimits.roundedToPages(limits.segmentBytes) + 4 * BlockIndexLimits.pageBytes
  }

  private func chargeOfEmptyCache(with recordBytes: Int) -> Int {
    RecordTable.reserve(records: max(table.mostRecords, 1)) + headroomBytes
      + RecordTable.Segment.charge(bytes: SegmentHeader.encodedBytes + recordBytes, recordCount: 1)
  }
}

import Support

/// Rebuilding the index after a restart, and writing the checkpoints that make this fast.
extension RecordTable {
  /// Reserves capacity for about `blockCount` blocks. Call it before restoring the first segment.
  public mutating func prepareToRestore(blockCount: Int) {
    directory.reserveCapacity(blockCount)
    contents.reserveCapacity(blockCount)
    entries.reserveCapacity(blockCount)
  }

  /// Adds a segment found on disk and returns the number of blocks added.
  ///
  /// The segment is `bytes` long and has `recordCount` records, of which `blocks` are readable.
  /// `isCheckpointed` is true if its checkpoint is up to date. Restore segments in ascending order
  /// of number; a block already restored from an earlier segment keeps that location.
  public mutating func restore(
    _ header: SegmentHeader, queue: SegmentQueue, bytes: Int, recordCount: Int,
    blocks: [SegmentCheckpoint.Block], isCheckpointed: Bool
  ) -> Int {
    guard rowsByNumber[header.number] == nil else { return 0 }
    let row = addSegment(header, queue: queue, bytes: bytes)
    guard var segment = segments[Int(row)] else { return 0 }
    segmentCharge -= segment.chargedBytes
    segment.recordCount = max(recordCount, blocks.count)
    segmentCharge += segment.chargedBytes
    mostRecords = max(mostRecords, segment.recordCount)
    segment.isOutdated = !isCheckpointed
    segments[Int(row)] = segment
    var slots = ContiguousArray<UInt32>()
    slots.reserveCapacity(blocks.count)
    for block in blocks where Int(block.offset) + Int(block.recordBytes) <= bytes {
      var entry = Entry(segment: row, offset: block.offset, packed: block.recordBytes)
      entry.visits = min(block.visits, BlockIndex.maximumVisits)
      entry[.home] = block.isHome || queue == .home
      var key = block.key
      // Nothing is removed before the end of recovery, so this is the number of the next slot.
      if key.isNameless { key.index = UInt32(directory.slotLimit) }
      guard let slot = enter(key, entry, block.content) else { continue }
      slots.append(slot)
      tally(slot, 1)
    }
    segments[Int(row)]?.slots = slots
    segments[Int(row)]?.changed = false
    if slots.isEmpty { emptied.append(row) }
    return slots.count
  }

  /// Ends recovery. Each log resumes appending to its newest segment that has space. Segment
  /// numbers below `number` are never reused.
  public mutating func finishRestoring(nextNumber number: UInt64) {
    nextNumber = max(nextNumber, number)
    for queue in SegmentQueue.allCases { active[queue] = youngestWithCapacity(queue) }
    // A crash can leave a link without its data, data without links, or a part without its block.
    let slots = 0..<UInt32(directory.slotLimit)
    for slot in slots {
      guard let key = directory.key(of: slot) else { continue }
      let isBroken =
        entries[Int(slot)][.link] && contents.fingerprint(of: slot) != 0 && holder(for: slot) == nil
      if isBroken || key.isNameless && !contents.isShared(slot)
        || key.isPart && !contains(key.whole)
      {
        erase(slot)
      }
    }
    for file in directory.crowdedFiles {
      for old in directory.versions(of: file).dropFirst(BlockLimits.versionsPerFile) {
        remove(version: old)
      }
    }
    savedBytes = slots.reduce(0) { directory.key(of: $1) == nil ? $0 : $0 + saving(by: $1) }
  }

  /// Returns the segments whose checkpoint is out of date because records were added or blocks were
  /// removed. With `includingVisits`, also returns segments whose blocks were only read.
  public func outdatedCheckpoints(includingVisits: Bool) -> [UInt64] {
    segments.compactMap { segment in
      guard let segment, segment.isOutdated || includingVisits && segment.changed else {
        return nil
      }
      return segment.header.number
    }
  }

  /// Returns the segment's checkpoint and salt, and marks the checkpoint as up to date.
  public mutating func checkpoint(
    of number: UInt64
  ) -> (checkpoint: SegmentCheckpoint, salt: UInt64)? {
    guard let row = rowsByNumber[number], let segment = segments[Int(row)],
      let coveredBytes = UInt32(exactly: segment.bytes)
    else { return nil }
    segments[Int(row)]?.isOutdated = false
    segments[Int(row)]?.changed = false
    let blocks = liveSlots(of: row).compactMap { slot -> SegmentCheckpoint.Block? in
      guard let key = directory.key(of: slot) else { return nil }
      let entry = entries[Int(slot)]
      var block = SegmentCheckpoint.Block(
        key: key, offset: entry.offset, recordBytes: UInt32(entry.recordBytes),
        visits: entry.visits)
      block.content.isLink = entry[.link]
      block.isHome = entry[.home]
      block.content.fingerprint = contents.fingerprint(of: slot)
      return block
    }
    let checkpoint = SegmentCheckpoint(
      number: number, queue: segment.queue, coveredBytes: coveredBytes,
      recordCount: UInt32(clamping: segment.recordCount), blocks: blocks)
    return (checkpoint, segment.header.salt)
  }

  /// Reports that writing the segment's checkpoint failed.
  public mutating func notCheckpointed(_ number: UInt64) {
    if let row = rowsByNumber[number] { segments[Int(row)]?.isOutdated = true }
  }

  private func youngestWithCapacity(_ queue: SegmentQueue) -> UInt32? {
    var found: (row: UInt32, order: UInt64)?
    for (row, segment) in segments.enumerated() {
      guard let segment, segment.queue == queue, segment.bytes < limits.segmentBytes else {
        continue
      }
      if segment.order > found?.order ?? 0 { found = (UInt32(row), segment.order) }
    }
    return found?.row
  }
}

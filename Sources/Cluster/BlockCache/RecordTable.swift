import Support

/// The records of a disk cache: where each block is, which blocks share their data, and how much
/// space the segments take. ``BlockIndex`` decides what to keep.
///
/// A block takes 48 bytes in arrays that grow by doubling (16 for the key, 12 for the location, 16
/// for its digest, 4 in its segment's list) and 32 to 64 in two dictionaries. A file version takes
/// about 50 more.
public struct RecordTable: Sendable {
  struct Entry: Sendable {
    /// The segment's row; ``BlockDirectory/none`` for a free entry.
    var segment: UInt32
    var offset: UInt32
    /// The record's length in the lower 24 bits, then the visit count in 2 bits, and the flags.
    var packed: UInt32

    var recordBytes: Int { Int(packed & 0xFF_FFFF) }
    /// How often this node's clients have read the block again.
    var visits: UInt8 {
      get { UInt8(packed >> 24 & 3) }
      set { packed = packed & ~(3 << 24) | UInt32(newValue) << 24 }
    }

    subscript(flag: Flag) -> Bool {
      get { packed & flag.rawValue != 0 }
      set { packed = newValue ? packed | flag.rawValue : packed & ~flag.rawValue }
    }
  }

  enum Flag: UInt32 {
    case link = 0x0400_0000
    /// The peer keeps the block for the cluster. It is in the home log, or moves there.
    case home = 0x0800_0000
    /// Any node has read the block since its segment's `usedAt`.
    case read = 0x1000_0000
  }

  struct Segment: Sendable {
    var header: SegmentHeader
    /// The log (S3-FIFO queue) that the segment currently belongs to.
    var queue: SegmentQueue
    /// The segment's position in its log. Lower values are older.
    var order: UInt64
    var bytes: Int
    var liveBytes = 0
    var liveCount = 0
    var recordCount = 0
    /// The entries whose records were written here, in file order. Some have since been moved or
    /// reused; only those that still refer to this segment are valid.
    var slots = ContiguousArray<UInt32>()
    /// Whether records were added or blocks removed since the last checkpoint.
    var isOutdated = false
    /// Whether blocks were read or moved to another segment since the last checkpoint.
    var changed = false
    /// When the segment was last written or, in the home log, when an eighth of it had been read.
    var usedAt: Instant
    /// The size of the records that were read since then.
    var readBytes = 0

    var chargedBytes: Int { Self.charge(bytes: bytes, recordCount: recordCount) }

    static func charge(bytes: Int, recordCount: Int) -> Int {
      BlockIndexLimits.roundedToPages(bytes)
        + BlockIndexLimits.roundedToPages(
          SegmentCheckpoint.encodedBytes(blockCount: recordCount))
    }
  }

  /// The quota and segment size.
  public let limits: BlockIndexLimits
  /// The current time, which the caller sets before it reads, adopts or writes a block.
  public var now = Instant.zero
  /// The total size of the records of all cached blocks.
  public internal(set) var liveBytes = 0
  /// The part of `liveBytes` that the peer keeps for the cluster.
  public internal(set) var homeBytes = 0
  /// The size of the other records that have visits.
  var visitedBytes = 0
  /// The bytes that the cached blocks would take in addition if identical ones shared nothing.
  public internal(set) var savedBytes = 0
  /// Blocks removed for any reason since the last call to `takeForgotten`.
  var forgotten: [BlockKey] = []
  var hasLostForgotten = false
  /// The records that the writer has yet to mark.
  var marks: [RecordMark] = []

  var directory = BlockDirectory()
  var contents = ContentTable()
  var entries = ContiguousArray<Entry>()
  var segments = ContiguousArray<Segment?>()
  var rowsByNumber: [UInt64: UInt32] = [:]
  /// The segment to which each log appends.
  var active: [SegmentQueue: UInt32] = [:]
  /// Segments that may have no live blocks left.
  var emptied: [UInt32] = []
  var segmentCharge = 0
  var mostRecords = 0
  var nextNumber: UInt64 = 1
  var nextOrder: UInt64 = 1
  /// Files that are protected from eviction.
  var pinned: Set<FileID> = []

  /// The number of live records: blocks, their parts, and data that only links refer to.
  public var count: Int { directory.count }

  /// The number of segments.
  public var segmentCount: Int { rowsByNumber.count }

  /// The bytes counted against the quota. This exceeds ``BlockIndexLimits/quotaBytes`` only after a
  /// cache is reopened with a smaller quota, until the writer has reclaimed the excess.
  public var chargedBytes: Int { segmentCharge + Self.reserve(records: mostRecords) }

  /// Returns whether the block is cached, without counting a visit.
  public func contains(_ key: BlockKey) -> Bool { directory.slot(of: key) != nil }

  /// Returns the block's location, or nil, without counting a visit.
  public func location(of key: BlockKey) -> BlockLocation? {
    directory.slot(of: key).flatMap(location(of:))
  }

  /// Returns the block with the same index in the most recently added other version of the file,
  /// without counting a visit.
  public func otherVersion(of key: BlockKey) -> BlockKey? {
    directory.versions(of: key.version.file).lazy
      .filter { $0 != key.version }
      .map { BlockKey(version: $0, index: key.index) }
      .first(where: contains)
  }

  /// The keys of all cached blocks, in no particular order.
  public var keys: [BlockKey] {
    (0..<UInt32(directory.slotLimit)).compactMap(directory.key(of:))
      .filter { !$0.isPart && !$0.isNameless }
  }

  static func reserve(records: Int) -> Int {
    BlockIndexLimits.fixedBytes
      + BlockIndexLimits.roundedToPages(SegmentCheckpoint.encodedBytes(blockCount: records))
  }

  func location(of slot: UInt32) -> BlockLocation? {
    let entry = entries[Int(slot)]
    guard entry.segment != BlockDirectory.none, let segment = segments[Int(entry.segment)]
    else { return nil }
    return BlockLocation(
      segment: segment.header.number, offset: Int(entry.offset), recordBytes: entry.recordBytes)
  }

  /// Returns the blocks removed since the last call, or nil if there were too many to track.
  public mutating func takeForgotten() -> [BlockKey]? {
    defer {
      forgotten = []
      hasLostForgotten = false
    }
    return hasLostForgotten ? nil : forgotten
  }

  /// Changes the visits or flags of a live entry.
  mutating func update(_ slot: UInt32, _ change: (inout Entry) -> Void) {
    tally(slot, -1)
    change(&entries[Int(slot)])
    tally(slot, 1)
  }

  /// Adds a live entry to the totals of its segment and the cache, or with -1 subtracts it.
  mutating func tally(_ slot: UInt32, _ sign: Int) {
    let entry = entries[Int(slot)]
    let row = Int(entry.segment)
    let bytes = sign * entry.recordBytes
    liveBytes += bytes
    if entry[.home] { homeBytes += bytes } else if entry.visits > 0 { visitedBytes += bytes }
    segments[row]?.liveBytes += bytes
    segments[row]?.liveCount += sign
    segments[row]?.changed = true
  }

  /// Accounts for a record that is no longer live.
  mutating func leave(_ slot: UInt32) {
    tally(slot, -1)
    let row = entries[Int(slot)].segment
    if segments[Int(row)]?.liveCount == 0, !isActive(row) { emptied.append(row) }
  }

  /// Whether a log appends to this segment.
  func isActive(_ row: UInt32) -> Bool { active.values.contains(row) }

  /// Stops appending to a segment.
  mutating func deactivate(_ row: UInt32) { active = active.filter { $0.value != row } }

  /// Accounts for a record appended to the segment, and for its block if `slot` is not nil.
  mutating func grow(_ row: UInt32, to end: Int, entry slot: UInt32?) {
    guard var segment = segments[Int(row)] else { return }
    segments[Int(row)] = nil  // keeps the slots array uniquely referenced, to avoid a copy
    segmentCharge -= segment.chargedBytes
    segment.bytes = max(segment.bytes, end)
    segment.recordCount += 1
    segment.isOutdated = true
    segmentCharge += segment.chargedBytes
    mostRecords = max(mostRecords, segment.recordCount)
    segment.usedAt = now
    if let slot { segment.slots.append(slot) }
    segments[Int(row)] = segment
    if let slot { tally(slot, 1) }
  }

  /// Adds `key` to the directory with its entry, and returns the slot.
  mutating func enter(_ key: BlockKey, _ entry: Entry, _ content: RecordContent) -> UInt32? {
    guard let slot = directory.add(key) else { return nil }
    var entry = entry
    entry[.link] = content.isLink
    if Int(slot) == entries.count { entries.append(entry) } else { entries[Int(slot)] = entry }
    let previous = contents.holder(of: content.fingerprint)
    contents.add(slot, content)
    // After a crash, the same data can be in two records. Links lead to the later one.
    if let previous, !content.isLink, !entries[Int(previous)][.link] { contents.remove(previous) }
    return slot
  }

  /// Returns the segment's live entries in file order, without duplicates.
  func liveSlots(of row: UInt32) -> [UInt32] {
    guard let segment = segments[Int(row)] else { return [] }
    var found = segment.slots.filter { entries[Int($0)].segment == row }
    found.sort { entries[Int($0)].offset < entries[Int($1)].offset }
    var last: UInt32?
    found.removeAll { slot in
      defer { last = slot }
      return slot == last
    }
    return Array(found)
  }

  mutating func addSegment(_ header: SegmentHeader, queue: SegmentQueue, bytes: Int) -> UInt32 {
    let segment = Segment(header: header, queue: queue, order: nextOrder, bytes: bytes, usedAt: now)
    nextOrder += 1
    segmentCharge += segment.chargedBytes
    let row: UInt32
    if let free = segments.firstIndex(where: { $0 == nil }) {
      row = UInt32(free)
      segments[free] = segment
    } else {
      row = UInt32(segments.count)
      segments.append(segment)
    }
    rowsByNumber[header.number] = row
    nextNumber = max(nextNumber, header.number + 1)
    return row
  }

  mutating func dropSegment(_ row: UInt32) {
    guard let segment = segments[Int(row)] else { return }
    segmentCharge -= segment.chargedBytes
    rowsByNumber[segment.header.number] = nil
    segments[Int(row)] = nil
    deactivate(row)
    emptied.removeAll { $0 == row }
  }

  // MARK: Reports of the writer

  /// Reports that the segment was created and its header written.
  public mutating func created(_ header: SegmentHeader) {
    let row = addSegment(header, queue: header.queue, bytes: SegmentHeader.encodedBytes)
    active[header.queue] = row
  }

  /// Reports that a record was written at `location` for a block that has since been removed.
  public mutating func appendedDead(at location: BlockLocation) {
    guard let row = rowsByNumber[location.segment] else { return }
    grow(row, to: location.offset + location.recordBytes, entry: nil)
    mark(location, .removed)
  }

  /// Reports that the segment's files were deleted.
  public mutating func discarded(_ number: UInt64) {
    if let row = rowsByNumber[number] { dropSegment(row) }
  }

  /// Reports that the segment's files could not be deleted. They still count against the quota, and
  /// the next step retries.
  public mutating func notDiscarded(_ number: UInt64) {
    if let row = rowsByNumber[number] { emptied.append(row) }
  }

  /// Stops appending to a segment whose tail is in an unknown state.
  public mutating func abandon(_ number: UInt64) {
    guard let row = rowsByNumber[number] else { return }
    deactivate(row)
    if segments[Int(row)]?.liveCount == 0 { emptied.append(row) }
  }
}

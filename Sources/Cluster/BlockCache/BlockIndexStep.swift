import Support

/// An operation that ``BlockIndex/step(for:diskFreeBytes:)`` directs the disk cache's writer to
/// perform. The writer performs it, reports the result and requests the next one.
public enum BlockIndexStep: Hashable, Sendable {
  /// Create this segment, with a salt, and report ``RecordTable/created(_:)``.
  case create(number: UInt64, queue: SegmentQueue)
  /// Write the block's record here and report ``BlockIndex/appended(_:at:content:)``, or
  /// ``RecordTable/appendedDead(at:)`` if the block was removed in the meantime.
  case append(BlockLocation)
  /// Copy a record, with a header for its new segment, and report ``BlockIndex/moved(_:)`` or
  /// ``BlockIndex/notMoved(_:)``.
  case move(BlockMove)
  /// The segment is full: write its checkpoint (``RecordTable/checkpoint(of:)``). No report is
  /// needed.
  case seal(segment: UInt64)
  /// Delete the segment and its checkpoint and report ``RecordTable/discarded(_:)`` or
  /// ``RecordTable/notDiscarded(_:)``. Its blocks have already left the index.
  case discard(segment: UInt64)
  /// The block is already cached.
  case present
  /// The block cannot be stored now.
  case refuse(Refusal)
  /// There is nothing to do.
  case idle

  /// The reason why a block cannot be stored.
  public enum Refusal: Hashable, Sendable {
    /// The block's record does not fit within the quota.
    case tooLarge
    /// The file system's free space is below the floor, even after reclaiming a segment.
    case belowFreeSpaceFloor
    /// No segment is left to reclaim, or the tables are full.
    case noCapacity
  }
}

/// A record to copy out of a segment that is being reclaimed.
public struct BlockMove: Hashable, Sendable {
  /// The block to move.
  public var key: BlockKey
  /// The record's current location.
  public var source: BlockLocation
  /// The record's new location.
  public var target: BlockLocation

  /// Whether only the record's data is still needed. Its header has the key that it once had.
  public var isNameless: Bool { key.isNameless }
}

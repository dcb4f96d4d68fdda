import Support

/// The in-memory index of a disk cache of append-only segment files. It enforces the quota, decides
/// on eviction and sequences the writer's operations.
///
/// The eviction policy is S3-FIFO (Yang et al., SOSP 2023) applied to a log. A new block is
/// appended to the *probation* log, or to the *main* log if it was recently evicted unread. At the
/// quota, the oldest segment of one log is reclaimed as a whole:
///
///     new ──→ probation ── oldest segment ──┬ at least half was read: joins main unchanged
///                (over a tenth of the quota)├ block was read: its record moves to main
///                                           └ otherwise: evicted, remembered as a ghost
///     ghost, move ──→ main ── oldest segment ─┬ block was read: moves to the end of main with
///                                             │  one visit fewer, most visited first, up to
///                                             │  half of the segment
///                                             └ otherwise: evicted
///
/// A scan therefore passes through probation without disturbing main, and reclaiming a segment
/// rewrites at most half of it. A segment with less than a quarter of live data is reclaimed first.
///
/// A third log has the blocks that the peer keeps for the cluster; see `BlockIndex+Home`. Blocks
/// with the same digest share one record's data; see ``RecordTable``.
///
/// The quota covers every file: segments and checkpoints rounded up to whole pages, one checkpoint
/// per segment even if not yet written, one more for a checkpoint being replaced, and
/// ``BlockIndexLimits/fixedBytes``. A block is appended only if one segment's worth of space
/// remains for moves, so the quota is never exceeded, even temporarily.
///
/// Only the single writer may call ``step(for:diskFreeBytes:)`` and the reporting methods; any
/// caller may use the rest.
public struct BlockIndex: Sendable {
  /// The value at which a block's visit count saturates.
  public static let maximumVisits: UInt8 = 3

  struct Reclaim: Sendable {
    var victim: UInt32
    /// The entries to be moved, ordered by their offset in the segment file.
    var kept: [UInt32]
    var cursor = 0
    var target: SegmentQueue
  }

  /// The records and segments.
  public var table: RecordTable
  /// The number of blocks evicted to free space.
  public internal(set) var evictedCount: UInt64 = 0
  /// The number of records copied out of reclaimed segments.
  public internal(set) var movedCount: UInt64 = 0

  var reclaim: Reclaim?
  /// The blocks that left the probation log unread. One that returns was evicted too early.
  var ghosts: GhostTable
  var home: Home
  /// The block for which a segment was already reclaimed to get above the free-space floor.
  var floorReclaimedFor: BlockKey?

  /// Creates the index of an empty cache.
  public init(limits: BlockIndexLimits) {
    table = RecordTable(limits: limits)
    ghosts = GhostTable(expectedCount: limits.quotaBytes / (128 << 10))
    home = Home(declined: GhostTable(expectedCount: limits.quotaBytes / (32 << 10)))
  }

  /// The quota and segment size.
  public var limits: BlockIndexLimits { table.limits }

  /// Returns whether the block is cached, without counting a visit.
  public func contains(_ key: BlockKey) -> Bool { table.contains(key) }

  /// Returns the block's location, or nil, and records a read of it, its parts and its data.
  /// - Parameter isLocal: whether the reader is a client of this node. A block that only other
  ///   peers read again is not worth a copy here.
  public mutating func visit(_ key: BlockKey, isLocal: Bool = true) -> BlockLocation? {
    guard let slot = table.directory.slot(of: key) else { return nil }
    for slot in table.group(of: slot) {
      recordUse(of: slot)
      guard isLocal, table.entries[Int(slot)].visits < Self.maximumVisits else { continue }
      table.update(slot) { $0.visits += 1 }
    }
    return table.location(of: slot)
  }

  /// Marks a block that is about to be stored as a ghost, so that it is admitted like one that was
  /// evicted too early.
  public mutating func expect(_ key: BlockKey) { ghosts.add(key, now: table.now) }
}

/// A block store's current usage, and its counters since it was opened.
public struct BlockStoreStatistics: Hashable, Sendable {
  /// The number of readable blocks, including those queued for writing.
  public var blocks = 0
  /// The bytes counted against the quota: all files, rounded up to pages, plus reserves.
  public var bytes = 0
  /// The total size of the block records on disk, in bytes.
  public var liveBytes = 0
  /// The bytes that the blocks would take in addition if identical ones were stored separately.
  public var savedBytes = 0
  /// The part of `liveBytes` that the peer keeps for the cluster.
  public var homeBytes = 0
  /// The number of segment files.
  public var segments = 0
  /// The bytes queued for writing.
  public var waitingBytes = 0
  /// Reads that returned a block.
  public var hits: UInt64 = 0
  /// Reads that found no block.
  public var misses: UInt64 = 0
  /// The number of blocks written to disk.
  public var writes: UInt64 = 0
  /// Blocks that were not written because the queue or the disk was full or the block was too
  /// large.
  public var drops: UInt64 = 0
  /// Records found to be corrupt.
  public var corrupt: UInt64 = 0
  /// Blocks evicted to free space.
  public var evicted: UInt64 = 0
  /// Records copied out of reclaimed segments.
  public var moved: UInt64 = 0
  /// Whether the disk is full, failing or hung. Nothing is written until a retry succeeds.
  public var passThrough = false
  /// Whether the disk was full within the last minute.
  public var wasFull = false
}

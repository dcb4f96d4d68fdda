import Support

/// Tracks which bytes of recently loaded blocks no client has received yet.
///
/// Read-ahead puts nearly every block in RAM before a client asks for it, so the place where a READ
/// finds a block says little. Instead, the first delivery of a byte counts for the source from
/// which this node got it, and only a repeated delivery counts as a RAM hit.
///
/// A block has an entry from its arrival until all of it has been delivered. A READ of any other
/// block costs one lookup. Losing an entry affects only the statistics.
struct UndeliveredBytes: Sendable {
  /// The maximum number of blocks, which is 4 GiB at the default block size.
  static let blockLimit = 16_384
  /// After this time without a READ, a block counts as ordinary cache contents. A shorter time
  /// would report the read-ahead of a slow reader as cache hits.
  static let lifetime = Duration.seconds(120)

  /// A set of offsets in a block.
  private struct Offsets: Sendable {
    /// Random 4 KiB READs leave at most this many ranges in a block of the default size.
    static let rangeLimit = 32

    /// The number of bytes in the set.
    private(set) var count: Int
    /// Sorted and disjoint. At the limit, a range is no longer split and so covers bytes that were
    /// removed. `count` remains exact unless those are removed again.
    private var ranges: [Range<Int>]

    init(count: Int) {
      self.count = count
      ranges = count > 0 ? [0..<count] : []
    }

    /// Removes a range and returns how many of its bytes were in the set.
    mutating func remove(_ bytes: Range<Int>) -> Int {
      var removed = 0
      for index in ranges.indices.reversed() where ranges[index].overlaps(bytes) {
        let range = ranges[index]
        let common = ranges[index].clamped(to: bytes)
        removed += common.count
        let before = range.lowerBound..<common.lowerBound
        let after = common.upperBound..<range.upperBound
        if before.isEmpty, after.isEmpty {
          ranges.remove(at: index)
        } else if before.isEmpty || after.isEmpty {
          ranges[index] = before.isEmpty ? after : before
        } else if ranges.count < Self.rangeLimit {
          ranges[index] = before
          ranges.insert(after, at: index + 1)
        }
      }
      removed = min(removed, count)
      count -= removed
      return removed
    }
  }

  private struct Block: Sendable {
    /// Where the block came from over the network, if it did.
    var sender = BlockSource.mds
    /// The bytes that have not been delivered since the block was fetched.
    var fetched = Offsets(count: 0)
    /// The bytes that have not been delivered since the block was read from disk. A fetched block
    /// may be evicted from RAM before it is used, so these can include `fetched`.
    var loaded = Offsets(count: 0)
  }

  private var blocks = BoundedCache<BlockKey, Block>(capacity: blockLimit)

  /// The number of blocks with undelivered bytes.
  var count: Int { blocks.count }

  /// Records that a block of `byteCount` uncompressed bytes was fetched or read from disk.
  mutating func arrived(_ key: BlockKey, byteCount: Int, from source: BlockSource) {
    switch source {
    case .memory: break
    case .disk: blocks[key, default: Block()].loaded = Offsets(count: byteCount)
    case .peer, .mds: blocks[key] = Block(sender: source, fetched: Offsets(count: byteCount))
    }
  }

  /// Records that a client receives `bytes`, which are offsets in a block.
  /// - Returns: the number of those bytes by source.
  mutating func deliver(_ bytes: Range<Int>, of key: BlockKey) -> SourceCounts {
    var counts = SourceCounts()
    var isComplete: Bool?
    blocks.update(key) { block in
      let fetched = block.fetched.remove(bytes)
      counts[block.sender] = fetched
      counts.disk = max(0, block.loaded.remove(bytes) - fetched)
      isComplete = block.fetched.count == 0 && block.loaded.count == 0
    }
    if isComplete == true { blocks[key] = nil } else if isComplete == false { blocks.use(key) }
    counts.memory = bytes.count - counts.total
    return counts
  }

  /// Makes a block count as ordinary cache contents from now on.
  mutating func forget(_ key: BlockKey) { blocks[key] = nil }

  /// Forgets the blocks that have been unused for ``lifetime``. Call it about once a second.
  mutating func expire(now: Instant) { blocks.expire(unusedFor: Self.lifetime, now: now) }
}

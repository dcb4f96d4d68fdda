import Support
import Swarm

/// The read-ahead state of each reader, keyed by grant. An evicted pattern is detected again within
/// two READs.
struct ReaderPatterns: Sendable {
  private struct Reader: FastHashable {
    var grant: UInt64
    var hashedWords: (UInt64, UInt64) { (grant, 0) }
  }

  private let windowLimit: UInt32
  private var patterns: BoundedCache<Reader, ReadAhead>

  init(limit: Int, windowLimit: UInt32) {
    patterns = BoundedCache(capacity: limit)
    self.windowLimit = windowLimit
  }

  var count: Int { patterns.count }

  /// See `BoundedCache.expire`.
  mutating func expire(now: Duration) { patterns.expire(now: now) }

  /// See `ReadAhead.access`.
  mutating func access(
    _ grant: UInt64, _ blocks: ClosedRange<UInt32>, blockCount: UInt32
  ) -> Range<UInt32> {
    // A single-block file has nothing to prefetch.
    guard blockCount > 1 else { return 0..<0 }
    let reader = Reader(grant: grant)
    return patterns[reader, default: ReadAhead(limit: windowLimit)]
      .access(blocks, blockCount: blockCount)
  }
}

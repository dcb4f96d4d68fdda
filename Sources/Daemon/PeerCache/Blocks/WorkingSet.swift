import Support

/// The blocks that a cold peer prefetches because another peer has them.
///
/// A program asks for its files and pages in turn, and each miss costs some round trips. Another
/// node that has run it holds just those blocks. After a miss, the peer therefore fetches what
/// others hold of the same directory or file. A wrong guess costs at most `unusedLimit` in 30
/// seconds.
struct WorkingSet: Sendable {
  /// The maximum size of the prefetched blocks that no client has used, in bytes. A higher value
  /// hides more round trips, and wastes more on nodes that read different files.
  private static let unusedLimit = 8 << 20
  /// The cost of a block beyond its size, which limits the number of small ones.
  private static let requestBytes = 16 << 10
  /// The least time between two searches of one directory, each of which visits all its entries.
  private static let searchInterval = Duration.milliseconds(500)

  private var unused = BoundedCache<BlockKey, Int>(capacity: unusedLimit / requestBytes)
  private var unusedBytes = 0
  private var searches = BoundedCache<UInt64, Instant>(capacity: 256)

  var count: Int { unused.count + searches.count }

  /// Whether there is enough capacity to make a search for blocks worthwhile.
  var hasCapacity: Bool { unusedBytes <= Self.unusedLimit * 3 / 4 }

  /// Returns whether to search the directory object with this key now.
  mutating func beginSearch(in directory: UInt64, now: Instant) -> Bool {
    if let last = searches[directory], now - last < Self.searchInterval { return false }
    searches[directory] = now
    return true
  }

  /// Returns whether a block may be prefetched, and if so counts it as unused.
  mutating func admit(_ key: BlockKey, byteCount: Int) -> Bool {
    let cost = byteCount + Self.requestBytes
    guard unused[key] == nil, unusedBytes + cost <= Self.unusedLimit else { return false }
    unused[key] = cost
    unusedBytes += cost
    return true
  }

  mutating func recordUse(of key: BlockKey) { unusedBytes -= unused.removeValue(forKey: key) ?? 0 }

  /// Call it about once a second.
  mutating func expire(now: Instant) {
    unused.expire(now: now)
    searches.expire(now: now)
    unusedBytes = unused.reduce(0) { $0 + $1.value }
  }
}

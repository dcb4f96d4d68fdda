import Support

/// The blocks and directory objects that peers hold, if their caches are large enough and start
/// empty. The cluster fetches each from the MDS once.
struct ClusterCache {
  /// A block of one version of a file, or with the index -1 a directory's object.
  struct Key: Hashable {
    var file: Call.FileKey
    var version: UInt32
    var index: Int
  }

  private struct Block {
    /// A bit for each of its 64 pages that has been fetched, and for each that has been read.
    var fetchedPages: UInt64 = 0
    var readPages: UInt64 = 0
    /// A bit for each node that has read it. Nodes from the 64th on share the last bit.
    var nodes: UInt64 = 0
    var cost = Load()
    var isReadAgain = false
  }

  static let blockBytes: UInt64 = 256 << 10
  static let pageBytes = blockBytes / 64

  /// The cost of all fetches, of those whose data was read again, and of those whose data was read
  /// by several nodes.
  private(set) var fetched = Load()
  private(set) var readAgain = Load()
  private(set) var shared = Load()
  /// The blocks that were evicted to bound this table. An entry takes about 120 bytes.
  private(set) var forgottenCount = 0
  private var nodeBytes = [Double](repeating: 0, count: 64)
  private var blocks: BoundedCache<Int, Block>

  init(capacity: Int) { blocks = BoundedCache(capacity: capacity) }

  /// The most that one of the first 63 nodes has stored.
  var largestNodeBytes: Double { nodeBytes.dropLast().max() ?? 0 }

  /// Returns the bits of the pages that a range of a file has in one block.
  static func pages(of range: Range<UInt64>, inBlock index: UInt64) -> UInt64 {
    let start = index * blockBytes
    let part = range.clamped(to: start..<start + blockBytes)
    guard !part.isEmpty else { return 0 }
    return .max << ((part.lowerBound - start) / pageBytes)
      & .max >> (63 - (part.upperBound - 1 - start) / pageBytes)
  }

  /// Records that a node reads some pages of a block.
  /// - Parameters:
  ///   - loaded: the pages that a peer loads if it lacks one of those that are read.
  ///   - price: returns the cost of fetching a number of pages.
  /// - Returns: the cost of the fetch, which is zero if the cluster has the pages.
  mutating func read(
    _ pages: UInt64, of key: Key, by node: Int, loading loaded: UInt64, price: (Int) -> Load
  ) -> Load {
    let hash = key.hashValue
    var block = blocks[hash] ?? Block()
    let previous = block
    let bit: UInt64 = 1 << min(node, 63)
    var cost = Load()
    if pages & ~block.fetchedPages != 0 {
      cost = price(((pages | loaded) & ~block.fetchedPages).nonzeroBitCount)
      block.fetchedPages |= pages | loaded
    }
    block.nodes |= bit
    block.isReadAgain =
      block.isReadAgain || block.nodes != bit || key.index >= 0 && block.readPages & pages != 0
    block.readPages |= pages
    block.cost += cost
    fetched += cost
    if block.isReadAgain { readAgain += previous.isReadAgain ? cost : block.cost }
    if block.nodes != bit { shared += previous.nodes.nonzeroBitCount > 1 ? cost : block.cost }
    nodeBytes[min(node, 63)] += previous.nodes & bit == 0 ? block.cost.bytes : cost.bytes
    if blocks.insert(block, forKey: hash) != nil { forgottenCount += 1 }
    return cost
  }
}

import Settings
import Support

/// The blocks and directory objects that peers hold. The model assumes that caches start empty and
/// never evict, so the cluster fetches each from the MDS once.
struct ClusterCache {
  /// A block of one version of a file. The index -1 stands for a directory's object, and -2 for the
  /// page of a listing that begins with the file.
  struct Key: Hashable {
    var file: Call.FileKey
    var version: UInt32
    var index: Int
  }

  /// A node, and what it has stored.
  struct Reader {
    let id: Int32
    /// Its bit in ``Block/readers``. Only the first 64 nodes that read data get one. The others
    /// count a block again whenever another node has read it meanwhile.
    fileprivate var bit: UInt64 = 0
    fileprivate var storedBytes = 0.0

    init(id: Int32) { self.id = id }
  }

  private struct Block {
    let firstReader: Int32
    /// A bit for each of its 64 pages that has been fetched, that the first reader has read, and
    /// that another has read.
    var fetchedPages: UInt64 = 0
    var firstPages: UInt64 = 0
    var otherPages: UInt64 = 0
    var readers: UInt64 = 0
    var cost = Load()
    var latestReader: Int32
    var hasSeveralReaders = false
    var isReadAgain = false
  }

  static let blockBytes: UInt64 = UInt64(PeerSettings.Cache.defaultBlockBytes)
  static let pageBytes = blockBytes / 64

  /// The cost of all fetches, of those of blocks with several readers, and of those of blocks that
  /// were read again.
  private(set) var fetched = Load()
  private(set) var fetchedForSeveral = Load()
  private(set) var readAgain = Load()
  /// The load without peers of the READs of data that had been read before, and of the first READs
  /// of data that another node has read too.
  private(set) var repeated = Load()
  private(set) var shared = Load()
  /// The most that one node has stored.
  private(set) var largestNodeBytes = 0.0
  /// The blocks that were evicted to bound this table. An entry takes about 150 bytes.
  private(set) var forgottenCount = 0
  private var nextBit: UInt64 = 1
  private var blocks: BoundedCache<Int, Block>

  init(capacity: Int) { blocks = BoundedCache(capacity: capacity) }

  /// Returns the indices of the blocks that a range of a file touches. It must not be empty.
  static func blocks(of range: Range<UInt64>) -> ClosedRange<UInt64> {
    range.lowerBound / blockBytes...(range.upperBound - 1) / blockBytes
  }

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
  ///   - load: what that has cost without peers.
  ///   - loaded: the pages that a peer loads if it lacks one of those that are read.
  ///   - price: returns the cost of fetching a number of pages.
  /// - Returns: the cost of the fetch, which is zero if the cluster has the pages.
  mutating func read(
    _ pages: UInt64, of key: Key, by reader: inout Reader, load: Load, loading loaded: UInt64,
    price: (Int) -> Load
  ) -> Load {
    let hash = key.hashValue
    var block = blocks[hash] ?? Block(firstReader: reader.id, latestReader: reader.id)
    let previous = block
    var cost = Load()
    if loaded & ~block.fetchedPages != 0, pages & block.fetchedPages != pages || pages == 0 {
      cost = price((loaded & ~block.fetchedPages).nonzeroBitCount)
      block.fetchedPages |= loaded
    }
    block.cost += cost
    fetched += cost

    func part(_ mask: UInt64) -> Load {
      load * (Double(mask.nonzeroBitCount) / Double(max(1, pages.nonzeroBitCount)))
    }
    let old = part(pages & (block.firstPages | block.otherPages))
    repeated += old
    if reader.id == block.firstReader {
      block.firstPages |= pages
    } else {
      block.otherPages |= pages
      block.hasSeveralReaders = true
    }
    shared += part(
      block.firstPages & block.otherPages & ~(previous.firstPages & previous.otherPages))
    if block.hasSeveralReaders {
      fetchedForSeveral += previous.hasSeveralReaders ? cost : block.cost
    }
    block.isReadAgain = block.isReadAgain || block.hasSeveralReaders || old != .zero
    if block.isReadAgain { readAgain += previous.isReadAgain ? cost : block.cost }

    if reader.bit == 0, key.index >= 0 { reader.bit = exchange(&nextBit, with: nextBit << 1) }
    let isNew = reader.bit == 0 ? block.latestReader != reader.id : block.readers & reader.bit == 0
    reader.storedBytes += isNew ? block.cost.bytes : cost.bytes
    largestNodeBytes = max(largestNodeBytes, min(reader.storedBytes, fetched.bytes))
    block.readers |= reader.bit
    block.latestReader = reader.id
    if blocks.insert(block, forKey: hash) != nil { forgottenCount += 1 }
    return cost
  }
}

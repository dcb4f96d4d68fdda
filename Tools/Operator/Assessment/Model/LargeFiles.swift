import Support
import Swarm

/// Applies the peers' `ReadAhead` to the READs of large files, and counts what the cluster fetches.
///
/// That can be more than the nodes read. Peers prefetch, and they fetch a block whole although they
/// have some of its pages.
struct LargeFiles {
  /// What one READ adds to the cluster's fetches.
  struct Fetch {
    /// The bytes that no node has read before.
    var neededBytes: Double = 0
    /// The bytes that are fetched, and the part of them that is prefetched.
    var bytes: Double = 0
    var prefetchedBytes: Double = 0
    /// Whether the peer asks for pages instead of whole blocks.
    var isSparse: Bool = false

    /// The FETCHes that it may take beyond those of a sequential reader. What is not prefetched
    /// may come in chunks of pages, because a peer's mount can divide a READ differently. The MDS
    /// also redirects the FETCHes for pages that gossip has not announced yet.
    var extraRequests: Double {
      let demanded: Double = bytes - prefetchedBytes
      let chunkBytes: Double = Double(Pages.windowPageBytes * Int(Chunk.blockCount))
      return demanded > 0 ? max(0.6, demanded / chunkBytes) : 0
    }

    /// The bytes that the storage sends. How many are never read depends on the order of the nodes
    /// and on the speed of their links.
    var byteRange: (least: Double, most: Double) {
      (neededBytes + (bytes - neededBytes) * 0.25, neededBytes + (bytes - neededBytes) * 1.2)
    }
  }

  /// The forms in which peers can have bytes. They do not convert one into another.
  private enum Form: Int, CaseIterable { case smallPages, largePages, blocks }

  /// For a block of the ordinary size, a bit for each of its 64 pages.
  private struct Block {
    var read: UInt64 = 0
    /// Indexed by `Form`.
    var fetched: SIMD4<UInt64> = .zero
  }

  /// The sparse READs in one part of a file.
  private struct Crowd {
    var fetchCount: Int = 0
    /// A bit for each node, and the number of each node's READs.
    var nodes: UInt64 = 0
    var readCounts: SIMD64<UInt8> = .zero
  }

  /// Each node beyond this number shares the tables of another.
  private static let nodeLimit: Int = 64
  private static let geometry: BlockGeometry = BlockGeometry(
    baseBytes: Int(ClusterCache.blockBytes))

  private let isRemote: Bool
  private var readAhead: [ReadAhead]
  private var blocks: BoundedCache<Int, Block>
  private var crowds: BoundedCache<Int, Crowd> = BoundedCache(capacity: 16_384)

  /// - Parameter capacity: the number of blocks to remember.
  init(in deployment: Deployment, capacity: Int) {
    isRemote = deployment == .filer
    readAhead = Array(
      repeating: ReadAhead(baseBytes: Self.geometry.baseBytes), count: Self.nodeLimit)
    blocks = BoundedCache(capacity: capacity)
  }

  /// Records a READ, which must not be empty.
  /// - Parameter file: identifies a version of a file.
  mutating func read(_ range: Range<UInt64>, of file: Int, size: UInt64, by node: Int) -> Fetch {
    let blockBytes: Int = Self.geometry.blockBytes(forFileOf: size)
    let advice: ReadAhead.Advice = readAhead[node % Self.nodeLimit].access(
      range, of: UInt64(truncatingIfNeeded: file), size: size, blockBytes: blockBytes,
      by: UInt64(node), windowLimit: UInt32(ReadAhead.usualWindowBytes / blockBytes),
      isRemote: isRemote)
    var fetch: Fetch = Fetch(isSparse: advice.pageBytes != nil)
    fetch.neededBytes = mark(range, of: file, \.read)

    func load(_ range: Range<UInt64>, in unitBytes: Int) -> Double {
      let unit: UInt64 = UInt64(unitBytes)
      let form: Form =
        unitBytes == blockBytes
        ? .blocks : unitBytes < Pages.windowPageBytes ? .smallPages : .largePages
      let end: UInt64 = min(size, (range.upperBound - 1) / unit * unit + unit)
      return mark(range.lowerBound / unit * unit..<end, of: file, \.fetched[form.rawValue])
    }
    func isAvailable(_ range: Range<UInt64>, asPages: Bool) -> Bool {
      let mayUsePages: Bool = asPages || isRemote && range.lowerBound < ReadAhead.pagedStartBytes
      return (mayUsePages ? Form.allCases : [.blocks]).contains { has(range, of: file, as: $0) }
    }

    let isMissing: Bool = !isAvailable(range, asPages: fetch.isSparse)
    let isCrowded: Bool =
      fetch.isSparse && recordSparseRead(at: range.lowerBound, of: file, by: node, isMissing)
    if isMissing {
      fetch.bytes = load(range, in: isCrowded ? blockBytes : advice.pageBytes ?? blockBytes)
    }
    for index in advice.prefetch {
      let start: UInt64 = UInt64(index) * UInt64(blockBytes)
      let block: Range<UInt64> = start..<min(size, start + UInt64(blockBytes))
      guard !isAvailable(block, asPages: false) else { continue }
      fetch.prefetchedBytes += load(block, in: blockBytes)
    }
    fetch.bytes += fetch.prefetchedBytes
    return fetch
  }

  /// Returns whether other nodes have fetched so many pages nearby that a peer takes whole blocks.
  private mutating func recordSparseRead(
    at offset: UInt64, of file: Int, by node: Int, _ isMissing: Bool
  ) -> Bool {
    let key: Int = [file, Int(offset / ClusterCache.blockBytes) / Pages.span].hashValue
    let slot: Int = node % Self.nodeLimit
    var crowd: Crowd = crowds[key] ?? Crowd()
    let foreignCount: Int = crowd.fetchCount - Int(crowd.readCounts[slot])
    crowd.nodes |= 1 << slot
    crowd.fetchCount += isMissing ? 1 : 0
    crowd.readCounts[slot] += crowd.readCounts[slot] < .max ? 1 : 0
    crowds[key] = crowd
    return crowd.nodes.nonzeroBitCount > 2 && foreignCount >= Pages.crowdedBlocks
  }

  private func has(_ range: Range<UInt64>, of file: Int, as form: Form) -> Bool {
    ClusterCache.blocks(of: range).allSatisfy { index in
      let held: UInt64 = blocks[[file, Int(index)].hashValue]?.fetched[form.rawValue] ?? 0
      return ClusterCache.pages(of: range, inBlock: index) & ~held == 0
    }
  }

  /// Sets the bits of a range, and returns the bytes whose bits were not set.
  private mutating func mark(
    _ range: Range<UInt64>, of file: Int, _ bits: WritableKeyPath<Block, UInt64>
  ) -> Double {
    var pageCount: Int = 0
    for index in ClusterCache.blocks(of: range) {
      let key: Int = [file, Int(index)].hashValue
      let pages: UInt64 = ClusterCache.pages(of: range, inBlock: index)
      var block: Block = blocks[key] ?? Block()
      pageCount += (pages & ~block[keyPath: bits]).nonzeroBitCount
      block[keyPath: bits] |= pages
      blocks[key] = block
    }
    return Double(pageCount) * Double(ClusterCache.pageBytes)
  }
}

import Availability
import Support

/// Chooses the size of the *pages*, the small blocks in which a sparse READ is loaded. Pages are
/// signed, cached and shared like other blocks, but each one has to come from the MDS once.
public struct Pages: Sendable {
  /// The sizes of pages in bytes, in ascending order.
  public static let sizes = (12...17).map { 1 << $0 }
  /// The usual size for a READ of at least this length, such as the window around a page fault.
  public static let windowPageBytes = 32 << 10

  /// A READ gets larger pages to save a FETCH, up to this multiple of its length. A higher value
  /// saves more requests, and loads more unused bytes.
  private static let paddingLimit = 16
  /// A READ of this length is the client's read-ahead, and its neighbours usually follow.
  private static let windowBytes = 128 << 10
  /// A part of a file of `span` blocks is crowded if other nodes have read pages in `crowdedBlocks`
  /// of them. A lower number spares the MDS requests sooner, and makes it send more unused bytes.
  public static let span = 64
  public static let crowdedBlocks = 16
  /// The number of holders that are examined for each size. The caller holds the exchange's lock.
  private static let holderLimit = 64

  /// Returns the page size for a READ, whatever is cached.
  /// - Parameter mayPad: whether to load more bytes so that the pages lie in one chunk, and so cost
  ///   one FETCH, as the READ would cost one request without peers.
  static func size(for bytes: Range<Int>, blockBytes: Int, mayPad: Bool) -> Int {
    let usual = bytes.count < windowPageBytes ? sizes[0] : windowPageBytes
    guard mayPad, bytes.count < windowBytes else { return usual }
    return sizes.first { size in
      let pages = run(of: bytes, in: size)
      return size >= usual && size < blockBytes
        && pages.first / Chunk.blockCount == pages.last / Chunk.blockCount
        && (size == usual || pages.count * size <= paddingLimit * bytes.count)
    } ?? usual
  }

  private static func run(of bytes: Range<Int>, in size: Int) -> BlockRun {
    BlockRun(
      first: UInt32(clamping: bytes.lowerBound / size),
      last: UInt32(clamping: (bytes.upperBound - 1) / size))
  }

  private let fileBytes: Int
  private let blockBytes: Int
  private let versions: [(size: Int, version: FileVersion)]

  /// Describes the pages of a file.
  /// - Parameter version: returns the file's name in the cache for a page size.
  public init(fileBytes: Int, blockBytes: Int, version: (Int) -> FileVersion) {
    self.fileBytes = fileBytes
    self.blockBytes = blockBytes
    versions = Self.sizes.filter { $0 < blockBytes }.map { ($0, version($0)) }
  }

  /// Returns the size in which to load a READ: that of pages which a peer has, or else that of
  /// whole blocks if many nodes read different pages nearby, or else the `advised` one.
  public func size(
    for bytes: Range<Int>, advised: Int, holdings: Holdings, availability: AvailabilityView
  ) -> Int {
    heldSize(for: bytes, holdings: holdings, availability: availability)
      ?? (isCrowded(at: bytes.lowerBound, holdings, availability) ? blockBytes : advised)
  }

  /// Returns the size of pages in which peers have all of these bytes, if there is one.
  public func heldSize(for bytes: Range<Int>, holdings: Holdings, availability: AvailabilityView)
    -> Int?
  {
    versions.first { size, version in
      let pages = Self.run(of: bytes, in: size)
      return (pages.first...pages.last).allSatisfy { index in
        let key = BlockKey(version: version, index: index)
        return holdings.contains(key) || !availability.holders(of: key).isEmpty
      }
    }?.size
  }

  /// Pages that this node has too do not count, because runs of one program share all of theirs.
  private func isCrowded(at offset: Int, _ holdings: Holdings, _ availability: AvailabilityView)
    -> Bool
  {
    let length = Self.span * blockBytes
    let start = max(0, min(offset - length / 2, fileBytes - length))
    var blocks = Set<Int>()
    var members = Set<MemberID>()
    for (size, version) in versions {
      let pages = Self.run(of: start..<start + length, in: size)
      let own = holdings.blocks(of: version).intersection(pages)
      for holder in availability.holders(of: version, pages, among: Self.holderLimit) {
        for run in holder.blocks.subtracting(own).runs {
          blocks.formUnion(Int(run.first) * size / blockBytes...Int(run.last) * size / blockBytes)
          members.insert(holder.member)
          if members.count > 1, blocks.count >= Self.crowdedBlocks { return true }
        }
      }
    }
    return false
  }
}

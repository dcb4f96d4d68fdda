import ClusterWire
import Support

/// The chunks that a peer has fetched from the MDS and has yet to hand off to their homes.
///
/// A handoff moves the data a second time, which is wasted while the peer has room for it. So a
/// chunk waits until later blocks have used up a quarter of the free space. In a full cache it
/// waits only a little, because it has to reach its home before it is evicted.
public struct Handoffs: Sendable {
  /// Blocks of one chunk.
  public struct Handoff: Sendable {
    public let chunk: Chunk
    public let file: BlockFile
    public var indices: [UInt32] = []
    /// The bytes that the peer had stored before the first of them.
    fileprivate let position: Int

    /// The blocks with their uncompressed sizes.
    public var blocks: [(key: BlockKey, bytes: Int)] { file.blocks(indices) }
  }

  /// The maximum number of chunks that wait. Beyond it, the oldest is due.
  static let limit = 32_768

  private var waiting = BoundedCache<Chunk, Handoff>(capacity: .max)
  private var position = 0

  public init() {}

  /// The number of chunks that wait.
  public var count: Int { waiting.count }

  /// Records that a block has come from the MDS, and that another member is its home.
  public mutating func add(_ index: UInt32, of file: BlockFile) {
    let chunk = Chunk(of: BlockKey(version: file.version, index: index))
    if waiting[chunk] == nil {
      waiting[chunk] = Handoff(chunk: chunk, file: file, position: position)
    }
    waiting.update(chunk) { if !$0.indices.contains(index) { $0.indices.append(index) } }
  }

  /// Records that a block from any source was stored, and returns the chunks that are due now.
  /// - Parameters:
  ///   - bytes: the block's stored size.
  ///   - space: the cache's quota and the unused part of it, in bytes.
  public mutating func stored(bytes: Int, in space: (quotaBytes: Int, freeBytes: Int)) -> [Handoff]
  {
    position += bytes
    let distance = max(space.quotaBytes / 64, (space.freeBytes - space.quotaBytes / 8) / 4)
    var due: [Handoff] = []
    while let oldest = waiting.oldest?.value,
      position - oldest.position > distance || waiting.count > Self.limit
    {
      waiting.removeOldest()
      due.append(oldest)
    }
    return due
  }
}

extension BlockFile {
  /// Returns the keys and uncompressed sizes of blocks.
  public func blocks(_ indices: [UInt32]) -> [(key: BlockKey, bytes: Int)] {
    indices.map { (BlockKey(version: version, index: $0), uncompressedBytes(of: $0)) }
  }
}

import DequeModule
import NIOCore
import Support

/// A size-limited cache of the most recently received blocks, in their stored form. Other peers
/// request a block soon after it arrives, possibly before it is on disk.
///
/// In a chain, each block is requested once. Blocks that were sent are therefore evicted early, so
/// that their memory is reused instead of faulting in fresh pages. They do not wait behind older
/// unsent blocks, because every peer is last in a chain for some blocks, which are never
/// requested.
public struct RecentBlocks: Sendable {
  /// The capacity at a small peer. A requester that is further behind is served from disk.
  public static let peerLimitBytes = 24 << 20
  /// The maximum number of blocks that a daemon keeps in this cache. Without this limit, a workload
  /// of small files would need hundreds of thousands of files to fill the cache.
  public static let daemonLimitCount = 8192
  /// The overhead charged per block.
  static let blockOverheadBytes = 512

  /// One insertion of a block. An evicted block may be inserted again, with a new number.
  private struct Insertion: Sendable {
    var key: BlockKey
    var number: UInt64
    var bytes: Int
  }

  /// A FIFO queue of insertions. Evicted blocks still count towards its size, which keeps the queue
  /// short and makes a block's lifetime independent of the others.
  private struct Line: Sendable {
    private var insertions: Deque<Insertion> = []
    private var bytes = 0

    mutating func append(_ insertion: Insertion) {
      insertions.append(insertion)
      bytes += insertion.bytes
    }

    mutating func takeOldest(beyond limitBytes: Int) -> Insertion? {
      guard bytes > limitBytes, let oldest = insertions.popFirst() else { return nil }
      bytes -= oldest.bytes
      return oldest
    }
  }

  private var limitBytes: Int
  /// The minimum number of bytes charged for a block, which bounds the number of blocks.
  private let leastBytes: Int
  private var blocks: [BlockKey: (block: StoredBlock, insertion: Insertion, isSent: Bool)] = [:]
  private var insertionCount: UInt64 = 0
  private var arrived = Line()
  private var sent = Line()

  /// Creates an empty cache of at most `limitBytes` and about `limitCount` blocks.
  public init(limitBytes: Int, limitCount: Int = .max) {
    self.limitBytes = limitBytes
    leastBytes = limitBytes / max(1, limitCount)
  }

  /// The number of blocks.
  public var count: Int { blocks.count }

  /// The total bytes charged. Iterates over all blocks.
  var bytes: Int { blocks.values.reduce(0) { $0 + $1.insertion.bytes } }

  public subscript(key: BlockKey) -> StoredBlock? { blocks[key]?.block }

  /// Inserts a block unless it is already present. A block is evicted once it is followed by
  /// `limitBytes` of newer blocks or, if it was sent, by a sixteenth of that in blocks sent later.
  /// - Parameter heldBytes: the block's memory use, if it differs from its buffer's capacity.
  /// - Returns: the evicted blocks.
  @discardableResult
  public mutating func insert(
    _ block: StoredBlock, for key: BlockKey, heldBytes: Int? = nil
  ) -> [BlockKey] {
    guard blocks[key] == nil else { return [] }
    insertionCount &+= 1
    let bytes = max(
      leastBytes, (heldBytes ?? block.bytes.storageCapacity) + Self.blockOverheadBytes)
    let insertion = Insertion(key: key, number: insertionCount, bytes: bytes)
    blocks[key] = (block, insertion, isSent: false)
    arrived.append(insertion)
    return evict()
  }

  /// Changes the capacity, and returns the evicted blocks.
  public mutating func setLimit(bytes: Int) -> [BlockKey] {
    limitBytes = bytes
    return evict()
  }

  private mutating func evict() -> [BlockKey] {
    var gone: [BlockKey] = []
    while let old = sent.takeOldest(beyond: limitBytes / 16)
      ?? arrived.takeOldest(beyond: limitBytes)
    {
      guard blocks[old.key]?.insertion.number == old.number else { continue }
      blocks[old.key] = nil
      gone.append(old.key)
    }
    return gone
  }

  /// Records that a block was sent to a peer and that further requests can be served from disk.
  public mutating func recordSent(_ key: BlockKey) {
    guard let (_, insertion, isSent) = blocks[key], !isSent else { return }
    blocks[key]?.isSent = true
    sent.append(insertion)
  }

  /// Removes the blocks that match a predicate. Iterates over all blocks.
  public mutating func removeAll(_ isMeant: (BlockKey) -> Bool) {
    blocks = blocks.filter { !isMeant($0.key) }
  }
}

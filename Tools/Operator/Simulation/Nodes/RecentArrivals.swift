import BlockCache
import NIOCore
import Support

/// The blocks that a peer received most recently and still has in RAM, as tracked by the daemons'
/// `RecentBlocks`. Other blocks must be read from disk.
struct RecentArrivals {
  /// A placeholder for all blocks, because simulated blocks have no content.
  private static let placeholder = StoredBlock.compressing(ByteBuffer())

  private var blocks = RecentBlocks(limitBytes: RecentBlocks.peerLimitBytes)
  /// The blocks in RAM that are not on disk yet.
  private var unwritten: Set<BlockKey> = []

  /// Adds a received block.
  /// - Returns: the blocks that were evicted before they reached the disk, because it is full or
  ///   slow.
  mutating func insert(_ key: BlockKey, storedBytes: Int) -> [BlockKey] {
    guard blocks[key] == nil else { return [] }
    unwritten.insert(key)
    return blocks.insert(Self.placeholder, for: key, heldBytes: storedBytes)
      .filter { unwritten.remove($0) != nil }
  }

  /// Records that a block has been written to disk.
  mutating func written(_ key: BlockKey) { unwritten.remove(key) }

  /// Records that a block is being uploaded.
  /// - Returns: whether it is in RAM.
  mutating func send(_ key: BlockKey) -> Bool {
    if !unwritten.contains(key) { blocks.recordSent(key) }
    return blocks[key] != nil
  }
}

extension Scenario {
  /// Returns whether a node's disk has limited speed or a scheduled fault.
  func diskMatters(at node: Int) -> Bool {
    let disk = topology.nodes[node].disk
    return disk.readBytesPerSecond != nil || disk.writeBytesPerSecond != nil
      || disk.operationLatency > .zero
      || faults.contains { if case .disk(node, _) = $0.fault { true } else { false } }
  }
}

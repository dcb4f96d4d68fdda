import BlockCache
import NIOCore
import Support
import Synchronization

/// The memory cache, sharded to reduce lock contention between event loops.
final class MemoryShards: Sendable {
  /// The total capacity of all shards.
  let limitBytes: Int
  private let shards: [TableLock<MemoryTier>]
  private let reservedBytes = Mutex(0)

  /// - Parameter limitBytes: the total capacity. A small cache uses a single shard.
  init(limitBytes: Int) {
    self.limitBytes = limitBytes
    let count = limitBytes >= 256 << 20 ? 8 : limitBytes >= 64 << 20 ? 2 : 1
    shards = (0..<count).map { _ in TableLock(MemoryTier(limitBytes: limitBytes / count)) }
  }

  /// Returns the capacity of the disk cache's write queue. Its newest blocks share their memory
  /// with the recent blocks. A longer backlog takes up to half of a memory cache of `limitBytes`.
  static func writeQueueBytes(limitBytes: Int) -> Int {
    RecentBlocks.peerLimitBytes + min(limitBytes / 2, 128 << 20)
  }

  /// Shrinks the cache by what the write queue holds beyond the recent blocks.
  func reserve(forQueuedBytes queuedBytes: Int) {
    let excess = max(0, queuedBytes - RecentBlocks.peerLimitBytes)
    reservedBytes.withLock { reserved in
      guard reserved != excess else { return }
      reserved = excess
      for shard in shards { shard.withLock { $0.reserve(excess / shards.count) } }
    }
  }

  func get(_ key: BlockKey) -> ByteBuffer? { shard(key).withLock { $0.get(key) } }

  func contains(_ key: BlockKey) -> Bool { shard(key).withLock { $0.contains(key) } }

  func insert(_ plain: ByteBuffer, for key: BlockKey) {
    shard(key).withLock { $0.insert(plain, for: key) }
  }

  /// Calls `body` with the lock held on the shard that `key` belongs to.
  func withTier<Result>(of key: BlockKey, _ body: (inout MemoryTier) -> Result) -> Result {
    shard(key).withLock(body)
  }

  func remove(_ key: BlockKey) { shard(key).withLock { $0.remove(key) } }

  func remove(_ version: FileVersion) {
    for shard in shards { shard.withLock { $0.removeAll(version: version) } }
  }

  /// Removes all blocks of all versions of a file.
  func removeAll(file: FileID) {
    for shard in shards { shard.withLock { $0.removeAll(file: file) } }
  }

  /// The number of cached blocks and their total size.
  var usage: (blocks: Int, bytes: Int) {
    shards.reduce((0, 0)) { sum, shard in
      let (count, bytes) = shard.withLock { ($0.count, $0.bytes) }
      return (sum.0 + count, sum.1 + bytes)
    }
  }

  private func shard(_ key: BlockKey) -> TableLock<MemoryTier> {
    let mixed = key.version.file.low &+ UInt64(key.index)
    return shards[Int(mixed % UInt64(shards.count))]
  }
}

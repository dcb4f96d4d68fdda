import BlockCache
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization

/// A peer's memory cache, and the division of the one budget for all block bytes in RAM.
///
/// The recent blocks, the write queue and read-ahead each have a share as their limit, and mostly
/// hold the same buffers. The memory cache gets whatever they and the blocks in transit leave of
/// the `BufferPool`. It is sharded to reduce lock contention between event loops.
public final class BlockMemory: Sendable {
  /// The limits that follow from `cache.memory_bytes`.
  public struct Budget: Sendable {
    /// The limit of the memory cache: the setting, but at most half of what the process may use.
    package let cacheBytes: Int
    /// The limit of the `BufferPool`. Transfers need 32 MiB even without a memory cache.
    public fileprivate(set) var poolBytes: Int
    var recentBytes: Int {
      min(max(RecentBlocks.peerLimitBytes, poolBytes / 32), poolBytes / 8 * 3)
    }
    package var writeQueueBytes: Int { poolBytes / 8 * 5 }
    /// The limits of one reader's window, and of all windows together.
    var windowBytes: Int { poolBytes / 4 }
    var readAheadBytes: Int { poolBytes / 8 * 3 }

    public init(configuredBytes: Int) {
      cacheBytes = min(configuredBytes, MachineMemory.bytes.map { $0 / 2 } ?? .max)
      poolBytes = max(cacheBytes, 32 << 20)
    }

    /// Returns the pool's limit on a host that can spare `bytes` for it. Transfers get at least
    /// 16 MiB, with which the write queue still holds whole batches.
    func poolBytes(within bytes: Int) -> Int { min(poolBytes, max(bytes, 16 << 20)) }
  }

  private let configured: Budget
  private let poolBytes: Atomic<Int>
  private let shards: [TableLock<MemoryTier>]

  /// The current limits, which are below the configured ones while the host is short of memory.
  var budget: Budget {
    var budget = configured
    budget.poolBytes = poolBytes.load(ordering: .relaxed)
    return budget
  }

  /// The current limit of the memory cache.
  package var limitBytes: Int { min(configured.cacheBytes, budget.poolBytes) }

  /// - Parameter limitBytes: `cache.memory_bytes`. A small cache uses a single shard.
  package init(limitBytes: Int) {
    configured = Budget(configuredBytes: limitBytes)
    poolBytes = Atomic(configured.poolBytes)
    let bytes = configured.cacheBytes
    let count = bytes >= 256 << 20 ? 8 : bytes >= 64 << 20 ? 2 : 1
    shards = (0..<count).map { _ in TableLock(MemoryTier(limitBytes: bytes / count)) }
  }

  /// Lets the pool grow by at most `spareBytes`, or makes it shrink if that is negative.
  /// - Returns: whether the budget has changed.
  func fit(spareBytes: Int) -> Bool {
    let bytes = configured.poolBytes(within: BufferPool.usedBytes + spareBytes)
    guard poolBytes.exchange(bytes, ordering: .relaxed) != bytes else { return false }
    BufferPool.setLimit(bytes: bytes)
    return true
  }

  /// Whether the next blocks in transit are likely to evict cached ones.
  var isPoolNearlyFull: Bool { BufferPool.usedBytes > poolBytes.load(ordering: .relaxed) / 8 * 7 }

  /// Evicts blocks until the pool is within its limit. Call it whenever a block has entered memory.
  func shed() {
    guard case let excess = BufferPool.excessBytes, excess > 0 else { return }
    let start = Int.random(in: shards.indices)
    for shard in shards[start...] + shards[..<start] where BufferPool.excessBytes > 0 {
      shard.withLock { $0.shed(excess / shards.count + 1) }
    }
  }

  func get(_ key: BlockKey) -> ByteBuffer? { shard(key).withLock { $0.get(key) } }

  func contains(_ key: BlockKey) -> Bool { shard(key).withLock { $0.contains(key) } }

  func insert(_ plain: ByteBuffer, for key: BlockKey) {
    shed()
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

  /// The file of each cached block.
  var files: [FileID] {
    shards.flatMap { shard in shard.withLock { $0.keys } }.map(\.version.file)
  }

  /// The number of cached blocks and their total size.
  package var usage: (blocks: Int, bytes: Int) {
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

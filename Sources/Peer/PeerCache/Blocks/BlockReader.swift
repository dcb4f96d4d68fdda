import BlockCache
import BlockStore
import ClusterWire
import NIOCore
import NIOPosix
import RPC
import Support
import Swarm
import Synchronization

/// Loads blocks into the memory cache from the nearest `BlockTier` that has them.
///
///     memory cache ── hit ─▶ returned inline
///        │ miss
///     BlockLoads (one load for all waiters)
///        │
///     RecentTier ── miss ─▶ DiskTier ── miss, corrupt ─▶ NetworkTier (other peers, the MDS)
///        └─────────────────────┴────────────────────────────┴─▶ memory cache, waiters
package final class BlockReader: Sendable {
  package let memory: BlockMemory
  private let store: BlockStore
  private let exchange: BlockExchange
  private let threads: NIOThreadPool
  private let tiers: TierChain<RecentTier, TierChain<DiskTier, NetworkTier>>
  private let localLoader: LocalLoader
  private let predecompressBytes: Int
  private let readAhead: TableLock<ReadAhead>
  /// The window that suits the last second's rate of loads from the local cache.
  private let localWindowBytes = Atomic(0)

  /// - Parameters:
  ///   - predecompressBytes: the minimum memory cache size at which prefetching also decompresses
  ///     blocks from disk. A smaller cache could evict them before they are used.
  ///   - diskWait: how long a reader's fetch may wait for the write queue. A longer time gets more
  ///     blocks onto a slow disk, and so to other peers; a shorter one lets readers outrun it.
  package init(
    exchange: BlockExchange, predecompressBytes: Int = 64 << 20, diskWait: Duration = .seconds(9)
  ) {
    localLoader = LocalLoader(exchange: exchange)
    let recent = RecentTier(blocks: exchange.held.recent, loader: localLoader)
    let disk = DiskTier(exchange: exchange, loader: localLoader)
    let network = NetworkTier(exchange: exchange, waitLimit: diskWait)
    tiers = recent.backed(by: disk.backed(by: network))
    self.exchange = exchange
    memory = exchange.memory
    store = exchange.store
    threads = exchange.threads
    self.predecompressBytes = predecompressBytes
    readAhead = TableLock(ReadAhead(baseBytes: exchange.geometry.baseBytes))
  }

  /// Returns a block if it is in the memory cache.
  package func inMemory(_ index: UInt32, of file: BlockFile) -> ByteBuffer? {
    let plain = memory.get(BlockKey(version: file.version, index: index))
    guard let plain, file.isWhole(plain, at: index) else { return nil }
    return plain
  }

  /// Records a client's READ and returns what to load for it, without the blocks that are in RAM.
  func advise(_ bytes: Range<UInt64>, of file: BlockFile, client: UInt64) -> ReadAhead.Advice {
    let roundTrip = exchange.distance.roundTrip(to: file.id.export)
    var windowBytes = window(after: bytes.upperBound, of: file)
    // At a distance, a window is refilled only when half of it has been read.
    if roundTrip > .zero { windowBytes = min(2 * windowBytes, memory.budget.windowBytes) }
    // The link from a far MDS carries compressed blocks, and is slower than that from its filer.
    let isRemote = file.isRemote && !exchange.distance.isMDSFar
    var advice = readAhead.withLock {
      $0.budgetBytes = memory.budget.readAheadBytes
      return $0.access(
        bytes, of: file.id.high ^ file.version.change, size: file.size, blockBytes: file.blockBytes,
        by: client, windowLimit: UInt32(windowBytes / file.blockBytes), isRemote: isRemote,
        roundTrip: roundTrip)
    }
    guard !advice.prefetch.isEmpty else { return advice }
    advice.prefetch.removeAll { memory.contains(BlockKey(version: file.version, index: $0)) }
    return advice
  }

  /// Returns the limit of a window in bytes. It follows the disk's rate where the file is cached.
  private func window(after offset: UInt64, of file: BlockFile) -> Int {
    let remote = exchange.windowBytes.load(ordering: .relaxed)
    let local = localWindowBytes.load(ordering: .relaxed)
    guard local > remote, offset < file.size else { return remote }
    let last = offset + min(UInt64(local), file.size - offset) - 1
    let index = UInt32(clamping: last / UInt64(file.blockBytes))
    return store.contains(BlockKey(version: file.version, index: index)) ? local : remote
  }

  /// Forgets the access patterns of readers that have stopped. Call it about once a second.
  func expire(now: Instant) {
    readAhead.withLock { $0.expire(now: now) }
    let bytes = Double(localLoader.takeLoadedBytes()) * ReadAhead.leadTime.inSeconds
    localWindowBytes.store(min(Int(bytes), memory.budget.windowBytes), ordering: .relaxed)
  }

  /// The bytes that read-ahead has selected, and the part of them that has not been read.
  package var prefetchedBytes: (total: Int, unused: Int) {
    readAhead.withLock { ($0.prefetchedBytes, $0.unusedPrefetchBytes) }
  }

  /// Loads blocks of a file. Those that must be fetched are requested together.
  /// - Parameters:
  ///   - isDemand: whether a reader is waiting for the blocks.
  ///   - completion: called exactly once per index, on any thread, possibly before this method
  ///     returns.
  func load(
    _ indices: [UInt32], of file: BlockFile, isDemand: Bool = true,
    completion: @escaping BlockLoads.Completion
  ) {
    var started: [BlockKey] = []
    for index in indices {
      if let plain = inMemory(index, of: file) {
        completion(index, .success(LoadedBlock(bytes: plain, source: .memory)))
        continue
      }
      let key = BlockKey(version: file.version, index: index)
      switch exchange.loads.join(key, of: file, isDemand: isDemand, completion) {
      case .start: started.append(key)
      case .wait: break
      case .promoteFetch: tiers.promote(key, of: file)
      case .fail: completion(index, .failure(.unavailable))
      }
    }
    start(started, of: file, isDemand: isDemand)
  }

  /// Records that a client receives `bytes`, which are offsets in a cached block.
  /// - Returns: the number of those bytes by the source from which this node got them.
  package func deliver(_ bytes: Range<Int>, of index: UInt32, in file: BlockFile) -> SourceCounts {
    let key = BlockKey(version: file.version, index: index)
    let counts = exchange.held.undelivered.withLock { $0.deliver(bytes, of: key) }
    // A block that is read again from RAM must not look unread to the disk cache.
    if counts.memory > 0, bytes.lowerBound == 0 { store.use(key) }
    return counts
  }

  /// Records that `byteCount` bytes of a block were served from RAM. If memory is short, a fully
  /// read block is released if it is also on disk. A block that is sent repeatedly is moved to
  /// zero-copy pages.
  func recordRead(_ byteCount: Int, of index: UInt32, in file: BlockFile) {
    let key = BlockKey(version: file.version, index: index)
    let (isRead, inDemand) = memory.withTier(of: key) { tier in
      (
        tier.recordRead(byteCount, of: key) && (tier.isNearlyFull || memory.isPoolNearlyFull),
        byteCount >= ZeroCopyPages.leastBytes ? tier.recordSent(byteCount, of: key) : nil
      )
    }
    if isRead, store.contains(key) { return memory.withTier(of: key) { $0.passOn(key) } }
    guard let plain = inDemand else { return }
    threads.submit { [memory] _ in
      guard let pages = ZeroCopyPages.copy(of: plain) else { return }
      memory.withTier(of: key) { $0.replace(plain, by: pages, for: key) }
    }
  }

  /// Starts loading blocks that a reader is likely to need soon.
  func prefetch(_ indices: [UInt32], of file: BlockFile) {
    let decompressesAhead = memory.limitBytes >= predecompressBytes
    var started: [BlockKey] = []
    for index in indices {
      let key = BlockKey(version: file.version, index: index)
      guard !memory.contains(key), decompressesAhead || !isHeld(key) else { continue }
      if exchange.loads.addPrefetch(key, of: file) { started.append(key) }
    }
    start(started, of: file, isDemand: false)
  }

  /// Whether a block can be loaded without the network.
  func isHeld(_ key: BlockKey) -> Bool { tiers.contains(key) }

  /// Whether a block is cached or being loaded.
  func isHeldOrComing(_ key: BlockKey) -> Bool { isHeld(key) || exchange.loads.contains(key) }

  /// Hands loads that the caller has just added to the tiers.
  private func start(_ keys: [BlockKey], of file: BlockFile, isDemand: Bool) {
    guard !keys.isEmpty else { return }
    tiers.load(TierRequest(keys: keys, file: file, isDemand: isDemand)) { [exchange] rest in
      for key in rest.keys { exchange.loads.finish(key, .failure(.unavailable)) }
    }
  }

  package var tableSizes: [TableSize] {
    [
      TableSize("block_loads", exchange.loads.count),
      TableSize("memory_blocks", memory.usage.blocks),
      TableSize("undelivered_blocks", exchange.held.undelivered.withLock { $0.count }),
    ] + readAhead.withLock { $0.tableSizes }
  }
}

extension BlockFile {
  /// Whether a decompressed block has the size that this version needs at `index`.
  func isWhole(_ plain: ByteBuffer, at index: UInt32) -> Bool {
    expectedBytes(of: index).map { $0 == plain.readableBytes } ?? true
  }
}

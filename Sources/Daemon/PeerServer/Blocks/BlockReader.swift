import BlockCache
import BlockStore
import ClusterWire
import NFSState
import NIOCore
import NIOPosix
import RPC
import Support
import Swarm

/// Loads blocks from the nearest source: RAM, disk, other peers or the MDS.
///
///     memory ── hit ─▶ returned inline
///        │ miss
///     flight (one per block, shared by all waiters) ─▶ disk ── hit, verified ─▶ memory, waiters
///                                                       │ miss, corrupt
///                                                       ▼
///                                   BlockExchange, which verifies and caches it ─▶ waiters
///
/// A flight outlives its waiters: the block still reaches the cache if the READ that needed it has
/// already timed out or failed.
final class BlockReader: Sendable {
  typealias Completion = @Sendable (_ index: UInt32, Result<LoadedBlock, BlockFailure>) -> Void

  struct Limits: Sendable {
    /// The maximum number of READs that wait for one block. Further READs fail.
    var waiters = 4096
    /// The maximum number of prefetches in flight for one export. Further prefetches are skipped.
    var prefetchLimit = 1024
    /// The maximum number of block loads in flight.
    var flights = 8192
    /// The minimum memory cache size at which prefetching also decompresses blocks from disk. It
    /// holds the read-ahead windows of a few readers.
    var predecompressBytes = 64 << 20
  }

  private struct Flight: Sendable {
    var waiters: [Completion]
    /// Whether the load started as a prefetch.
    var isPrefetch: Bool
    /// Whether a reader is waiting, which gives the load priority over prefetches.
    var isDemand: Bool
    /// Whether the block missed the disk cache and is being fetched over the network.
    var isFetching = false
  }

  private struct State: Sendable {
    var flights: [BlockKey: Flight] = [:]
    /// The number of flights that started as a prefetch, by export.
    var prefetchCounts: [UInt32: Int] = [:]

    mutating func countPrefetch(of key: BlockKey, _ change: Int) {
      let count = prefetchCounts[key.version.file.export, default: 0] + change
      prefetchCounts[key.version.file.export] = count > 0 ? count : nil
    }
  }

  let blockBytes: Int
  let memory: BlockMemory
  private let store: BlockStore
  private let exchange: BlockExchange
  private let threads: NIOThreadPool
  private let counters: PeerCounters
  private let limits: Limits
  private let state = TableLock(State())
  private let readAhead: TableLock<ReadAhead>

  init(
    blockBytes: Int, memory: BlockMemory, store: BlockStore, exchange: BlockExchange,
    threads: NIOThreadPool, counters: PeerCounters, limits: Limits = Limits()
  ) {
    self.blockBytes = blockBytes
    self.memory = memory
    self.store = store
    self.exchange = exchange
    self.threads = threads
    self.counters = counters
    self.limits = limits
    readAhead = TableLock(ReadAhead(blockBytes: blockBytes))
  }

  /// Returns a block if it is in the memory cache.
  func inMemory(_ index: UInt32, of file: BlockFile) -> ByteBuffer? {
    let plain = memory.get(BlockKey(version: file.version, index: index))
    guard let plain, isWhole(plain, index, of: file) else { return nil }
    return plain
  }

  /// Records a client's READ and returns what to load for it, without the blocks that are in RAM.
  func advise(_ bytes: Range<UInt64>, of file: BlockFile, client: UInt64) -> ReadAhead.Advice {
    var advice = readAhead.withLock {
      $0.access(
        bytes, of: file.id.high ^ file.version.change, size: file.size, by: client,
        windowLimit: UInt32(exchange.windowBytes.load(ordering: .relaxed) / blockBytes),
        isRemote: file.isRemote)
    }
    advice.prefetch.removeAll { memory.contains(BlockKey(version: file.version, index: $0)) }
    return advice
  }

  /// Forgets the access patterns of readers that have stopped. Call it about once a second.
  func expire(now: Instant) { readAhead.withLock { $0.expire(now: now) } }

  /// The bytes that read-ahead has selected, and the part of them that has not been read.
  var prefetchedBytes: (total: Int, unused: Int) {
    readAhead.withLock { ($0.prefetchedBytes, $0.unusedPrefetchBytes) }
  }

  /// Loads blocks of a file. Those that must be fetched are requested together.
  /// - Parameters:
  ///   - isDemand: whether a reader is waiting for the blocks.
  ///   - completion: called exactly once per index, on any thread, possibly before this method
  ///     returns.
  func load(
    _ indices: [UInt32], of file: BlockFile, isDemand: Bool = true,
    completion: @escaping Completion
  ) {
    var started: [UInt32] = []
    for index in indices {
      if let plain = inMemory(index, of: file) {
        completion(index, .success(LoadedBlock(bytes: plain, source: .memory)))
      } else if join(index, of: file, isDemand: isDemand, completion) {
        started.append(index)
      }
    }
    start(started, of: file)
  }

  /// Adds a waiter to a block's flight, and returns whether the caller must start that flight.
  private func join(
    _ index: UInt32, of file: BlockFile, isDemand: Bool, _ completion: @escaping Completion
  ) -> Bool {
    let key = BlockKey(version: file.version, index: index)
    enum Role { case leads, waits, waitsForFetch, refused }
    let role = state.withLock { state -> Role in
      if let flight = state.flights[key] {
        guard flight.waiters.count < limits.waiters else { return .refused }
        state.flights[key]?.waiters.append(completion)
        guard isDemand, !flight.isDemand else { return .waits }
        state.flights[key]?.isDemand = true
        return flight.isFetching ? .waitsForFetch : .waits
      }
      guard state.flights.count < limits.flights else { return .refused }
      state.flights[key] = Flight(waiters: [completion], isPrefetch: false, isDemand: isDemand)
      return .leads
    }
    switch role {
    case .leads, .waits: break
    case .waitsForFetch: exchange.promote(index, of: file)
    case .refused: completion(index, .failure(.unavailable))
    }
    return role == .leads
  }

  /// Records that a client receives `bytes`, which are offsets in a cached block.
  /// - Returns: the number of those bytes by the source from which this node got them.
  func deliver(_ bytes: Range<Int>, of index: UInt32, in file: BlockFile) -> SourceCounts {
    let key = BlockKey(version: file.version, index: index)
    let counts = exchange.undelivered.withLock { $0.deliver(bytes, of: key) }
    // A block that is read again from RAM must not look unread to the disk cache.
    if counts.memory > 0, bytes.lowerBound == 0 { store.use(key) }
    return counts
  }

  /// Records that `byteCount` bytes of a block were served from RAM. A fully read block becomes an
  /// eviction candidate if it is also on disk. A block that is sent repeatedly is moved to
  /// zero-copy pages.
  func recordRead(_ byteCount: Int, of index: UInt32, in file: BlockFile) {
    let key = BlockKey(version: file.version, index: index)
    let (isRead, inDemand) = memory.withTier(of: key) { tier in
      (
        tier.recordRead(byteCount, of: key),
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
    // With a small memory cache, local blocks are decompressed on demand. If they were decompressed
    // early, they could be evicted before use and have to be decompressed again.
    let decompressesAhead = memory.limitBytes >= limits.predecompressBytes
    var started: [UInt32] = []
    for index in indices {
      let key = BlockKey(version: file.version, index: index)
      guard !memory.contains(key), decompressesAhead || !isHeld(key) else { continue }
      let isMine = state.withLock { state in
        guard state.flights[key] == nil,
          state.prefetchCounts[key.version.file.export, default: 0] < limits.prefetchLimit,
          state.flights.count < limits.flights / 2
        else { return false }
        state.flights[key] = Flight(waiters: [], isPrefetch: true, isDemand: false)
        state.countPrefetch(of: key, 1)
        return true
      }
      if isMine { started.append(index) }
    }
    start(started, of: file)
  }

  /// Whether a block can be loaded without the network.
  func isHeld(_ key: BlockKey) -> Bool {
    exchange.recentBlock(key) != nil || store.contains(key)
  }

  /// Whether a block is cached or being loaded.
  func isHeldOrComing(_ key: BlockKey) -> Bool {
    isHeld(key) || state.withLock { $0.flights[key] != nil }
  }

  private func isWhole(_ plain: ByteBuffer, _ index: UInt32, of file: BlockFile) -> Bool {
    file.expectedBytes(ofBlock: index).map { $0 == plain.readableBytes } ?? true
  }

  private func start(_ indices: [UInt32], of file: BlockFile) {
    let keys = indices.map { BlockKey(version: file.version, index: $0) }
    fetch(keys.filter { !startFromCache($0, of: file) }, of: file)
  }

  /// Starts loading a block from the local cache, and returns false if it is not there.
  private func startFromCache(_ key: BlockKey, of file: BlockFile) -> Bool {
    let recent = exchange.recentBlock(key)
    guard recent != nil || store.contains(key) else { return false }
    let since = exchange.reads.isOn ? MonotonicClock.now() : nil
    threads.submit { work in
      guard work == .active, let (plain, source) = self.held(recent, key, of: file) else {
        return self.fetch([key], of: file)
      }
      self.memory.insert(plain, for: key)
      if let since { self.record(key, of: file, since: since) }
      self.finish(key, .success(LoadedBlock(bytes: plain, source: source)))
    }
    return true
  }

  /// Records a local cache hit in the read trace.
  private func record(_ key: BlockKey, of file: BlockFile, since: Instant) {
    let isDemand = state.withLock { $0.flights[key]?.isDemand == true }
    exchange.reads.add(
      ReadLog.Arrival(
        key: key, handle: Array(file.objectID.wire.readableBytesView), size: file.size,
        source: .here, use: isDemand ? .waited : .ahead, wantedAt: since),
      now: MonotonicClock.now())
  }

  /// Returns a locally cached block. Blocks on disk I/O unless the block arrived recently.
  private func held(
    _ recent: StoredBlock?, _ key: BlockKey, of file: BlockFile
  ) -> (ByteBuffer, BlockSource)? {
    if let plain = try? recent?.decompressed(), isWhole(plain, key.index, of: file) {
      return (plain, .memory)
    }
    return fromDisk(key, of: file).map { ($0, .disk) }
  }

  /// Reads a block from the disk cache. Blocks on disk I/O.
  private func fromDisk(_ key: BlockKey, of file: BlockFile) -> ByteBuffer? {
    guard let plain = exchange.readFromDisk(key) else { return nil }
    if isWhole(plain, key.index, of: file) { return plain }
    store.drop(key)
    return nil
  }

  private func fetch(_ keys: [BlockKey], of file: BlockFile) {
    guard !keys.isEmpty else { return }
    let demanded = state.withLock { state -> [Bool] in
      for key in keys { state.flights[key]?.isFetching = true }
      return keys.map { state.flights[$0]?.isDemand == true }
    }
    for isDemand in [true, false] where demanded.contains(isDemand) {
      let indices = zip(keys, demanded).filter { $0.1 == isDemand }.map { $0.0.index }
      exchange.fetch(indices, of: file, isDemand: isDemand) { index, result in
        let key = BlockKey(version: file.version, index: index)
        // The block was signed for a different file size than the grant's, so the file was growing.
        guard case .success(let block) = result, !self.isWhole(block.bytes, index, of: file)
        else { return self.finish(key, result) }
        self.finish(key, .failure(.unavailable))
      }
    }
  }

  private func finish(_ key: BlockKey, _ result: Result<LoadedBlock, BlockFailure>) {
    let waiters = state.withLock { state -> [Completion] in
      guard let flight = state.flights.removeValue(forKey: key) else { return [] }
      if flight.isPrefetch { state.countPrefetch(of: key, -1) }
      return flight.waiters
    }
    for waiter in waiters { waiter(key.index, result) }
  }
}

extension BlockReader {
  var tableSizes: [TableSize] {
    [
      TableSize("block_loads", state.withLock { $0.flights.count }),
      TableSize("memory_blocks", memory.usage.blocks),
      TableSize("undelivered_blocks", exchange.undelivered.withLock { $0.count }),
    ] + readAhead.withLock { $0.tableSizes }
  }
}

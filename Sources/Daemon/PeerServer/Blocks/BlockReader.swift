import BlockCache
import BlockStore
import ClusterWire
import NFSState
import NIOCore
import NIOPosix
import RPC
import Support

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
  typealias Completion = @Sendable (Result<LoadedBlock, BlockFailure>) -> Void

  struct Limits: Sendable {
    /// The maximum number of READs that wait for one block. Further READs fail.
    var waiters = 4096
    /// The maximum number of prefetches in flight. Further prefetches are skipped.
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
    var prefetchCount = 0
  }

  let blockBytes: Int
  let memory: MemoryShards
  private let store: BlockStore
  private let exchange: BlockExchange
  private let threads: NIOThreadPool
  private let counters: PeerCounters
  private let limits: Limits
  private let state = TableLock(State())

  init(
    blockBytes: Int, memory: MemoryShards, store: BlockStore, exchange: BlockExchange,
    threads: NIOThreadPool, counters: PeerCounters, limits: Limits = Limits()
  ) {
    self.blockBytes = blockBytes
    self.memory = memory
    self.store = store
    self.exchange = exchange
    self.threads = threads
    self.counters = counters
    self.limits = limits
  }

  /// Returns a block if it is in the memory cache.
  func inMemory(_ index: UInt32, of file: BlockFile) -> ByteBuffer? {
    let plain = memory.get(BlockKey(version: file.version, index: index))
    guard let plain, isWhole(plain, index, of: file) else { return nil }
    return plain
  }

  /// Loads a block.
  /// - Parameters:
  ///   - isDemand: whether a reader is waiting for the block.
  ///   - completion: called exactly once, on any thread, possibly before this method returns.
  func load(
    _ index: UInt32, of file: BlockFile, isDemand: Bool = true, completion: @escaping Completion
  ) {
    if let plain = inMemory(index, of: file) {
      return completion(.success(LoadedBlock(bytes: plain, source: .memory)))
    }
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
    case .leads: start(key, of: file)
    case .waits: return
    case .waitsForFetch: exchange.promote(index, of: file)
    case .refused: completion(.failure(.unavailable))
    }
  }

  /// Returns the part of `indices` that starts at the first block that is not in RAM.
  func missing(_ indices: Range<UInt32>, of file: BlockFile) -> Range<UInt32> {
    let first = indices.first { !memory.contains(BlockKey(version: file.version, index: $0)) }
    return (first ?? indices.upperBound)..<indices.upperBound
  }

  /// Records that `byteCount` bytes of a block were served from RAM. A fully read block becomes an
  /// eviction candidate if it is also on disk. A block that is sent repeatedly is moved to
  /// zero-copy pages.
  func noteRead(_ byteCount: Int, of index: UInt32, in file: BlockFile) {
    let key = BlockKey(version: file.version, index: index)
    let (isRead, inDemand) = memory.withTier(of: key) { tier in
      (
        tier.noteRead(byteCount, of: key),
        byteCount >= ZeroCopyPages.leastBytes ? tier.noteSent(byteCount, of: key) : nil
      )
    }
    if isRead, store.contains(key) { return memory.withTier(of: key) { $0.passOn(key) } }
    guard let plain = inDemand else { return }
    threads.submit { [memory] _ in
      guard let lent = ZeroCopyPages.copy(of: plain) else { return }
      memory.withTier(of: key) { $0.replace(plain, by: lent, for: key) }
    }
  }

  /// Starts loading blocks that a reader is likely to need soon.
  func prefetch(_ indices: Range<UInt32>, of file: BlockFile) {
    // With a small memory cache, local blocks are decompressed on demand. If they were decompressed
    // early, they could be evicted before use and have to be decompressed again.
    let decompressesAhead = memory.limitBytes >= limits.predecompressBytes
    for index in indices {
      let key = BlockKey(version: file.version, index: index)
      guard !memory.contains(key), decompressesAhead || !isHeld(key) else { continue }
      let isMine = state.withLock { state in
        guard state.flights[key] == nil, state.prefetchCount < limits.prefetchLimit,
          state.flights.count < limits.flights
        else { return false }
        state.flights[key] = Flight(waiters: [], isPrefetch: true, isDemand: false)
        state.prefetchCount += 1
        return true
      }
      if isMine { start(key, of: file) }
    }
  }

  private func isHeld(_ key: BlockKey) -> Bool {
    exchange.recentBlock(key) != nil || store.contains(key)
  }

  private func isWhole(_ plain: ByteBuffer, _ index: UInt32, of file: BlockFile) -> Bool {
    // The size of a directory object or bundle is unknown until its first block arrives.
    plain.readableBytes == file.plainBytes(ofBlock: index, blockBytes: blockBytes)
      || index == 0 && ObjectName.isObject(file.handle)
  }

  private func start(_ key: BlockKey, of file: BlockFile) {
    let recent = exchange.recentBlock(key)
    guard recent != nil || store.contains(key) else { return fetch(key, of: file) }
    let since = exchange.reads.isOn ? MonotonicClock.now() : nil
    threads.submit { work in
      guard work == .active, let (plain, source) = self.held(recent, key, of: file) else {
        return self.fetch(key, of: file)
      }
      self.memory.insert(plain, for: key)
      if let since { self.note(key, of: file, since: since) }
      self.finish(key, .success(LoadedBlock(bytes: plain, source: source)))
    }
  }

  /// Records a local cache hit in the read trace.
  private func note(_ key: BlockKey, of file: BlockFile, since: Duration) {
    let isDemand = state.withLock { $0.flights[key]?.isDemand == true }
    exchange.reads.add(
      ReadLog.Arrival(
        key: key, handle: Array(file.handle.bytes.readableBytesView), size: file.size,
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
    guard let plain = store.readPlain(key) else { return nil }
    if isWhole(plain, key.index, of: file) { return plain }
    store.drop(key)
    return nil
  }

  private func fetch(_ key: BlockKey, of file: BlockFile) {
    let isDemand = state.withLock { state in
      state.flights[key]?.isFetching = true
      return state.flights[key]?.isDemand == true
    }
    exchange.fetch(key.index, of: file, isDemand: isDemand) { result in
      // The block was signed for a different file size than the grant's, so the file was growing.
      guard case .success(let block) = result, !self.isWhole(block.bytes, key.index, of: file)
      else { return self.finish(key, result) }
      self.finish(key, .failure(.unavailable))
    }
  }

  private func finish(_ key: BlockKey, _ result: Result<LoadedBlock, BlockFailure>) {
    let waiters = state.withLock { state -> [Completion] in
      guard let flight = state.flights.removeValue(forKey: key) else { return [] }
      if flight.isPrefetch { state.prefetchCount -= 1 }
      return flight.waiters
    }
    for waiter in waiters { waiter(result) }
  }
}

extension BlockReader {
  var tableSizes: [TableSize] {
    [
      TableSize("block_loads", state.withLock { $0.flights.count }),
      TableSize("memory_blocks", memory.usage.blocks),
    ]
  }
}

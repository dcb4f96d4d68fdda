import Availability
import BlockCache
import BlockStore
import ClusterNode
import Dispatch
import NIOCore
import NIOPosix
import Support
import Swarm
import Synchronization

/// The blocks that this peer has in RAM and on disk. It stores, reads and evicts them, and stops
/// advertising those that are gone.
package final class HeldBlocks: Sendable {
  /// The most evicted blocks that are forgotten on the thread that handles gossip.
  private static let inlineForgetLimit: Int = 1024

  let recent: TableLock<RecentBlocks>
  let undelivered = TableLock(UndeliveredBytes())
  /// The number of each version's blocks that a thread has yet to offer to the disk cache.
  let pendingOffers = TableLock<[FileVersion: Int]>([:])
  /// Whether the initial contents of the disk cache have been loaded. No block is removed from the
  /// holdings before then.
  package let hasLoaded = Atomic<Bool>(false)
  /// Whether the advertised holdings are being compared with the disk cache.
  private let isComparing = Atomic<Bool>(false)
  /// Has the holdings. They share the exchange's lock, so that a request for a block finds it
  /// either held or still being fetched.
  private let state: TableLock<BlockExchange.State>
  private let store: BlockStore
  private let memory: BlockMemory
  private let gate: UploadGate
  private let threads: NIOThreadPool

  init(
    state: TableLock<BlockExchange.State>, store: BlockStore, memory: BlockMemory,
    gate: UploadGate, threads: NIOThreadPool
  ) {
    self.state = state
    self.store = store
    self.memory = memory
    self.gate = gate
    self.threads = threads
    recent = TableLock(
      RecentBlocks(
        limitBytes: memory.budget.recentBytes, limitCount: RecentBlocks.daemonLimitCount))
  }

  // MARK: Storing

  /// Adds the blocks in the disk cache to the advertised holdings. Call it on a thread that may
  /// block. The peer keeps serving meanwhile, and other peers learn of its blocks shortly
  /// afterwards.
  package func loadHoldings() {
    let keys = store.heldKeys()
    // Load in batches, because the event loops contend for the same lock.
    for start in stride(from: 0, to: keys.count, by: 2048) {
      let part = keys[start..<min(start + 2048, keys.count)]
      state.withLock { $0.holdings.load(part) }
    }
    hasLoaded.store(true, ordering: .releasing)
  }

  /// Keeps a verified block in RAM, and offers it to the disk cache. The caller must then call
  /// `UploadGate.recordCached`.
  /// - Returns: whether the disk cache's writer must be scheduled.
  func insert(_ block: StoredBlock, for key: BlockKey, requestedAt: Instant) -> Bool {
    let gone = recent.withLock { $0.insert(block, for: key) }
    let isToBeWritten = offer(block, for: key, requestedAt: requestedAt)
    memory.shed()
    forget(gone)
    return isToBeWritten
  }

  /// Offers a verified block to the disk cache. Returns whether the writer must be scheduled.
  private func offer(_ block: StoredBlock, for key: BlockKey, requestedAt: Instant) -> Bool {
    guard let manifest = block.wire(index: key.index)?.manifest, !manifest.parts.isEmpty else {
      return store.offer(block, for: key)
    }
    pendingOffers.withLock { $0[key.version, default: 0] += 1 }
    // Compressing the parts takes too long for an event loop.
    threads.submit { [store, gate, pendingOffers] _ in
      defer {
        pendingOffers.withLock {
          $0[key.version] = $0[key.version].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
      }
      guard let plain = try? block.decompressed(),
        store.offer(block, parts: manifest.storedParts(of: plain), for: key)
      else { return }
      gate.recordCached(key.version.file, requestedAt: requestedAt)
      store.scheduleWriterSoon()
    }
    return false
  }

  /// Adds a block from the local cache to the memory cache. Its file may have just been evicted.
  func keepInMemory(_ plain: ByteBuffer, for key: BlockKey) {
    memory.insert(plain, for: key)
    gate.recordCached(key.version.file, requestedAt: MonotonicClock.now())
  }

  // MARK: Reading

  /// Returns a recently received block in its stored form.
  func recentBlock(_ key: BlockKey) -> StoredBlock? { recent.withLock { $0[key] } }

  /// Returns a decompressed block from RAM or disk. Call it only on a thread that may block.
  func decompressed(_ key: BlockKey) -> ByteBuffer? {
    (try? recentBlock(key)?.decompressed()) ?? readFromDisk(key)
  }

  /// Returns a decompressed block from the disk cache for a local reader. Blocks on disk I/O.
  func readFromDisk(_ key: BlockKey) -> ByteBuffer? {
    guard let plain = store.readPlain(key) else { return nil }
    undelivered.withLock { $0.arrived(key, byteCount: plain.readableBytes, from: .disk) }
    return plain
  }

  // MARK: Evicting

  /// Adapts the memory for blocks to what the host can spare, which is negative in a shortage.
  package func fitMemory(spareBytes: Int) {
    guard memory.fit(spareBytes: spareBytes) else { return }
    forget(recent.withLock { $0.setLimit(bytes: memory.budget.recentBytes) })
    memory.shed()
  }

  /// Stops advertising evicted blocks that are now in neither the recent blocks nor the disk cache.
  func forget(_ gone: [BlockKey]) {
    for key in gone where recent.withLock({ $0[key] == nil }) && !store.contains(key) {
      state.withLock { _ = $0.holdings.remove(key) }
    }
  }

  /// Stops advertising blocks that the disk cache has evicted. It is called periodically. Large
  /// batches are processed on another thread, because this one handles gossip datagrams.
  func forgetEvicted() {
    guard hasLoaded.load(ordering: .acquiring),
      !isComparing.exchange(true, ordering: .acquiring)
    else { return }
    let some = store.takeForgotten()
    if let some, some.count <= Self.inlineForgetLimit {
      forget(some)
      return isComparing.store(false, ordering: .releasing)
    }
    DispatchQueue.global(qos: .utility).async { [self] in
      if let some { forget(some) } else { compareWithStore() }
      isComparing.store(false, ordering: .releasing)
    }
  }

  /// Stops advertising every block that is not in the disk cache. It works one file version at a
  /// time to avoid holding the lock for long.
  private func compareWithStore() {
    let left = Set(store.heldKeys())
    for version in state.withLock({ $0.holdings.versions }) {
      forget(state.withLock { $0.holdings.keys(of: version) }.filter { !left.contains($0) })
    }
  }

  /// Removes all blocks of the matching files from RAM and disk and stops advertising them. Blocks
  /// that are being fetched or read concurrently may reappear. Blocks the caller while it scans the
  /// cache.
  /// - Parameter known: files that may have blocks although the cache does not list them yet.
  /// - Returns: the number of files removed.
  package func forget(including known: Set<FileID> = [], _ isMeant: (FileID) -> Bool) -> Int {
    let held = state.withLock { $0.holdings.versions }.filter { isMeant($0.file) }
    let stored: [FileID] = store.heldKeys().map(\.version.file)
    let files = known.union(stored).union(memory.files).filter(isMeant).union(held.map(\.file))
    store.remove(files: files)
    for file in files { memory.removeAll(file: file) }
    recent.withLock { $0.removeAll { files.contains($0.version.file) } }
    for version in held { state.withLock { $0.holdings.removeVersion(version) } }
    return files.count
  }

  // MARK: Jobs

  /// The result of verifying a cached block.
  enum Finding: Equatable {
    /// The block is not in the disk cache.
    case absent
    /// The block matches the MDS's manifest, and has this uncompressed size.
    case good(bytes: Int)
    /// The block failed verification and was evicted.
    case corrupt
    /// The peer has not registered since its start, so it lacks the MDS's key.
    case unverifiable
  }

  /// Reads a block from the disk cache and verifies it against the MDS's manifest. Blocks on disk
  /// I/O.
  func verify(_ key: BlockKey, with verifier: BlockVerifier?) -> Finding {
    guard store.contains(key) else { return .absent }
    guard let verifier else { return .unverifiable }
    let corruptCount = store.corruptCount
    guard let block = store.read(key) else {
      // The block may also have been evicted just now.
      return store.corruptCount > corruptCount ? .corrupt : .absent
    }
    if let wire = block.wire(index: key.index), verifier.open(wire, as: key) != nil {
      return .good(bytes: block.uncompressedBytes)
    }
    store.drop(key)
    return .corrupt
  }

  /// Ensures that a block that is missing from the disk cache is written no later than its next
  /// read. It may still be in RAM if its record was corrupt or the disk was too slow when it
  /// arrived.
  func storeAgain(_ key: BlockKey) {
    if let block = recentBlock(key) {
      let now = MonotonicClock.now()
      if offer(block, for: key, requestedAt: now) { store.scheduleWriter() }
      gate.recordCached(key.version.file, requestedAt: now)
    } else {
      // The copy in RAM has no manifest and cannot be stored, so force a new fetch.
      memory.remove(key)
    }
  }

  /// Evicts a file from RAM and disk. Other peers learn of it in the next announcement.
  func forget(_ version: FileVersion) {
    state.withLock { $0.exchange.forgetHolders(of: version) }
    recent.withLock { $0.removeAll { $0.version == version } }
    memory.remove(version)
    store.remove(file: version.file)
    state.withLock { $0.holdings.removeVersion(version) }
  }
}

extension Holdings {
  /// Returns the keys of all cached blocks of a file version.
  fileprivate func keys(of version: FileVersion) -> [BlockKey] {
    blocks(of: version).runs.flatMap { run in
      (run.first...run.last).map { BlockKey(version: version, index: $0) }
    }
  }
}

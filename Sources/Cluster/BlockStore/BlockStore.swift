import BlockCache
import Dispatch
import Glibc
import Logging
import NIOCore
import RPC
import Support
import Synchronization

/// A peer's disk cache: the files that a `BlockIndex` describes, and the single writer that
/// performs its steps.
///
///     enqueue → WriteQueue → SegmentWriter (one serial queue): BlockIndex.step → files
///     read    → WriteQueue, else BlockIndex → pread → checksums and key → StoredBlock
///
/// Disk problems never fail a client's read. A corrupt record is dropped and counted. A full or
/// failing disk puts the store in *pass-through* mode: it logs one warning and writes nothing until
/// a retry succeeds. Blocks that were not stored, or that are on an unresponsive disk, are fetched
/// again over the network.
///
/// Memory use consists of the index (see `BlockIndex`), the write queue and one record per read in
/// progress.
public final class BlockStore: Sendable {
  /// Settings other than the quota. Tests override them.
  struct Options: Sendable {
    /// The capacity of the write queue in bytes.
    var queueBytes = 64 << 20
    /// The maximum time a block waits to be batched with others. A crash loses the blocks from this
    /// interval.
    var linger = Duration.milliseconds(200)
    /// How long writes are suspended after a disk failure.
    var retryAfter = Duration.seconds(30)
    /// How many bytes of records are fully verified when the cache is opened. Beyond that only
    /// headers are verified, and payloads are verified when read.
    var verifiedBytes = 256 << 20
    /// The segment size, or nil to derive it from the quota.
    var segmentBytes: Int?
    var eviction = Eviction.s3FIFO
    var io: any BlockFileIO = SystemBlockFileIO()
    /// The timeout for a disk read. A write may take five times as long.
    var timeLimit = Duration.seconds(2)
  }

  struct State: Sendable {
    var index: BlockIndex
    var queue: WriteQueue
    var files: [UInt64: SegmentFile] = [:]
    /// Maps a queued block to the block that it replaces once it is on disk.
    var replaced: [BlockKey: BlockKey] = [:]
    /// Records whose block was removed, to be marked on disk; at most one for each record.
    var marks: [BlockLocation] = []
    var isWriterScheduled = false
    var isWriterLingering = false
    var isClosed = false
    /// Whether the cache directory was lost and has not been set up again yet. See
    /// `checkDirectory`.
    var isDetached = false
    /// When to retry the disk. Set only in pass-through mode.
    var retryAt: ContinuousClock.Instant?
    /// When the disk was last found to be full.
    var fullAt: ContinuousClock.Instant?
    /// When the writer's current disk operation started, or nil if the writer is idle.
    var writingSince: ContinuousClock.Instant?
    /// Whether the current disk operation has timed out, with no other failure since.
    var isStuck = false
    /// Whether the periodic check has found the disk full, with no successful write since.
    var isDiskFull = false
  }

  /// How often the directory was set up again after it was lost.
  public let reopenCount = Atomic<Int>(0)
  let state: TableLock<State>
  let options: Options
  let logger: Logger
  let writer: SegmentWriter
  let corruption: CorruptionCounter
  private let reads: TimedBlockingCalls
  private let hits = Atomic<UInt64>(0)
  private let misses = Atomic<UInt64>(0)
  /// The number of blocks that were not admitted to the write queue.
  private let rejected = Atomic<UInt64>(0)

  var directory: BlockStoreDirectory { writer.directory }

  init(directory: BlockStoreDirectory, state: consuming State, options: Options, logger: Logger) {
    self.state = TableLock(state)
    self.options = options
    self.logger = logger
    corruption = CorruptionCounter(path: directory.path, logger: logger)
    writer = SegmentWriter(
      directory: directory, state: self.state, options: options, corruption: corruption,
      logger: logger)
    // Capture only the path. An abandoned read retains this closure, and retaining the directory
    // would keep its lock held.
    let path = directory.path
    reads = TimedBlockingCalls(timeLimit: options.timeLimit, rest: 10) { isSilent in
      if isSilent {
        logger.warning(
          "the cache disk is not responding; its blocks are fetched over the network",
          metadata: ["path": "\(path)"])
      } else {
        logger.notice("the cache disk is responding again", metadata: ["path": "\(path)"])
      }
    }
  }

  /// Opens the cache in `directory` and locks it until ``close()``. The directory is created with
  /// mode 0700 if its parent exists.
  ///
  /// Blocks while it reads the checkpoints and the record headers written after them. Corrupt data
  /// is discarded and logged. The cache's files total at most `quotaBytes` (minimum 1 MiB), and
  /// nothing is written while the file system has less than `freeSpaceFloorBytes` free. At most
  /// `queueBytes` of blocks wait in memory for the disk.
  /// - Throws: `quotaTooSmall`, `inUse` if another process has the lock, or `refused` if a system
  ///   call fails.
  public static func open(
    directory: String, quotaBytes: Int, freeSpaceFloorBytes: Int,
    eviction: Eviction = .s3FIFO, queueBytes: Int = 64 << 20, logger: Logger
  ) throws(BlockStoreError) -> BlockStore {
    var options = Options()
    options.eviction = eviction
    options.queueBytes = queueBytes
    return try open(
      directory: directory, quotaBytes: quotaBytes, freeSpaceFloorBytes: freeSpaceFloorBytes,
      logger: logger, options: options)
  }

  /// Whether the disk is unresponsive. Its blocks remain in the index but cannot be read now.
  public var isSilent: Bool { reads.areOff }

  /// The memory that the blocks waiting for the disk occupy, in bytes.
  public var queuedBytes: Int { state.withLock { $0.queue.bytes } }

  /// Returns whether the block is queued for writing or on disk. Never blocks on disk I/O.
  public func contains(_ key: BlockKey) -> Bool {
    state.withLock { state in
      !state.isClosed && (state.queue.block(for: key) != nil || state.index.contains(key))
    }
  }

  /// Returns whether a block of one of these versions is queued and the writer is making progress.
  public func isWriting(anyOf versions: Set<FileVersion>) -> Bool {
    state.withLock { !$0.isClosed && !$0.isStuck && $0.queue.contains(anyOf: versions) }
  }

  /// The same block of another version of its file, if that is on disk.
  public func otherVersion(of key: BlockKey) -> BlockKey? {
    state.withLock { state in state.isClosed ? nil : state.index.otherVersion(of: key) }
  }

  /// Like `contains`, but counts as a read, so unread blocks are evicted before this one.
  public func use(_ key: BlockKey) -> Bool {
    state.withLock { state in
      !state.isClosed && (state.queue.block(for: key) != nil || state.index.visit(key) != nil)
    }
  }

  /// Returns the keys of all blocks on disk, in no particular order, for announcing them after
  /// startup. Allocates memory for all keys.
  public func heldKeys() -> [BlockKey] {
    state.withLock { state in state.isClosed ? [] : state.index.keys }
  }

  /// Returns the blocks evicted, removed or found corrupt since the last call. Returns nil if there
  /// were too many to track; use `heldKeys` then.
  public func takeForgotten() -> [BlockKey]? { state.withLock { $0.index.takeForgotten() } }

  /// Returns the block, or nil. Blocks on disk I/O for at most two seconds. This method verifies
  /// the record's checksums and key.
  public func read(_ key: BlockKey) -> StoredBlock? {
    switch find(key) {
    case .waiting(let block): counted(block)
    case .onDisk(let location, let file): counted(record(of: key, at: location, in: file))
    case .nowhere: counted(nil)
    }
  }

  /// Returns the block's uncompressed bytes, or nil. Blocks like ``read(_:)``.
  public func readPlain(_ key: BlockKey) -> ByteBuffer? {
    guard let block = read(key) else { return nil }
    let plain = try? block.decompressed()
    if plain == nil { drop(key) }
    return plain
  }

  /// Counts a hit, or a miss if `value` is nil.
  private func counted<Value>(_ value: Value?) -> Value? {
    if value == nil {
      misses.wrappingAdd(1, ordering: .relaxed)
    } else {
      hits.wrappingAdd(1, ordering: .relaxed)
    }
    return value
  }

  /// Announces a block that is being prefetched, so that it is not evicted ahead of older blocks
  /// for being unread.
  public func expect(_ key: BlockKey) { state.withLock { $0.index.expect(key) } }

  /// Queues `block` for writing unless it is already cached. Never blocks: if the queue is full or
  /// the disk is full or failing, the block is dropped and counted.
  public func enqueue(_ block: StoredBlock, for key: BlockKey) {
    if offer(block, for: key) { scheduleWriter() }
  }

  /// Like ``enqueue(_:for:)``, but does not wake the writer, which is the most expensive part.
  /// - Returns: whether the caller must call `scheduleWriterSoon`.
  public func offer(_ block: StoredBlock, for key: BlockKey) -> Bool {
    let isAccepted = state.withLock { state in
      if state.isClosed || state.index.contains(key) || state.queue.block(for: key) != nil {
        return true
      }
      return !state.isPassingThrough && state.queue.offer(block, for: key)
    }
    if !isAccepted { rejected.wrappingAdd(1, ordering: .relaxed) }
    return isAccepted
  }

  /// Wakes the writer unless it is already scheduled.
  public func scheduleWriter() { writer.schedule() }

  /// Wakes the writer once enough blocks are queued for a batch, or after a short delay.
  public func scheduleWriterSoon() { writer.scheduleSoon() }

  /// Detects a hung write and retries a failed disk. Call it periodically.
  public func checkWriter() { writer.checkProgress() }

  /// Removes a block that failed verification and counts it as corrupt.
  public func drop(_ key: BlockKey) {
    remove(key)
    corruption.report()
  }

  /// Removes a block as soon as its replacement is on disk.
  public func remove(_ key: BlockKey, replacedBy new: BlockKey) {
    let isWritten = state.withLock { state in
      if state.queue.block(for: new) != nil { state.replaced[new] = key }
      return state.index.contains(new)
    }
    if isWritten { remove(key) }
  }

  /// Removes one block from the index now and from the disk shortly after.
  public func remove(_ key: BlockKey) {
    state.withLock { state in
      state.queue.remove { $0 == key }
      if let location = state.index.remove(key) { state.marks.append(location) }
    }
    scheduleWriter()
  }

  /// Removes every block of every version of `file` from the index and the disk.
  public func remove(file: FileID) { remove(files: [file]) }

  /// Removes several files. The lock is released between files so that readers are not held up.
  public func remove(files: Set<FileID>) {
    state.withLock { $0.queue.remove { files.contains($0.version.file) } }
    for file in files {
      state.withLock { state in
        let marks = state.index.remove(file: file)
        state.marks += marks
      }
    }
    scheduleWriter()
  }

  /// Removes every block of `version` from the index and the disk.
  public func remove(version: FileVersion) {
    state.withLock { state in
      state.queue.remove { $0.version == version }
      state.marks += state.index.remove(version: version)
    }
    scheduleWriter()
  }

  /// Writes the outdated checkpoints, so that recovery after a crash has less to scan. First writes
  /// up to 64 batches of queued blocks. Blocks on disk I/O.
  public func checkpoint() {
    writer.dispatchQueue.sync {
      _ = writer.drain()
      writer.settle()
      writer.writeCheckpoints(includingVisits: false)
    }
  }

  /// Writes all queued blocks and checkpoints, then unlocks the directory. Blocks on disk I/O.
  /// Afterwards the store appears empty, and further calls do nothing.
  public func close() {
    writer.dispatchQueue.sync {
      guard !state.withLock({ $0.isClosed }) else { return }
      while writer.drain() {}
      writer.settle()
      writer.writeCheckpoints(includingVisits: true)
      state.withLock { state in
        state.isClosed = true
        state.files = [:]
      }
      directory.unlock()
    }
  }

  /// The current usage, and counters since the store was opened.
  public var statistics: BlockStoreStatistics {
    var statistics = state.withLock { state in
      var statistics = BlockStoreStatistics()
      statistics.blocks = state.index.count + state.queue.count
      statistics.bytes = state.index.chargedBytes
      statistics.liveBytes = state.index.liveBytes
      statistics.segments = state.index.segmentCount
      statistics.waitingBytes = state.queue.bytes
      statistics.evicted = state.index.evictedCount
      statistics.moved = state.index.movedCount
      statistics.passThrough =
        state.retryAt != nil || state.isDetached || state.isDiskFull || isSilent
      statistics.wasFull = state.fullAt.map { ContinuousClock.now - $0 < .seconds(60) } ?? false
      return statistics
    }
    statistics.hits = hits.load(ordering: .relaxed)
    statistics.misses = misses.load(ordering: .relaxed)
    statistics.writes = writer.writes.load(ordering: .relaxed)
    statistics.drops = rejected.load(ordering: .relaxed) &+ writer.drops.load(ordering: .relaxed)
    statistics.corrupt = corruption.count
    return statistics
  }

  private enum Found {
    case waiting(StoredBlock)
    case onDisk(BlockLocation, SegmentFile)
    case nowhere
  }

  private func find(_ key: BlockKey) -> Found {
    state.withLock { state in
      if let block = state.queue.block(for: key) { return .waiting(block) }
      guard let location = state.index.visit(key), let file = state.files[location.segment]
      else { return .nowhere }
      return .onDisk(location, file)
    }
  }

  private func record(
    of key: BlockKey, at location: BlockLocation, in file: SegmentFile
  ) -> StoredBlock? {
    let io = options.io
    // Try the page cache first, to avoid a round trip to the thread that performs blocking reads.
    let cached =
      reads.areOff
      ? nil
      : io.readCached(location.recordBytes, from: file.file.descriptor, at: location.offset)
    let outcome: Result<ByteBuffer, BlockFileError>? =
      cached.map { .success($0) }
      ?? reads.run {
        Result { () throws(BlockFileError) in
          try io.read(location.recordBytes, from: file.file.descriptor, at: location.offset)
        }
      }
    switch outcome {
    case .success(let record):
      do throws(RecordError) {
        return try StoredBlock(record: record, key: key, in: file.header)
      } catch {
        forget(key, at: location, isCorrupt: error != .removed)
      }
    case .failure(let error):
      // `passThrough` logs the disk failure, so no corruption warning is needed.
      if forget(key, at: location, isCorrupt: false) { corruption.add(1) }
      writer.passThrough(after: error)
    // The read timed out. The block stays in the index.
    case nil: break
    }
    return nil
  }

  /// Removes a block that could not be read, unless it was removed or moved during the read.
  /// - Returns: whether the block was still at `location`.
  @discardableResult
  public func forget(_ key: BlockKey, at location: BlockLocation, isCorrupt: Bool) -> Bool {
    let isGone = state.withLock { state in
      guard state.index.remove(key, at: location) else { return false }
      state.marks.append(location)
      return true
    }
    guard isGone else { return false }
    if isCorrupt { corruption.report() }
    scheduleWriter()
    return true
  }
}

extension BlockStore.State {
  /// Whether the directory is lost, or the disk failed and the retry is not yet due.
  var isPassingThrough: Bool {
    if isDetached { return true }
    guard let retryAt else { return false }
    return ContinuousClock.now < retryAt
  }
}

extension BlockStore {
  public var tableSizes: [TableSize] {
    state.withLock { state -> [TableSize] in
      [
        TableSize("disk_blocks", state.index.count),
        TableSize("disk_segments", state.files.count),
        TableSize("disk_writes", state.queue.count + state.replaced.count + state.marks.count),
        TableSize("pinned_files", state.index.pinnedFiles.count),
      ]
    }
  }
}

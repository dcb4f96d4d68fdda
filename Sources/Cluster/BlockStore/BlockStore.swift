import BlockCache
import Dispatch
import Glibc
import Logging
import NIOCore
import ONCRPC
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
    /// Whether all records are written through the page cache.
    var buffersWrites = false
    var io: any BlockFileIO = SystemBlockFileIO()
    /// The timeout for a disk read. A write may take five times as long.
    var timeLimit = Duration.seconds(2)
  }

  struct State: Sendable {
    var index: BlockIndex
    var queue: WriteQueue
    var files: [UInt64: SegmentFile] = [:]
    /// The segments whose checkpoint was deleted because records were removed.
    var unlinkedCheckpoints: Set<UInt64> = []
    var isWriterScheduled = false
    var isWriterLingering = false
    var isClosed = false
    /// Whether the cache directory has yet to be set up, or was lost. See `checkDirectory`.
    var isDetached = true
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

  /// How often the directory has been set up.
  public let reopenCount = Atomic<Int>(0)
  let state: TableLock<State>
  let options: Options
  let logger: Logger
  let writer: SegmentWriter
  let corruption: CorruptionCounter
  private let reads: TimedBlockingCalls
  /// The blocks that have been read from disk, as far as the page cache could still hold them.
  private let recentReads = Mutex(GhostTable(expectedCount: 1 << 17))
  /// The minimum size of a record that is read with O_DIRECT.
  private static let directBytes = 64 << 10
  /// The maximum size of one read of several records. With its padding, it fits a pooled buffer.
  private static let spanBytes = (2 << 20) - 2 * DirectTail.pageBytes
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

  /// Creates an empty store without touching the disk. ``checkDirectory()`` opens the cache in
  /// `directory` and locks it until ``close()``.
  ///
  /// The cache's files total at most `quotaBytes` (minimum 1 MiB), and nothing is written while the
  /// file system has less than `freeSpaceFloorBytes` free. At most `queueBytes` of blocks wait in
  /// memory for the disk.
  /// - Parameters:
  ///   - segmentBytes: the size of each file; nil derives it from the quota.
  ///   - buffersWrites: true does without O_DIRECT, which needs a second descriptor for each file.
  /// - Throws: `quotaTooSmall`.
  public convenience init(
    directory: String, quotaBytes: Int, freeSpaceFloorBytes: Int,
    queueBytes: Int = 64 << 20, segmentBytes: Int? = nil,
    buffersWrites: Bool = false, logger: Logger
  ) throws(BlockStoreError) {
    var options = Options()
    options.queueBytes = queueBytes
    options.segmentBytes = segmentBytes
    options.buffersWrites = buffersWrites
    try self.init(
      directory: directory, quotaBytes: quotaBytes, freeSpaceFloorBytes: freeSpaceFloorBytes,
      logger: logger, options: options)
  }

  /// Opens the cache, and returns the store. The directory is created with mode 0700 if its parent
  /// exists. It blocks while it reads the checkpoints and the record headers written after them.
  /// Corrupt data is discarded and logged.
  /// - Throws: `inUse` if another process has the lock, `tooNew` or `refused`.
  public func opened() throws(BlockStoreError) -> BlockStore {
    if case .unusable(let error) = checkDirectory() { throw error }
    return self
  }

  /// Whether the disk is unresponsive. Its blocks remain in the index but cannot be read now.
  public var isSilent: Bool { reads.areOff }

  /// The number of corrupt blocks that were found since the store was opened.
  public var corruptCount: UInt64 { corruption.count }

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

  /// The bytes that are queued for writing, or 0 while the disk fails or hangs, because waiting for
  /// the queue is pointless then.
  public var backlogBytes: Int { state.withLock { $0.isPassingThrough ? 0 : $0.queue.bytes } }

  /// Returns whether data with this digest is probably cached. Never blocks on disk I/O.
  public func contains(digest: [UInt8]) -> Bool {
    state.withLock { state in
      state.queue.block(withDigest: digest) != nil
        || state.index.table.location(ofData: RecordContent(digest: digest).fingerprint) != nil
    }
  }

  /// Like `contains`, but counts as a read, so unread blocks are evicted before this one.
  /// - Parameter isLocal: see `BlockIndex.visit`.
  @discardableResult
  public func use(_ key: BlockKey, isLocal: Bool = true) -> Bool {
    state.withLock { state in
      state.index.table.now = MonotonicClock.now()
      return !state.isClosed
        && (state.index.visit(key, isLocal: isLocal) != nil || state.queue.block(for: key) != nil)
    }
  }

  /// Starts to keep blocks for the cluster; see `BlockIndex.adopt`.
  public func adopt(_ blocks: [(key: BlockKey, bytes: Int)], isForced: Bool = false) -> Bool {
    state.withLock { state in
      state.index.table.now = MonotonicClock.now()
      return !state.isClosed && !state.isPassingThrough
        && state.index.adopt(blocks, isForced: isForced)
    }
  }

  /// The quota, and the part of it that is unused, in bytes.
  public var space: (quotaBytes: Int, freeBytes: Int) {
    state.withLock {
      ($0.index.limits.quotaBytes, $0.index.limits.quotaBytes - $0.index.table.chargedBytes)
    }
  }

  /// Returns the keys of all blocks on disk, in no particular order, for announcing them after
  /// startup. Allocates memory for all keys.
  public func heldKeys() -> [BlockKey] {
    state.withLock { state in state.isClosed ? [] : state.index.table.keys }
  }

  /// Returns the blocks evicted, removed or found corrupt since the last call. Returns nil if there
  /// were too many to track; use `heldKeys` then.
  public func takeForgotten() -> [BlockKey]? { state.withLock { $0.index.table.takeForgotten() } }

  /// Returns the block, or nil. Blocks on disk I/O for at most two seconds for each record. This
  /// method verifies the records' checksums, key and digest.
  ///
  /// A block that was stored in parts is returned uncompressed and without a digest.
  /// - Parameter isLocal: see `BlockIndex.visit`.
  public func read(_ key: BlockKey, isLocal: Bool = true) -> StoredBlock? {
    guard use(key, isLocal: isLocal), var block = named(key) else { return counted(nil) }
    guard block.isLink else { return counted(block) }
    var plain = BufferPool.buffer(capacity: block.uncompressedBytes)
    for position in 0..<BlockLimits.parts where plain.readableBytes < block.uncompressedBytes {
      guard (try? named(key.part(position))?.decompress(into: &plain)) != nil else {
        if !isSilent { remove(key) }
        return counted(nil)
      }
    }
    block.encoding = .plain
    block.bytes = plain
    return counted(block)
  }

  /// Reads for another peer those of `keys` whose records follow each other on disk, with one
  /// system call for each 2 MiB. Blocks like `read`, which must be called for the other keys and
  /// which handles all errors.
  public func readAdjacent(_ keys: [BlockKey]) -> [BlockKey: StoredBlock] {
    var spans: [(file: SegmentFile, bytes: Range<Int>, records: [(BlockKey, BlockLocation)])] = []
    for key in keys {
      guard case .onDisk(let location, let file) = state.withLock({ $0.find(key) }) else {
        continue
      }
      let end = location.offset + location.recordBytes
      if let last = spans.last, last.records[0].1.segment == location.segment,
        last.bytes.upperBound == location.offset, end - last.bytes.lowerBound <= Self.spanBytes
      {
        spans[spans.count - 1].bytes = last.bytes.lowerBound..<end
        spans[spans.count - 1].records.append((key, location))
      } else {
        spans.append((file, location.offset..<end, [(key, location)]))
      }
    }
    var blocks: [BlockKey: StoredBlock] = [:]
    for (file, bytes, records) in spans where records.count > 1 {
      guard case .success(let span) = read(bytes, of: file, for: records.map { $0.0 }) else {
        break
      }
      for (key, location) in records {
        let offset = span.readerIndex + location.offset - bytes.lowerBound
        guard let record = span.getSlice(at: offset, length: location.recordBytes),
          let block = try? StoredBlock(record: record, key: key, in: file.header), !block.isLink,
          use(key, isLocal: false)
        else { continue }
        blocks[key] = counted(block)
      }
    }
    return blocks
  }

  /// Returns the block with its manifest but without its bytes, or nil. Blocks like `read`.
  public func describe(_ key: BlockKey) -> StoredBlock? {
    record(at: { $0.find(key) }, key: key, withData: false)?.link
  }

  /// Returns the data with this digest, without a manifest, or nil. Blocks like `read`.
  public func read(digest: [UInt8]) -> StoredBlock? { data(digest, for: nil) }

  /// Returns the block's uncompressed bytes, or nil. Blocks like `read`.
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
  /// - Parameter parts: the block's data in pieces, each of which is stored once; or none.
  /// - Returns: whether the caller must call `scheduleWriterSoon`.
  public func offer(_ block: StoredBlock, parts: [StoredBlock] = [], for key: BlockKey) -> Bool {
    var block = block
    if !parts.isEmpty {
      block.bytes = ByteBuffer()
      block.digest = []
    }
    let isAccepted = state.withLock { state in
      if state.isClosed || state.index.contains(key) || state.queue.block(for: key) != nil {
        return true
      }
      return !state.isPassingThrough && state.queue.offer(block, parts: parts, for: key)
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

  /// Removes a block that failed verification, with all that share its data, and counts it as
  /// corrupt.
  public func drop(_ key: BlockKey) {
    state.withLock { _ = $0.index.table.drop(key) }
    remove(key)
    corruption.report()
  }

  /// Removes one block from the index now and from the disk shortly after.
  public func remove(_ key: BlockKey) {
    state.withLock { state in
      state.queue.remove { $0 == key }
      state.index.table.remove(key)
    }
    scheduleWriter()
  }

  /// Removes every block of every version of `file` from the index and the disk.
  public func remove(file: FileID) { remove(files: [file]) }

  /// Removes several files. The lock is released between files so that readers are not held up.
  public func remove(files: Set<FileID>) {
    state.withLock { $0.queue.remove { files.contains($0.version.file) } }
    for file in files { state.withLock { $0.index.table.remove(file: file) } }
    scheduleWriter()
  }

  /// Removes every block of `version` from the index and the disk.
  public func remove(version: FileVersion) {
    state.withLock { state in
      state.queue.remove { $0.version == version }
      state.index.table.remove(version: version)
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
      statistics.blocks = state.index.table.count + state.queue.count
      statistics.bytes = state.index.table.chargedBytes
      statistics.liveBytes = state.index.table.liveBytes
      statistics.savedBytes = max(0, state.index.table.savedBytes)
      statistics.homeBytes = state.index.table.homeBytes
      statistics.segments = state.index.table.segmentCount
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

  /// Returns a block or a part. If its own record is a link to other data, that is filled in.
  private func named(_ key: BlockKey) -> StoredBlock? {
    guard let own = record(at: { $0.find(key) }, key: key) else { return nil }
    guard own.isLink, !own.digest.isEmpty else { return own }
    var block = data(own.digest, for: key)
    block?.manifest = own.manifest
    return block
  }

  /// - Parameter link: a block that refers to the data. It is removed if the data is unusable.
  private func data(_ digest: [UInt8], for link: BlockKey?) -> StoredBlock? {
    let found = record(at: { $0.find(digest) }, key: nil, for: link)
    guard var block = found, block.digest == digest, !block.isLink else {
      if found != nil, let link { remove(link) }
      return nil
    }
    block.manifest = []
    return block
  }

  private func isFirstRead(_ key: BlockKey) -> Bool {
    recentReads.withLock { reads in
      defer { reads.add(key) }
      return !reads.contains(key)
    }
  }

  /// Reads the part of a segment that holds `keys`. Returns nil if that times out.
  private func read(_ bytes: Range<Int>, of file: SegmentFile, for keys: [BlockKey])
    -> Result<ByteBuffer, BlockFileError>?
  {
    let io = options.io
    // Filling the page cache costs more than the read itself, and most blocks are read only once.
    let isDirect =
      bytes.count >= Self.directBytes && !file.file.hasBufferedRecords.load(ordering: .relaxed)
      && keys.count(where: isFirstRead) > 0
    // Try the page cache first, to avoid a round trip to the thread that performs blocking reads.
    let cached =
      reads.areOff || isDirect
      ? nil
      : io.readCached(bytes.count, from: file.file.descriptor, at: bytes.lowerBound)
    return cached.map { .success($0) }
      ?? reads.run {
        Result { () throws(BlockFileError) in
          isDirect
            ? try io.readDirect(bytes.count, from: file.file, at: bytes.lowerBound)
            : try io.read(bytes.count, from: file.file.descriptor, at: bytes.lowerBound)
        }
      }
  }

  /// Reads one record, and drops it from the index if that fails.
  /// - Parameters:
  ///   - key: the key that the record must have; nil if only its data is wanted.
  ///   - link: the block through which such data was found.
  private func record(
    at find: (State) -> State.Found, key: BlockKey?, for link: BlockKey? = nil,
    withData: Bool = true
  ) -> StoredBlock? {
    let (location, file): (BlockLocation, SegmentFile)
    switch state.withLock({ find($0) }) {
    case .waiting(let block): return block
    case .onDisk(let found, let segment):
      location = found
      file = segment
    case .nowhere: return nil
    }
    let manifestEnd = RecordHeader.encodedBytes + BlockLimits.manifestBytes
    let byteCount = withData ? location.recordBytes : min(location.recordBytes, manifestEnd)
    let outcome = read(
      location.offset..<location.offset + byteCount, of: file, for: (key ?? link).map { [$0] } ?? []
    )
    func forget() -> Bool {
      defer { scheduleWriter() }
      return (key ?? link).map { key in state.withLock { $0.index.table.drop(key, at: location) } }
        == true
    }
    switch outcome {
    case .success(let record):
      do throws(RecordError) {
        return try StoredBlock(record: record, key: key, in: file.header, withData: withData)
      } catch {
        // A checkpoint can be older than a removal. The record's data may still be in use then.
        if error == .removed, let key {
          remove(key)
        } else if forget(), error != .removed {
          corruption.report()
        }
      }
    case .failure(let error):
      // `passThrough` logs the disk failure, so no corruption warning is needed.
      if forget() { corruption.add(1) }
      writer.passThrough(after: error)
    // The read timed out. The block stays in the index.
    case nil: break
    }
    return nil
  }
}

extension BlockStore.State {
  fileprivate enum Found {
    case waiting(StoredBlock)
    case onDisk(BlockLocation, SegmentFile)
    case nowhere
  }

  fileprivate func find(_ key: BlockKey) -> Found {
    queue.block(for: key).map { .waiting($0) } ?? found(at: index.table.location(of: key))
  }

  fileprivate func find(_ digest: [UInt8]) -> Found {
    queue.block(withDigest: digest).map { .waiting($0) }
      ?? found(at: index.table.location(ofData: RecordContent(digest: digest).fingerprint))
  }

  private func found(at location: BlockLocation?) -> Found {
    guard let location, let file = files[location.segment] else { return .nowhere }
    return .onDisk(location, file)
  }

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
        TableSize("disk_blocks", state.index.table.count),
        TableSize("disk_segments", state.files.count),
        TableSize("disk_writes", state.queue.count),
        TableSize("pinned_files", state.index.table.pinnedFiles.count),
      ]
    }
  }
}

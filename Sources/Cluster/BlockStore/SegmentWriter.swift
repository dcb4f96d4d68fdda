import BlockCache
import Dispatch
import Glibc
import Logging
import NIOCore
import Support
import Synchronization

/// The single writer of a ``BlockStore``. It performs the steps that the `BlockIndex` requests
/// (appending, moving and discarding), writes checkpoints, and suspends writes while the disk
/// fails.
///
/// It has one batch of records in progress, which the index gets as a whole or not at all. Other
/// threads checksum, copy and write the stripes of a large batch; see ``DirectTail``.
///
/// Everything here runs on `dispatchQueue`, except `schedule()`, `scheduleSoon()`,
/// `checkProgress()` and `passThrough(after:)`.
final class SegmentWriter: Sendable {
  /// The maximum number of records that follow the first one of a batch.
  private static let runLimit = 127
  /// The size of the waiting blocks at which a batch starts at once. A larger value divides the
  /// work among more threads; with a smaller one, more of the data is still in processors' caches.
  private static let startBytes = 4 * DirectTail.stripeBytes

  /// The serial queue on which all changes to the directory are made.
  let dispatchQueue = DispatchQueue(label: "p2pnfs.BlockStore")
  /// The number of blocks that were written.
  let writes = Atomic<UInt64>(0)
  /// The number of queued blocks that could not be written.
  let drops = Atomic<UInt64>(0)
  private let currentDirectory: Mutex<BlockStoreDirectory>
  private let state: TableLock<BlockStore.State>
  private let options: BlockStore.Options
  private let corruption: CorruptionCounter
  private let logger: Logger
  private let threads = WriterThreads()
  private let pace: Mutex<WritePace>

  init(
    directory: BlockStoreDirectory, state: TableLock<BlockStore.State>, options: BlockStore.Options,
    corruption: CorruptionCounter, logger: Logger
  ) {
    currentDirectory = Mutex(directory)
    self.state = state
    self.options = options
    self.corruption = corruption
    self.logger = logger
    pace = Mutex(WritePace(queueBytes: options.queueBytes))
  }

  /// The cache directory. Any thread may read it, but it is replaced only on `dispatchQueue`.
  var directory: BlockStoreDirectory {
    get { currentDirectory.withLock { $0 } }
    set { currentDirectory.withLock { $0 = newValue } }
  }

  /// Schedules the writer once enough blocks are queued for a batch, or after `Options.linger`.
  /// Waking the writer and the disk for each block would cost more than writing its data.
  func scheduleSoon() {
    let startBytes = min(Self.startBytes, options.queueBytes / 5)
    let (isEnough, wasLingering) = state.withLock { state in
      defer { state.isWriterLingering = true }
      return (state.queue.waitingBytes > startBytes, state.isWriterLingering)
    }
    if isEnough { schedule() }
    guard !wasLingering else { return }
    dispatchQueue.asyncAfter(deadline: .now() + options.linger / .seconds(1)) { [weak self] in
      self?.state.withLock { $0.isWriterLingering = false }
      self?.schedule()
    }
  }

  /// Schedules the writer unless it is already scheduled.
  func schedule() {
    let isNeeded = state.withLock { state in
      guard !state.isWriterScheduled, !state.isClosed else { return false }
      state.isWriterScheduled = true
      return true
    }
    guard isNeeded else { return }
    dispatchQueue.async { [self] in
      state.withLock { $0.isWriterScheduled = false }
      var isMore = false
      withWatchdog {
        settle()
        isMore = drain()
      }
      if isMore { schedule() }
    }
  }

  /// Runs `body` under the watchdog for hung writes, unless the store is closed. If `body` was
  /// flagged as hung but completes without error, the disk counts as healthy again.
  private func withWatchdog(_ body: () -> Void) {
    let isClosed = state.withLock { state in
      if !state.isClosed { state.writingSince = .now }
      return state.isClosed
    }
    guard !isClosed else { return }
    body()
    let wasStuck = state.withLock { state in
      defer {
        state.writingSince = nil
        state.isStuck = false
      }
      return state.isStuck
    }
    if wasStuck { endPassThrough() }
  }

  /// Treats a hung write as a disk failure, and notices a full or recovered disk even if there is
  /// nothing to store. Call it periodically.
  func checkProgress() {
    let (isStuck, isDue, isIdle) = state.withLock { state in
      let now = ContinuousClock.now
      let isStuck = state.writingSince.map { now - $0 > options.timeLimit * 5 } ?? false
      let isDue = state.retryAt.map { $0 <= now } ?? false
      return (isStuck, isDue, state.writingSince == nil && !state.isClosed && !state.isDetached)
    }
    if isStuck {
      passThrough(after: BlockFileError(operation: "write", errno: ETIME))
      state.withLock { $0.isStuck = $0.writingSince != nil }
    } else if isIdle {
      dispatchQueue.async {
        self.withWatchdog {
          guard !isDue else { return self.probeDisk() }
          self.measureFreeSpace()
          self.replaceCheckpoints()
        }
      }
    }
  }

  /// Writes some of the checkpoints that removals have invalidated, so that recovery scans little.
  private func replaceCheckpoints() {
    let numbers = state.withLock { state in
      state.isPassingThrough
        ? [] : (0..<16).compactMap { _ in state.unlinkedCheckpoints.popFirst() }
    }
    for number in numbers { writeCheckpoint(of: number, flushes: false) }
  }

  /// The disk counts as full once evicting a segment would not make space for a write. Writes are
  /// not suspended for that, because they are what makes the cache give space back.
  private func measureFreeSpace() {
    guard let freeBytes = try? options.io.freeBytes(of: directory.descriptor) else { return }
    state.withLock { state in
      let limits = state.index.limits
      state.isDiskFull = freeBytes < limits.freeSpaceFloorBytes - limits.segmentBytes
    }
  }

  private func probeDisk() {
    let path = directory.probePath
    defer { unlink(path) }
    do throws(BlockFileError) {
      let limits = state.withLock { $0.index.limits }
      let freeBytes = try options.io.freeBytes(of: directory.descriptor)
      guard freeBytes - limits.freeSpaceFloorBytes > limits.segmentBytes else {
        throw BlockFileError(operation: "free space floor", errno: ENOSPC)
      }
      let file = try OpenFile(path: path, flags: O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW)
      let page = ByteBuffer(repeating: 0, count: 4096)
      try options.io.write(page, ByteBuffer(), to: file.descriptor, at: 0)
      try file.synchronize()
      endPassThrough()
    } catch {
      passThrough(after: error)
    }
  }

  /// Writes the blocks that are queued now, in at most 64 batches, and returns whether some of them
  /// may remain. Later blocks gather for a full batch.
  func drain() -> Bool {
    var remainingCount = state.withLock { $0.queue.count }
    for _ in 0..<64 {
      guard remainingCount > 0 else { return false }
      let next = state.withLock { state in
        if state.writingSince != nil { state.writingSince = .now }
        // Home blocks have their own segment, and alternate with others when many files are read.
        let index = state.index
        state.queue.gather(among: min(remainingCount, Self.runLimit + 1), by: index.isHome)
        return state.queue.take()
      }
      guard let (key, block) = next else { return false }
      let isStored = store(block, for: key)
      let wantedCount = state.withLock { $0.queue.finish() }
      remainingCount -= wantedCount
      if !isStored { drops.wrappingAdd(UInt64(wantedCount), ordering: .relaxed) }
      applyMarks()
    }
    return true
  }

  /// Performs the index's pending steps that need no block, then marks removed records in the
  /// surviving segments.
  func settle() {
    while true {
      let step = state.withLock { $0.index.step(for: nil, diskFreeBytes: .max) }
      guard perform(step) else { break }
    }
    applyMarks()
  }

  /// Stores one block, possibly batched with those queued after it. Returns whether they are now on
  /// disk.
  private func store(_ block: StoredBlock, for key: BlockKey) -> Bool {
    guard !state.withLock({ $0.isPassingThrough }), block.isStorable else { return false }
    while true {
      let freeBytes: Int
      do throws(BlockFileError) {
        freeBytes = try options.io.freeBytes(of: directory.descriptor)
      } catch {
        passThrough(after: error)
        return false
      }
      // A step may evict the data that the block could have shared, so decide again each time.
      let (stored, step) = state.withLock { state in
        let stored = state.stored(block)
        state.index.table.now = MonotonicClock.now()
        return (stored, state.index.step(for: (key, stored.recordBytes), diskFreeBytes: freeBytes))
      }
      switch step {
      case .append(let location):
        let first = (key, stored, location)
        return append(checksummed([first] + takeRun(after: first, freeBytes: freeBytes)))
      case .present:
        return true
      case .refuse(.belowFreeSpaceFloor):
        passThrough(after: BlockFileError(operation: "free space floor", errno: ENOSPC))
        return false
      case .refuse, .idle:
        return false
      case .create, .move, .seal, .discard:
        guard perform(step) else { return false }
      }
    }
  }

  private typealias Placed = (key: BlockKey, block: StoredBlock, location: BlockLocation)

  private struct Record {
    var header: RecordHeader
    var block: StoredBlock
    var location: BlockLocation

    /// Checksums the block, so do not call it under the lock.
    init(_ block: StoredBlock, for key: BlockKey, at location: BlockLocation) {
      guard let header = RecordHeader(of: block, key: key) else {
        preconditionFailure("no header for a validated block of \(block.uncompressedBytes) bytes")
      }
      self.header = header
      self.block = block
      self.location = location
    }
  }

  /// Returns the queued blocks that can be written directly after a record, and marks them as in
  /// flight.
  private func takeRun(after first: Placed, freeBytes: Int) -> [Placed] {
    let batchBytes = pace.withLock { $0.batchBytes }
    return state.withLock { state in
      var blocks = [(key: BlockKey, block: StoredBlock)]()
      var byteCount = 0
      var digests: Set = [first.block.digest]
      for (key, queued) in state.queue.waiting.prefix(Self.runLimit) {
        let isRepeated = !queued.digest.isEmpty && !digests.insert(queued.digest).inserted
        let block = isRepeated ? queued.link : state.stored(queued)
        byteCount += block.bytes.readableBytes
        guard byteCount <= batchBytes, queued.isStorable else { break }
        blocks.append((key, block))
      }
      let targets = state.index.batchLocations(
        behind: first.location, for: blocks.map { ($0.key, $0.block.recordBytes) },
        diskFreeBytes: freeBytes)
      for _ in targets { _ = state.queue.take() }
      return zip(blocks, targets).map { ($0.key, $0.block, $1) }
    }
  }

  private func checksummed(_ run: [Placed]) -> [Record] {
    let stripeCount = DirectTail.stripeCount(for: run.reduce(0) { $0 + $1.block.recordBytes })
    return threads.map(run.indices, by: (run.count + stripeCount - 1) / stripeCount) { indices in
      run[indices].map { Record($0.block, for: $0.key, at: $0.location) }
    }.flatMap { $0 }
  }

  private func append(_ run: [Record]) -> Bool {
    guard write(run) else { return false }
    let wantedCount = state.withLock { state in
      run.count { state.appended($0.header, at: $0.location) }
    }
    writes.wrappingAdd(UInt64(wantedCount), ordering: .relaxed)
    endPassThrough()
    return true
  }

  /// Performs one step that needs no block and returns whether the writer should continue.
  private func perform(_ step: BlockIndexStep) -> Bool {
    switch step {
    case .create(let number, let queue): return create(number, queue)
    case .move(let move): return copy(move)
    case .seal(let number):
      // The queue would overflow during a flush. If a power failure loses the checkpoint,
      // recovery scans the segment instead.
      writeCheckpoint(of: number, flushes: false)
      return true
    case .discard(let number):
      do throws(BlockFileError) {
        try directory.delete(number)
      } catch {
        state.withLock { $0.index.table.notDiscarded(number) }
        passThrough(after: error)
        return false
      }
      // Closing a deleted segment can take long, so it happens after the lock is released.
      let file = state.withLock { state in
        state.index.table.discarded(number)
        return state.files.removeValue(forKey: number)
      }
      withExtendedLifetime(file) {}
      return true
    case .append, .present, .refuse, .idle: return false
    }
  }

  private func create(_ number: UInt64, _ queue: SegmentQueue) -> Bool {
    var generator = SystemRandomNumberGenerator()
    let header = SegmentHeader(number: number, queue: queue, salt: generator.next())
    do throws(BlockFileError) {
      let file = try OpenFile(
        path: directory.segmentPath(number), flags: O_RDWR | O_CREAT | O_EXCL)
      do throws(BlockFileError) {
        try options.io.write(header.encoded(), ByteBuffer(), to: file.descriptor, at: 0)
      } catch {
        unlink(directory.segmentPath(number))
        throw error
      }
      state.withLock { state in
        state.index.table.created(header)
        state.files[number] = SegmentFile(header: header, file: file)
      }
      return true
    } catch {
      passThrough(after: error)
      return false
    }
  }

  /// Copies a record to its new segment with a new header. An unreadable record is skipped.
  private func copy(_ move: BlockMove) -> Bool {
    let source = state.withLock { $0.files[move.source.segment] }
    guard let source, let record = readRecord(move, from: source) else {
      state.withLock { $0.index.notMoved(move) }
      return true
    }
    let isWritten = write([record])
    state.withLock { if isWritten { _ = $0.index.moved(move) } else { $0.index.notMoved(move) } }
    return isWritten
  }

  private func readRecord(_ move: BlockMove, from source: SegmentFile) -> Record? {
    let bytes = try? options.io.read(
      move.source.recordBytes, from: source.file.descriptor, at: move.source.offset)
    do throws(RecordError) {
      let block = try StoredBlock(
        record: bytes ?? ByteBuffer(), key: move.isNameless ? nil : move.key, in: source.header)
      guard block.isStorable else { throw .fieldOutOfRange }
      var record = Record(block, for: move.key, at: move.target)
      if move.isNameless { record.header.state = .nameless }
      return record
    } catch {
      if error != .removed { corruption.report() }
      return nil
    }
  }

  /// Writes consecutive records. For the index, either all of them are written or none.
  private func write(_ run: [Record]) -> Bool {
    guard let location = run.first?.location else { return true }
    let (segment, waitingBytes) = state.withLock {
      ($0.files[location.segment], $0.queue.bytes)
    }
    guard let segment else { return false }
    do throws(BlockFileError) {
      let pieces = run.map { record in
        var head = record.header.encoded(in: segment.header)
        head.writeBytes(record.block.manifest)
        return (head, record.block.bytes)
      }
      let isBuffered =
        options.buffersWrites
        || waitingBytes > options.queueBytes / 2 && pace.withLock { $0.gainsFromBuffering }
      let start = ContinuousClock.now
      try options.io.append(
        pieces, to: segment.file, at: location.offset, allowsBuffering: isBuffered)
      if !isBuffered {
        let byteCount = run.reduce(0) { $0 + $1.location.recordBytes }
        pace.withLock { $0.record(byteCount: byteCount, elapsed: .now - start) }
      }
      return true
    } catch {
      // Remove the partial record, because the next record will be written here.
      do throws(BlockFileError) {
        try options.io.truncate(segment.file.descriptor, to: location.offset)
      } catch {
        state.withLock { $0.index.table.abandon(location.segment) }
      }
      passThrough(after: error)
      return false
    }
  }

  /// Marks the records of removed blocks on disk and erases their data, because an operator who
  /// excludes files from peers expects them to be gone from the disks. If a mark cannot be written,
  /// the block merely reappears after a restart.
  private func applyMarks() {
    let marks = state.withLock { $0.index.table.takeMarks() }
    // After a crash, a checkpoint would bring the records back into the index without their data.
    for number in Set(marks.map(\.location.segment))
    where unlink(directory.checkpointPath(number)) == 0 {
      state.withLock { _ = $0.unlinkedCheckpoints.insert(number) }
    }
    for mark in marks {
      let record = mark.location
      let byte = ByteBuffer(integer: mark.state.rawValue)
      let file = state.withLock { state in
        if state.writingSince != nil { state.writingSince = .now }
        return state.files[record.segment]?.file
      }
      guard let file else { continue }
      try? options.io.writeThroughCache(
        [(byte, ByteBuffer())], to: file, at: record.offset + RecordHeader.stateOffset)
      guard mark.state == .removed else { continue }
      let payload = record.offset + RecordHeader.encodedBytes
      options.io.erase(payload..<(record.offset + record.recordBytes), of: file)
    }
  }

  /// Writes the outdated checkpoints, stopping at the first failure.
  func writeCheckpoints(includingVisits: Bool) {
    let numbers = state.withLock {
      $0.index.table.outdatedCheckpoints(includingVisits: includingVisits)
    }
    for number in numbers {
      guard writeCheckpoint(of: number, flushes: true) else { return }
    }
  }

  @discardableResult
  private func writeCheckpoint(of number: UInt64, flushes: Bool) -> Bool {
    guard let (checkpoint, salt) = state.withLock({ $0.index.table.checkpoint(of: number) }) else {
      return true
    }
    let bytes = checkpoint.encoded(salt: salt)
    let path = directory.newCheckpointPath(number)
    do throws(BlockFileError) {
      let file = try OpenFile(path: path, flags: O_WRONLY | O_CREAT | O_TRUNC)
      try options.io.write(bytes, ByteBuffer(), to: file.descriptor, at: 0)
      if flushes { try file.synchronize() }
      guard rename(path, directory.checkpointPath(number)) == 0 else {
        throw BlockFileError(operation: "rename", errno: errno)
      }
      return true
    } catch {
      unlink(path)
      state.withLock { $0.index.table.notCheckpointed(number) }
      passThrough(after: error)
      return false
    }
  }

  /// Suspends writes for a while because the disk is full or failing. Only the first failure is
  /// logged.
  func passThrough(after error: BlockFileError) {
    let isTransition = state.withLock { state in
      let now = ContinuousClock.now
      if error.errno == ENOSPC || error.errno == EDQUOT { state.fullAt = now }
      state.isStuck = false
      defer { state.retryAt = now + options.retryAfter }
      return state.retryAt == nil
    }
    guard isTransition else { return }
    logger.warning(
      "the cache disk is full or failing; blocks are not stored until it recovers",
      metadata: [
        "path": "\(directory.path)", "operation": "\(error.operation)",
        "error": "\(String(cString: strerror(error.errno)))",
      ])
  }

  private func endPassThrough() {
    let isTransition = state.withLock { state in
      defer {
        state.retryAt = nil
        state.isDiskFull = false
      }
      return state.retryAt != nil
    }
    guard isTransition else { return }
    logger.notice("the cache disk has recovered", metadata: ["path": "\(directory.path)"])
  }
}

extension BlockStore.State {
  /// Returns a link to a block's data if that is on disk already, and otherwise the block.
  fileprivate func stored(_ block: StoredBlock) -> StoredBlock {
    let fingerprint = RecordContent(digest: block.digest).fingerprint
    return index.table.location(ofData: fingerprint) == nil ? block : block.link
  }

  /// Records that a block was written. It replaces the same block of an earlier version.
  /// - Returns: false if the block was removed during the write.
  fileprivate mutating func appended(_ header: RecordHeader, at location: BlockLocation) -> Bool {
    // A removal during the write takes precedence.
    guard queue.block(for: header.key) != nil else {
      index.table.appendedDead(at: location)
      return false
    }
    guard index.appended(header.key, at: location, content: header.content) else { return false }
    if !header.digest.isEmpty, let old = index.table.otherVersion(of: header.key) {
      index.table.remove(old)
    }
    return true
  }
}

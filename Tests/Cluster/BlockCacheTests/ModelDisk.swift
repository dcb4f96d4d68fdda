import Support
import Testing

@testable import BlockCache

/// An index over a simulated disk. It performs every step, checks after each that the files fit the
/// quota, and tracks each block's location.
struct ModelDisk {
  struct File {
    var header: SegmentHeader
    var byteCount = SegmentHeader.encodedBytes
    var records: [Int: BlockKey] = [:]
    var lengths: [Int: Int] = [:]
    var checkpointBytes = 0
  }

  var index: BlockIndex
  var files: [UInt64: File] = [:]
  var diskFreeBytes = Int.max
  var movedBytes = 0
  var storedBytes = 0
  /// Called after a move is requested and before it is reported.
  var duringMove: (inout BlockIndex, BlockMove) -> Void = { _, _ in }

  init(quotaBytes: Int, segmentBytes: Int, floorBytes: Int = 0) {
    index = BlockIndex(
      limits: BlockIndexLimits(
        quotaBytes: quotaBytes, freeSpaceFloorBytes: floorBytes, segmentBytes: segmentBytes))
  }

  /// The disk space used by the files, rounded up to pages, including a checkpoint that may be
  /// partly written.
  var usedBytes: Int {
    var (pages, longest) = (0, 0)
    for file in files.values {
      pages += BlockIndexLimits.roundedToPages(file.byteCount)
      pages += BlockIndexLimits.roundedToPages(file.checkpointBytes)
      longest = max(longest, file.records.count)
    }
    return pages
      + BlockIndexLimits.roundedToPages(SegmentCheckpoint.encodedBytes(blockCount: longest))
  }

  /// Stores a block. Returns nil on success, or the step that refused it.
  /// - Parameter others: further blocks, which are stored too if they fit in the same batch.
  @discardableResult
  mutating func store(
    _ key: BlockKey, recordBytes: Int, others: [(key: BlockKey, recordBytes: Int)] = []
  ) -> BlockIndexStep? {
    for _ in 0..<10_000 {
      let step = index.step(for: (key, recordBytes), diskFreeBytes: diskFreeBytes)
      switch step {
      case .append(let location):
        let locations = index.batchLocations(
          behind: location, for: others, diskFreeBytes: diskFreeBytes)
        for (key, location) in [(key, location)] + zip(others.map(\.key), locations) {
          write(key, at: location)
          storedBytes += location.recordBytes
          _ = index.appended(key, at: location)
        }
        check()
        return nil
      case .present, .refuse, .idle: return step
      default: apply(step)
      }
      check()
    }
    Issue.record("no end of steps for one block")
    return nil
  }

  /// Performs the pending steps that need no block.
  mutating func settle() {
    for _ in 0..<10_000 {
      let step = index.step(for: nil, diskFreeBytes: diskFreeBytes)
      if case .idle = step { return }
      if case .refuse = step { return }
      apply(step)
    }
    Issue.record("no end of steps")
  }

  mutating func apply(_ step: BlockIndexStep) {
    switch step {
    case .create(let number, let queue):
      #expect(files[number] == nil)
      let header = SegmentHeader(number: number, queue: queue, salt: number)
      files[number] = File(header: header)
      index.table.created(header)
    case .move(let move):
      #expect(files[move.source.segment]?.records[move.source.offset] == move.key)
      write(move.key, at: move.target)
      movedBytes += move.target.recordBytes
      duringMove(&index, move)
      _ = index.moved(move)
    case .seal(let number):
      guard let checkpoint = index.table.checkpoint(of: number)?.checkpoint else { return }
      files[number]?.checkpointBytes =
        SegmentCheckpoint.encodedBytes(blockCount: checkpoint.blocks.count)
    case .discard(let number):
      #expect(files.removeValue(forKey: number) != nil)
      index.table.discarded(number)
    case .append, .present, .refuse, .idle: Issue.record("not to be carried out: \(step)")
    }
  }

  mutating func write(_ key: BlockKey, at location: BlockLocation) {
    guard let byteCount = files[location.segment]?.byteCount else {
      Issue.record("a record for a segment that is not there")
      return
    }
    #expect(location.offset == byteCount, "records follow each other")
    files[location.segment]?.byteCount += location.recordBytes
    files[location.segment]?.records[location.offset] = key
    files[location.segment]?.lengths[location.offset] = location.recordBytes
  }

  /// Checks the quota against both the index's accounting and the files.
  func check() {
    #expect(index.table.chargedBytes <= index.limits.quotaBytes)
    #expect(usedBytes <= index.table.chargedBytes)
  }

  /// Checks that every block in the index has a record at its location.
  func checkLocations() {
    var liveBytes = 0
    for key in index.table.keys {
      guard let location = index.table.location(of: key) else {
        Issue.record("a block without a location")
        continue
      }
      liveBytes += location.recordBytes
      #expect(files[location.segment]?.records[location.offset] == key)
      #expect(files[location.segment]?.lengths[location.offset] == location.recordBytes)
    }
    #expect(liveBytes == index.table.liveBytes)
    #expect(Set(files.keys) == Set(index.table.rowsByNumber.keys))
  }

  /// Returns the state after a restart with up-to-date checkpoints.
  mutating func restarted(quotaBytes: Int? = nil) -> ModelDisk {
    var next = ModelDisk(
      quotaBytes: quotaBytes ?? index.limits.quotaBytes, segmentBytes: index.limits.segmentBytes)
    for (number, file) in files.sorted(by: { $0.key < $1.key }) {
      guard let (checkpoint, _) = index.table.checkpoint(of: number) else { continue }
      _ = next.index.table.restore(
        file.header, queue: checkpoint.queue, bytes: file.byteCount,
        recordCount: Int(checkpoint.recordCount), blocks: checkpoint.blocks,
        isCheckpointed: true)
    }
    next.files = files
    next.index.table.finishRestoring(nextNumber: (files.keys.max() ?? 0) + 1)
    return next
  }
}

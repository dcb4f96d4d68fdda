import BlockCache
import Glibc
import Logging
import NIOCore
import Support

/// Rebuilds the index of a cache directory: reads each segment's checkpoint, then scans the records
/// written after it. It fails if a file cannot be opened, for example for lack of permission or
/// descriptors. Data that fails verification is discarded.
struct CacheRecovery {
  let directory: BlockStoreDirectory
  private(set) var index: BlockIndex
  private(set) var files: [UInt64: SegmentFile] = [:]
  private(set) var corruptCount = 0
  private let io: any BlockFileIO
  /// The remaining budget for verifying record payloads, in bytes.
  private var bytesToVerify: Int
  private var scannedCount = 0
  private var tornBytes = 0

  /// Creates and locks the directory, and reads what it contains.
  init(
    path: String, limits: BlockIndexLimits, options: BlockStore.Options, logger: Logger
  ) throws(BlockStoreError) {
    directory = try BlockStoreDirectory(path: path)
    io = options.io
    bytesToVerify = options.verifiedBytes
    index = BlockIndex(limits: limits)
    index.table.now = MonotonicClock.now()
    try run()
    let metadata: Logger.Metadata = [
      "path": "\(path)", "blocks": "\(index.table.count)",
      "segments": "\(index.table.segmentCount)", "scanned": "\(scannedCount)",
      "corrupt": "\(corruptCount)", "torn_bytes": "\(tornBytes)",
    ]
    if corruptCount > 0 || tornBytes > 0 {
      logger.warning("opened the block cache and discarded corrupt data", metadata: metadata)
    } else {
      logger.notice("opened the block cache", metadata: metadata)
    }
  }

  private mutating func run() throws(BlockStoreError) {
    let numbers = try directory.segments()
    for path in numbers.map(directory.segmentPath) {
      guard let file = try? OpenFile(path: path, flags: O_RDONLY | O_NOFOLLOW),
        let head = try? io.read(SegmentHeader.encodedBytes, from: file.descriptor, at: 0)
      else { continue }
      if SegmentHeader.isTooNew(head) { throw .tooNew(path: path) }
    }
    index.table.prepareToRestore(blockCount: expectedBlockCount(numbers))
    for number in numbers {
      let path = directory.segmentPath(number)
      let file: OpenFile
      do throws(BlockFileError) {
        file = try OpenFile(path: path, flags: O_RDWR | O_NOFOLLOW)
      } catch {
        if error.errno == ENOENT { continue }
        throw .refused(operation: error.operation, path: path, errno: error.errno)
      }
      do throws(BlockFileError) {
        try restore(number, file)
      } catch {
        throw .refused(operation: error.operation, path: path, errno: error.errno)
      }
    }
    index.table.finishRestoring(nextNumber: (numbers.last ?? 0) + 1)
  }

  /// Estimates the block count from the checkpoint sizes. The estimate is too low if blocks
  /// average less than 1 KiB.
  private func expectedBlockCount(_ numbers: [UInt64]) -> Int {
    let bytes = numbers.reduce(0) { sum, number in
      var details = stat()
      guard stat(directory.checkpointPath(number), &details) == 0 else { return sum }
      return sum + Int(details.st_size)
    }
    let (none, one) = (
      SegmentCheckpoint.encodedBytes(blockCount: 0), SegmentCheckpoint.encodedBytes(blockCount: 1)
    )
    return min(bytes / (one - none), index.limits.quotaBytes >> 10)
  }

  private mutating func restore(_ number: UInt64, _ file: OpenFile) throws(BlockFileError) {
    var fileBytes = try file.byteCount()
    let bytes = try? io.read(SegmentHeader.encodedBytes, from: file.descriptor, at: 0)
    guard var head = bytes, let header = try? SegmentHeader(decoding: &head),
      header.number == number
    else {
      // The header is torn or has another format, so the segment is unreadable.
      corruptCount += 1
      try directory.delete(number)
      return
    }
    let checkpoint = readCheckpoint(of: header, fileBytes: fileBytes)
    let from = checkpoint.map { Int($0.coveredBytes) } ?? SegmentHeader.encodedBytes
    let scan = scan(header, file, from: from, fileBytes: fileBytes)
    if scan.endOffset < fileBytes {
      if !isPadding(file, from: scan.endOffset, to: fileBytes) {
        tornBytes += fileBytes - scan.endOffset
      }
      if (try? io.truncate(file.descriptor, to: scan.endOffset)) != nil {
        fileBytes = scan.endOffset
      }
    }
    scannedCount += scan.recordCount
    corruptCount += scan.corruptCount
    let isCheckpointed = checkpoint != nil && scan.recordCount == 0
    _ = index.table.restore(
      header, queue: checkpoint?.queue ?? header.queue, bytes: fileBytes,
      recordCount: Int(checkpoint?.recordCount ?? 0) + scan.recordCount,
      blocks: (checkpoint?.blocks ?? []) + scan.blocks, isCheckpointed: isCheckpointed)
    files[number] = SegmentFile(header: header, file: file)
  }

  /// Returns whether a range is the zero padding that `DirectTail` writes from the last record to
  /// the end of its page.
  private func isPadding(_ file: OpenFile, from offset: Int, to end: Int) -> Bool {
    guard end - offset < DirectTail.pageBytes,
      let bytes = try? io.read(end - offset, from: file.descriptor, at: offset)
    else { return false }
    return bytes.readableBytesView.allSatisfy { $0 == 0 }
  }

  /// Returns the segment's checkpoint if it is intact and does not extend beyond the segment's
  /// end.
  private func readCheckpoint(of header: SegmentHeader, fileBytes: Int) -> SegmentCheckpoint? {
    guard
      let file = try? OpenFile(
        path: directory.checkpointPath(header.number), flags: O_RDONLY | O_NOFOLLOW),
      let byteCount = try? file.byteCount(), byteCount <= SegmentCheckpoint.longestBytes,
      let bytes = try? io.read(byteCount, from: file.descriptor, at: 0),
      let checkpoint = try? SegmentCheckpoint(decoding: bytes, of: header),
      Int(checkpoint.coveredBytes) <= fileBytes
    else { return nil }
    return checkpoint
  }

  private mutating func scan(
    _ header: SegmentHeader, _ file: OpenFile, from offset: Int, fileBytes: Int
  ) -> SegmentScan {
    var scan = SegmentScan(of: header, from: offset, fileBytes: fileBytes)
    while true {
      switch scan.step {
      case .header(let offset):
        let bytes = try? io.read(
          RecordHeader.encodedBytes, from: file.descriptor, at: offset)
        scan.take(header: bytes ?? ByteBuffer(), verifying: bytesToVerify > 0)
      case .payload(let offset, let byteCount):
        let bytes = try? io.read(byteCount, from: file.descriptor, at: offset)
        scan.take(payload: bytes ?? ByteBuffer())
        bytesToVerify -= byteCount
      case .finished:
        return scan
      }
    }
  }
}

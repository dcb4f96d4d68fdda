import NIOCore
import Support

/// The index entries of one segment, stored next to it so that a restart need not scan the segment.
/// A checkpoint is optional: if it is missing, and beyond ``coveredBytes``, the same information is
/// recovered from the segment's records.
///
///     0   magic "P2SC" (4)  4  version (1)  5  queue (1)  6  zero (2)
///     8   segment number (8)   16  covered bytes (4)   20  record count (4)
///     24  block count (4)      28  zero (4)
///     32  block count × { file high (8), file low (8), change (8), index (4), offset (4),
///         record bytes (4), visits (1), flags (1: link, 2: home), zero (2), fingerprint (8) }
///     …   XXH3-64 of all preceding bytes, seeded with the segment's salt (8)
///
/// Integers are big-endian.
public struct SegmentCheckpoint: Hashable, Sendable {
  /// One block of the segment.
  public struct Block: Hashable, Sendable {
    /// The block's key.
    public var key: BlockKey
    /// The offset of its record in the segment, in bytes.
    public var offset: UInt32
    /// The record's length in bytes, header included.
    public var recordBytes: UInt32
    /// How often the block was read, up to ``BlockIndex/maximumVisits``.
    public var visits: UInt8
    /// What the record says about its data.
    public var content = RecordContent()
    /// Whether the peer keeps the block for the cluster.
    public var isHome = false

    /// Creates the entry of a block whose record of `recordBytes` bytes begins at `offset`.
    public init(key: BlockKey, offset: UInt32, recordBytes: UInt32, visits: UInt8 = 0) {
      self.key = key
      self.offset = offset
      self.recordBytes = recordBytes
      self.visits = visits
    }
  }

  static let magic: UInt32 = 0x5032_5343
  static let formatVersion: UInt8 = 2
  static let fixedBytes = 40
  static let blockBytes = 48
  /// The maximum size of a checkpoint; a larger file is ignored. A 4 GiB segment of minimum-size
  /// records would exceed it and is scanned instead.
  public static let longestBytes = 1 << 30

  /// The segment's number.
  public var number: UInt64
  /// The log (S3-FIFO queue) that the segment currently belongs to.
  public var queue: SegmentQueue
  /// The length of the part of the segment that this checkpoint describes. Later records are found
  /// by scanning.
  public var coveredBytes: UInt32
  /// The number of records in the covered part, including those of removed blocks.
  public var recordCount: UInt32
  /// The blocks that can be read from the segment.
  public var blocks: [Block]

  /// Creates a checkpoint of the first `coveredBytes` of a segment.
  public init(
    number: UInt64, queue: SegmentQueue, coveredBytes: UInt32, recordCount: UInt32,
    blocks: [Block]
  ) {
    self.number = number
    self.queue = queue
    self.coveredBytes = coveredBytes
    self.recordCount = recordCount
    self.blocks = blocks
  }

  /// The length of a checkpoint of `blockCount` blocks in bytes.
  public static func encodedBytes(blockCount: Int) -> Int {
    fixedBytes + blockCount * blockBytes
  }

  /// Encodes the checkpoint for the segment whose salt is `salt`.
  public func encoded(salt: UInt64) -> ByteBuffer {
    var buffer = ByteBufferAllocator().buffer(
      capacity: Self.encodedBytes(blockCount: blocks.count))
    buffer.writeInteger(Self.magic)
    buffer.writeInteger(Self.formatVersion)
    buffer.writeInteger(queue.rawValue)
    buffer.writeInteger(0 as UInt16)
    buffer.writeInteger(number)
    buffer.writeInteger(coveredBytes)
    buffer.writeInteger(recordCount)
    buffer.writeInteger(UInt32(clamping: blocks.count))
    buffer.writeInteger(0 as UInt32)
    for block in blocks {
      let flags: UInt8 = (block.content.isLink ? 1 : 0) | (block.isHome ? 2 : 0)
      buffer.writeMultipleIntegers(
        block.key.version.file.high, block.key.version.file.low, block.key.version.change,
        block.key.index, block.offset, block.recordBytes, block.visits, flags, UInt16(0),
        block.content.fingerprint)
    }
    buffer.writeInteger(xxh3Hash64(buffer, seed: salt))
    return buffer
  }

  /// Decodes a checkpoint.
  /// - Throws: ``RecordError`` unless it is intact, belongs to `segment` and lists only blocks
  ///   within the covered bytes.
  public init(decoding buffer: ByteBuffer, of segment: SegmentHeader) throws(RecordError) {
    var buffer = buffer
    guard buffer.readableBytes >= Self.fixedBytes,
      let covered = buffer.getSlice(at: buffer.readerIndex, length: buffer.readableBytes - 8),
      let checksum = buffer.getInteger(
        at: buffer.readerIndex + buffer.readableBytes - 8, as: UInt64.self),
      let magic = buffer.readInteger(as: UInt32.self),
      let version = buffer.readInteger(as: UInt8.self),
      let queueValue = buffer.readInteger(as: UInt8.self),
      let zero = buffer.readInteger(as: UInt16.self),
      let number = buffer.readInteger(as: UInt64.self),
      let coveredBytes = buffer.readInteger(as: UInt32.self),
      let recordCount = buffer.readInteger(as: UInt32.self),
      let blockCount = buffer.readInteger(as: UInt32.self),
      let moreZero = buffer.readInteger(as: UInt32.self)
    else { throw .truncated }
    guard magic == Self.magic, version == Self.formatVersion else { throw .unrecognised }
    guard checksum == xxh3Hash64(covered, seed: segment.salt) else { throw .checksumMismatch }
    guard number == segment.number else { throw .otherBlock }
    guard zero == 0, moreZero == 0, let queue = SegmentQueue(rawValue: queueValue),
      coveredBytes >= SegmentHeader.encodedBytes, recordCount >= blockCount,
      buffer.readableBytes - 8 == Int(blockCount) * Self.blockBytes
    else { throw .fieldOutOfRange }
    var blocks: [Block] = []
    blocks.reserveCapacity(Int(blockCount))
    for _ in 0..<blockCount {
      guard
        let (high, low, change, index, offset, recordBytes) =
          buffer.readMultipleIntegers(as: (UInt64, UInt64, UInt64, UInt32, UInt32, UInt32).self),
        let (visits, flags, zero, fingerprint) =
          buffer.readMultipleIntegers(as: (UInt8, UInt8, UInt16, UInt64).self)
      else { throw .truncated }
      guard zero == 0, flags < 4, visits <= BlockIndex.maximumVisits,
        recordBytes >= RecordHeader.encodedBytes,
        recordBytes <= RecordHeader.maximumRecordBytes,
        offset >= SegmentHeader.encodedBytes, offset <= coveredBytes,
        recordBytes <= coveredBytes - offset
      else { throw .fieldOutOfRange }
      let version = FileVersion(file: FileID(high: high, low: low), change: change)
      var block = Block(
        key: BlockKey(version: version, index: index), offset: offset, recordBytes: recordBytes,
        visits: visits)
      block.content.isLink = flags & 1 != 0
      block.isHome = flags & 2 != 0
      block.content.fingerprint = fingerprint
      blocks.append(block)
    }
    self.init(
      number: number, queue: queue, coveredBytes: coveredBytes, recordCount: recordCount,
      blocks: blocks)
  }
}

import NIOCore
import Support

/// The header that precedes a block's bytes in a segment. It contains everything needed to identify
/// the block without an index.
///
///     0   magic "P2BR" (4)    4   version (1)      5   encoding (1)     6   zero (2)
///     8   segment (8)         16  file high (8)    24  file low (8)     32  change (8)
///     40  index (4)           44  plain bytes (4)  48  stored bytes (4) 52  manifest bytes (4)
///     56  XXH3-64 of the stored bytes (8)
///     64  the MDS's manifest, padded with zeros (328)
///     392 XXH3-64 of bytes 0..<392, seeded with the segment's salt (8)
///     400 state (1): 0, or anything else once the block was removed
///     401 the stored bytes
///
/// Integers are big-endian. The state byte is not covered by the checksum, so a one-byte write
/// removes a record permanently. A corrupt state byte only loses that block.
public struct RecordHeader: Hashable, Sendable {
  /// The length of the header in bytes.
  public static let encodedBytes = 401
  /// The offset of the state byte in the header.
  public static let stateOffset = 400
  /// The state of a record that was removed.
  public static let removedState: UInt8 = 0xFF
  /// The maximum length of a record, including its header.
  public static let maximumRecordBytes = encodedBytes + BlockLimits.storedBytes
  static let formatVersion: UInt8 = 4
  static let magic: UInt32 = 0x5032_4252
  private static let coveredBytes = 392

  /// The key of the block in this record.
  public var key: BlockKey
  /// How the bytes are compressed.
  public var encoding: BlockEncoding
  /// The block's uncompressed length.
  public var uncompressedBytes: Int
  /// The number of bytes that follow the header.
  public var storedBytes: Int
  /// The XXH3-64 checksum of the data as stored on disk.
  public var checksum: UInt64
  /// The MDS's encoded manifest; empty if the block has none.
  public let manifest: [UInt8]
  /// Whether the record is marked as removed. It still takes up space, but its block is ignored.
  public var isRemoved: Bool

  /// Creates the header for `block`. Returns nil if the block's lengths are invalid.
  public init?(of block: StoredBlock, key: BlockKey) {
    do { try block.checkLengths() } catch { return nil }
    guard block.manifest.count <= BlockLimits.manifestBytes else { return nil }
    self.key = key
    encoding = block.encoding
    uncompressedBytes = block.uncompressedBytes
    storedBytes = block.bytes.readableBytes
    checksum = xxh3Hash64(block.bytes, seed: 0)
    manifest = block.manifest
    isRemoved = false
  }

  /// The record's length in bytes, header included.
  public var recordBytes: Int { Self.encodedBytes + storedBytes }

  /// Encodes the header for storage in `segment`.
  public func encoded(in segment: SegmentHeader) -> ByteBuffer {
    var buffer = ByteBufferAllocator().buffer(capacity: Self.encodedBytes)
    buffer.writeInteger(Self.magic)
    buffer.writeInteger(Self.formatVersion)
    buffer.writeInteger(encoding.rawValue)
    buffer.writeInteger(0 as UInt16)
    buffer.writeInteger(segment.number)
    buffer.writeInteger(key.version.file.high)
    buffer.writeInteger(key.version.file.low)
    buffer.writeInteger(key.version.change)
    buffer.writeInteger(key.index)
    buffer.writeInteger(UInt32(clamping: uncompressedBytes))
    buffer.writeInteger(UInt32(clamping: storedBytes))
    buffer.writeInteger(UInt32(manifest.count))
    buffer.writeInteger(checksum)
    buffer.writeBytes(manifest)
    buffer.writeRepeatingByte(0, count: BlockLimits.manifestBytes - manifest.count)
    buffer.writeInteger(xxh3Hash64(buffer, seed: segment.salt))
    buffer.writeInteger(isRemoved ? Self.removedState : 0)
    return buffer
  }

  /// Decodes a header from the first ``encodedBytes`` readable bytes.
  /// - Throws: ``RecordError`` unless it is intact, was written for `segment` and has valid
  ///   lengths.
  public init(decoding buffer: inout ByteBuffer, in segment: SegmentHeader) throws(RecordError) {
    guard buffer.readableBytes >= Self.encodedBytes,
      let covered = buffer.getSlice(at: buffer.readerIndex, length: Self.coveredBytes),
      let magic = buffer.readInteger(as: UInt32.self),
      let version = buffer.readInteger(as: UInt8.self),
      let encodingValue = buffer.readInteger(as: UInt8.self),
      let zero = buffer.readInteger(as: UInt16.self),
      let segmentNumber = buffer.readInteger(as: UInt64.self),
      let fileHigh = buffer.readInteger(as: UInt64.self),
      let fileLow = buffer.readInteger(as: UInt64.self),
      let change = buffer.readInteger(as: UInt64.self),
      let index = buffer.readInteger(as: UInt32.self),
      let uncompressedBytes = buffer.readInteger(as: UInt32.self),
      let storedBytes = buffer.readInteger(as: UInt32.self),
      let manifestBytes = buffer.readInteger(as: UInt32.self),
      let checksum = buffer.readInteger(as: UInt64.self),
      let padded = buffer.readSlice(length: BlockLimits.manifestBytes),
      let headerChecksum = buffer.readInteger(as: UInt64.self),
      let state = buffer.readInteger(as: UInt8.self)
    else { throw .truncated }
    guard magic == Self.magic, version == Self.formatVersion else { throw .unrecognised }
    guard headerChecksum == xxh3Hash64(covered, seed: segment.salt) else {
      throw .checksumMismatch
    }
    guard segmentNumber == segment.number else { throw .otherBlock }
    guard zero == 0, let encoding = BlockEncoding(rawValue: encodingValue),
      let manifest = padded.getBytes(at: padded.readerIndex, length: Int(manifestBytes)),
      uncompressedBytes <= BlockLimits.uncompressedBytes,
      encoding == .plain
        ? storedBytes == uncompressedBytes : storedBytes > 0 && storedBytes < uncompressedBytes
    else { throw .fieldOutOfRange }
    key = BlockKey(
      version: FileVersion(file: FileID(high: fileHigh, low: fileLow), change: change),
      index: index)
    self.encoding = encoding
    self.uncompressedBytes = Int(uncompressedBytes)
    self.storedBytes = Int(storedBytes)
    self.checksum = checksum
    self.manifest = manifest
    isRemoved = state != 0
  }

  /// Returns whether `payload` matches the header's length and checksum.
  public func verifies(_ payload: ByteBuffer) -> Bool {
    payload.readableBytes == storedBytes && xxh3Hash64(payload, seed: 0) == checksum
  }
}

extension StoredBlock {
  /// Decodes the block `key` from a whole record read from `segment`. The block's bytes are a slice
  /// of `record`.
  /// - Throws: ``RecordError`` if the record is truncated, belongs to another block, is marked as
  ///   removed or fails a checksum.
  public init(record: ByteBuffer, key: BlockKey, in segment: SegmentHeader) throws(RecordError) {
    var payload = record
    let header = try RecordHeader(decoding: &payload, in: segment)
    guard header.key == key else { throw .otherBlock }
    guard !header.isRemoved else { throw .removed }
    guard payload.readableBytes >= header.storedBytes else { throw .truncated }
    guard header.verifies(payload) else { throw .checksumMismatch }
    self.init(
      encoding: header.encoding, uncompressedBytes: header.uncompressedBytes,
      bytes: payload, manifest: header.manifest)
  }
}

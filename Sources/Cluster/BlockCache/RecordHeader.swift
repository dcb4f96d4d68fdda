import NIOCore
import Support

/// The header of a record in a segment. It contains everything needed to identify the block without
/// an index.
///
///     0   magic "P2BR" (4)    4   version (1)      5   encoding (1)     6   manifest bytes (2)
///     8   segment (8)         16  file high (8)    24  file low (8)     32  change (8)
///     40  index (4)           44  plain bytes (4)  48  stored bytes (4)
///     52  the lower half of the manifest's XXH3-64 (4)
///     56  XXH3-64 of the stored bytes (8)
///     64  the block's digest, or zeros (32)
///     96  XXH3-64 of bytes 0..<96, seeded with the segment's salt (8)
///     104 state (1)
///     105 the payload: the MDS's manifest, and then the stored bytes
///
/// Integers are big-endian. A record without stored bytes is a *link*: its data is in the record
/// with the same digest or, if it has no digest, in the records of its parts.
///
/// The state byte is not covered by the checksum, so a one-byte write changes it permanently. A
/// corrupt state byte only loses that block.
public struct RecordHeader: Hashable, Sendable {
  /// What remains valid of a record. Any other value of the state byte means `removed`.
  public enum State: UInt8, Sendable {
    case live = 0
    /// Its block was removed, but links to its data remain.
    case nameless = 0x55
    case removed = 0xFF
  }

  /// The length of the header in bytes.
  public static let encodedBytes = 105
  /// The offset of the state byte in the header.
  public static let stateOffset = 104
  /// The maximum length of a record, including its header.
  public static let maximumRecordBytes =
    encodedBytes + BlockLimits.manifestBytes + BlockLimits.storedBytes
  static let formatVersion: UInt8 = 5
  static let magic: UInt32 = 0x5032_4252
  private static let coveredBytes = 96

  /// The key of the block in this record.
  public var key: BlockKey
  /// How the bytes are compressed.
  public var encoding: BlockEncoding
  /// The block's uncompressed length.
  public var uncompressedBytes: Int
  /// The lengths of the two pieces of the payload.
  public var manifestBytes, storedBytes: Int
  /// The XXH3-64 checksum of the data as stored on disk.
  public var checksum: UInt64
  /// See ``StoredBlock/digest``.
  public let digest: [UInt8]
  public var state = State.live
  private let manifestChecksum: UInt32

  /// Creates the header for `block`, which is a link if the block has no bytes. Returns nil if the
  /// block's lengths are invalid.
  public init?(of block: StoredBlock, key: BlockKey) {
    guard block.isStorable else { return nil }
    self.key = key
    encoding = block.encoding
    uncompressedBytes = block.uncompressedBytes
    manifestBytes = block.manifest.count
    storedBytes = block.bytes.readableBytes
    manifestChecksum = Self.checksum(ofManifest: ByteBuffer(bytes: block.manifest))
    checksum = xxh3Hash64(block.bytes, seed: 0)
    digest = block.digest
  }

  /// The record's length in bytes, header included.
  public var recordBytes: Int { Self.encodedBytes + manifestBytes + storedBytes }

  /// What the index needs to know about the record's data.
  public var content: RecordContent {
    RecordContent(digest: digest, isLink: storedBytes == 0 && uncompressedBytes > 0)
  }

  /// Encodes the header for storage in `segment`.
  public func encoded(in segment: SegmentHeader) -> ByteBuffer {
    var buffer = ByteBufferAllocator().buffer(capacity: Self.encodedBytes + manifestBytes)
    buffer.writeMultipleIntegers(
      Self.magic, Self.formatVersion, encoding.rawValue, UInt16(clamping: manifestBytes),
      segment.number, key.version.file.high, key.version.file.low, key.version.change, key.index,
      UInt32(clamping: uncompressedBytes), UInt32(clamping: storedBytes), manifestChecksum, checksum
    )
    buffer.writeBytes(digest)
    buffer.writeRepeatingByte(0, count: BlockLimits.digestBytes - digest.count)
    buffer.writeInteger(xxh3Hash64(buffer, seed: segment.salt))
    buffer.writeInteger(state.rawValue)
    return buffer
  }

  /// Decodes a header from the first ``encodedBytes`` readable bytes.
  /// - Throws: ``RecordError`` unless it is intact, was written for `segment` and has valid
  ///   lengths.
  public init(decoding buffer: inout ByteBuffer, in segment: SegmentHeader) throws(RecordError) {
    guard let covered = buffer.getSlice(at: buffer.readerIndex, length: Self.coveredBytes),
      let (magic, version, encodingValue, manifestBytes, segmentNumber) =
        buffer.readMultipleIntegers(as: (UInt32, UInt8, UInt8, UInt16, UInt64).self),
      let (high, low, change, index) =
        buffer.readMultipleIntegers(as: (UInt64, UInt64, UInt64, UInt32).self),
      let (uncompressedBytes, storedBytes, manifestChecksum, checksum) =
        buffer.readMultipleIntegers(as: (UInt32, UInt32, UInt32, UInt64).self),
      let digest = buffer.readBytes(length: BlockLimits.digestBytes),
      let (headerChecksum, state) = buffer.readMultipleIntegers(as: (UInt64, UInt8).self)
    else { throw .truncated }
    guard magic == Self.magic, version == Self.formatVersion else { throw .unrecognised }
    guard headerChecksum == xxh3Hash64(covered, seed: segment.salt) else {
      throw .checksumMismatch
    }
    guard segmentNumber == segment.number else { throw .otherBlock }
    guard let encoding = BlockEncoding(rawValue: encodingValue),
      manifestBytes <= BlockLimits.manifestBytes,
      uncompressedBytes <= BlockLimits.uncompressedBytes,
      encoding == .plain
        ? storedBytes == uncompressedBytes || storedBytes == 0 : storedBytes < uncompressedBytes
    else { throw .fieldOutOfRange }
    key = BlockKey(
      version: FileVersion(file: FileID(high: high, low: low), change: change), index: index)
    self.encoding = encoding
    self.uncompressedBytes = Int(uncompressedBytes)
    self.manifestBytes = Int(manifestBytes)
    self.storedBytes = Int(storedBytes)
    self.manifestChecksum = manifestChecksum
    self.checksum = checksum
    self.digest = digest.allSatisfy { $0 == 0 } ? [] : digest
    self.state = State(rawValue: state) ?? .removed
  }

  /// Returns the block in the bytes that follow the header. Its bytes are a slice of them.
  /// - Parameter withData: false to return it without bytes, which `payload` then need not have.
  /// - Throws: ``RecordError`` if the payload is truncated or fails a checksum.
  public func block(in payload: ByteBuffer, withData: Bool = true) throws(RecordError)
    -> StoredBlock
  {
    var data = payload
    guard let manifest = data.readSlice(length: manifestBytes),
      !withData || data.readableBytes >= storedBytes
    else { throw .truncated }
    guard Self.checksum(ofManifest: manifest) == manifestChecksum,
      !withData || data.readableBytes == storedBytes && xxh3Hash64(data, seed: 0) == checksum
    else { throw .checksumMismatch }
    var block = StoredBlock(
      encoding: encoding, uncompressedBytes: uncompressedBytes,
      bytes: withData ? data : ByteBuffer(), manifest: Array(buffer: manifest))
    block.digest = digest
    return block
  }

  private static func checksum(ofManifest manifest: ByteBuffer) -> UInt32 {
    UInt32(truncatingIfNeeded: xxh3Hash64(manifest, seed: 0))
  }
}

extension StoredBlock {
  /// Decodes a record that was read from `segment`.
  /// - Parameters:
  ///   - key: the block that the record must contain; nil if only its data is wanted.
  ///   - withData: see ``RecordHeader/block(in:withData:)``.
  /// - Throws: ``RecordError`` if the record is truncated, belongs to another block, is marked as
  ///   removed or fails a checksum.
  public init(
    record: ByteBuffer, key: BlockKey?, in segment: SegmentHeader, withData: Bool = true
  ) throws(RecordError) {
    var payload = record
    let header = try RecordHeader(decoding: &payload, in: segment)
    guard header.key == key ?? header.key else { throw .otherBlock }
    guard header.state == .live || header.state == .nameless && key == nil else { throw .removed }
    self = try header.block(in: payload, withData: withData)
  }

  /// The block without its bytes, as it is stored if another record has them.
  public var link: StoredBlock {
    var link = self
    link.bytes = ByteBuffer()
    return link
  }

  /// Whether the block has no bytes although it is not empty.
  public var isLink: Bool { bytes.readableBytes == 0 && uncompressedBytes > 0 }

  /// The length of its record in bytes, header included.
  public var recordBytes: Int { RecordHeader.encodedBytes + manifest.count + bytes.readableBytes }

  /// Whether its lengths fit in a record.
  public var isStorable: Bool {
    manifest.count <= BlockLimits.manifestBytes
      && (digest.isEmpty || digest.count == BlockLimits.digestBytes)
      && (isLink && uncompressedBytes <= BlockLimits.uncompressedBytes
        || (try? checkLengths()) != nil)
  }
}

import NIOCore
import ONCRPC

/// A block in the form in which it is stored on disk and sent between peers. It is compressed once
/// in the cluster and then stored and forwarded unchanged.
///
/// A block has no checksum of its own. It is verified when it enters memory: against its manifest
/// if it comes from the network, and against its ``RecordHeader`` if it comes from disk.
public struct StoredBlock: Hashable, Sendable {
  /// How ``bytes`` is compressed.
  public var encoding: BlockEncoding
  /// The block's uncompressed length.
  public var plainBytes: Int
  /// The stored data: all readable bytes of the buffer.
  public var bytes: ByteBuffer
  /// The MDS's signed manifest, with which other peers verify the block; empty if there is none. It
  /// is opaque here, and at most ``BlockLimits/manifestBytes`` long.
  public var manifest: [UInt8]

  /// Creates a block from its fields without validating them.
  public init(
    encoding: BlockEncoding, plainBytes: Int, bytes: ByteBuffer,
    manifest: [UInt8] = []
  ) {
    self.manifest = manifest
    self.encoding = encoding
    self.plainBytes = plainBytes
    self.bytes = bytes
  }

  /// Compresses the readable bytes of `plain` (at most ``BlockLimits/plainBytes``) with an
  /// encoding chosen from a sample. The block is left uncompressed if that saves less than 10%.
  public static func compressing(_ plain: ByteBuffer) -> StoredBlock {
    let plainBytes = plain.readableBytes
    precondition(plainBytes <= BlockLimits.plainBytes, "block too large: \(plainBytes) bytes")
    let (encoding, encoded) = BlockEncoding.encode(plain)
    var bytes = encoded
    if encoding != .plain {
      // The encoder's buffer has spare capacity, which a cache would keep allocated.
      bytes = BufferPool.buffer(capacity: encoded.readableBytes)
      bytes.writeImmutableBuffer(encoded)
    }
    return StoredBlock(encoding: encoding, plainBytes: plainBytes, bytes: bytes)
  }

  /// Checks the block's lengths. Call it before allocating or writing anything.
  /// - Throws: `plainBytesOutOfRange` or `storedBytesOutOfRange`.
  public func checkLengths() throws(BlockError) {
    guard plainBytes >= 0, plainBytes <= BlockLimits.plainBytes else {
      throw .plainBytesOutOfRange(plainBytes)
    }
    let stored = bytes.readableBytes
    switch encoding {
    case .plain:
      guard stored == plainBytes else {
        throw .storedBytesOutOfRange(stored: stored, plain: plainBytes)
      }
    case .lz4, .grouped2, .grouped4:
      guard stored > 0, stored < plainBytes else {
        throw .storedBytesOutOfRange(stored: stored, plain: plainBytes)
      }
    }
  }

  /// Returns the uncompressed bytes: a new buffer or, for an uncompressed block, ``bytes`` itself.
  /// - Throws: ``BlockError`` if a length or the compressed data is invalid.
  public func decompressed() throws(BlockError) -> ByteBuffer {
    try checkLengths()
    if encoding == .plain { return bytes }
    var plain = BufferPool.buffer(capacity: plainBytes)
    try decompress(into: &plain)
    return plain
  }

  /// Appends the uncompressed bytes to `buffer`, which may come from a pool.
  /// - Throws: the errors of ``decompressed()``. The readable bytes of `buffer` are then unchanged.
  public func decompress(into buffer: inout ByteBuffer) throws(BlockError) {
    try checkLengths()
    switch encoding {
    case .plain:
      buffer.writeImmutableBuffer(bytes)
    case .lz4:
      guard lz4Decompress(bytes, plainBytes: plainBytes, into: &buffer) else {
        throw .malformedLZ4
      }
    case .grouped2, .grouped4:
      let width = encoding == .grouped2 ? 2 : 4
      guard ungroupBytes(bytes, valueBytes: width, plainBytes: plainBytes, into: &buffer) else {
        throw .malformedGrouping
      }
    }
  }
}

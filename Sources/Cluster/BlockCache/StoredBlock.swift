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
  public var uncompressedBytes: Int
  /// The stored data: all readable bytes of the buffer.
  public var bytes: ByteBuffer
  /// The MDS's signed manifest, with which other peers verify the block; empty if there is none. It
  /// is opaque here, and at most ``BlockLimits/manifestBytes`` long.
  public var manifest: [UInt8]
  /// A cryptographic digest of the uncompressed bytes, ``BlockLimits/digestBytes`` long; empty if
  /// it is unknown. Blocks with the same digest share their bytes on disk, so set it only after
  /// those very bytes were hashed.
  public var digest: [UInt8] = []

  /// Creates a block from its fields without validating them.
  public init(
    encoding: BlockEncoding, uncompressedBytes: Int, bytes: ByteBuffer,
    manifest: [UInt8] = []
  ) {
    self.manifest = manifest
    self.encoding = encoding
    self.uncompressedBytes = uncompressedBytes
    self.bytes = bytes
  }

  /// Compresses the readable bytes of `plain` (at most ``BlockLimits/uncompressedBytes``) with an
  /// encoding chosen from a sample. The block is left uncompressed if that saves less than 10%.
  public static func compressing(_ plain: ByteBuffer) -> StoredBlock {
    let uncompressedBytes = plain.readableBytes
    precondition(
      uncompressedBytes <= BlockLimits.uncompressedBytes,
      "block too large: \(uncompressedBytes) bytes")
    let (encoding, encoded) = BlockEncoding.encode(plain)
    var bytes = encoded
    if encoding != .plain {
      // The encoder's buffer has spare capacity, which a cache would keep allocated.
      bytes = BufferPool.buffer(capacity: encoded.readableBytes)
      bytes.writeImmutableBuffer(encoded)
    }
    return StoredBlock(encoding: encoding, uncompressedBytes: uncompressedBytes, bytes: bytes)
  }

  /// Checks the block's lengths. Call it before allocating or writing anything.
  /// - Throws: `uncompressedBytesOutOfRange` or `storedBytesOutOfRange`.
  public func checkLengths() throws(BlockError) {
    guard uncompressedBytes >= 0, uncompressedBytes <= BlockLimits.uncompressedBytes else {
      throw .uncompressedBytesOutOfRange(uncompressedBytes)
    }
    let stored = bytes.readableBytes
    switch encoding {
    case .plain:
      guard stored == uncompressedBytes else {
        throw .storedBytesOutOfRange(stored: stored, plain: uncompressedBytes)
      }
    case .lz4, .grouped2, .grouped4:
      guard stored > 0, stored < uncompressedBytes else {
        throw .storedBytesOutOfRange(stored: stored, plain: uncompressedBytes)
      }
    }
  }

  /// Returns the uncompressed bytes: a new buffer or, for an uncompressed block, ``bytes`` itself.
  /// - Throws: ``BlockError`` if a length or the compressed data is invalid.
  public func decompressed() throws(BlockError) -> ByteBuffer {
    try checkLengths()
    if encoding == .plain { return bytes }
    var plain = BufferPool.buffer(capacity: uncompressedBytes)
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
      guard lz4Decompress(bytes, uncompressedBytes: uncompressedBytes, into: &buffer) else {
        throw .malformedLZ4
      }
    case .grouped2, .grouped4:
      let width = encoding == .grouped2 ? 2 : 4
      guard
        ungroupBytes(bytes, valueBytes: width, uncompressedBytes: uncompressedBytes, into: &buffer)
      else {
        throw .malformedGrouping
      }
    }
  }
}

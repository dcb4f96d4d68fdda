import NIOCore

/// A block in the form in which it is stored on disk and sent between peers. It is compressed once
/// in the cluster and then stored and forwarded unchanged.
///
/// ``decompressed()`` and ``decompress(into:)`` detect corruption by means of ``digest``.
public struct StoredBlock: Hashable, Sendable {
  /// How ``bytes`` is compressed.
  public var encoding: BlockEncoding
  /// The block's uncompressed length.
  public var plainBytes: Int
  /// The XXH3-128 digest of the uncompressed data.
  public var digest: BlockDigest
  /// The stored data: all readable bytes of the buffer.
  public var bytes: ByteBuffer
  /// The MDS's signed manifest, with which other peers verify the block; empty if there is none. It
  /// is opaque here, and at most ``BlockLimits/manifestBytes`` long.
  public var manifest: [UInt8]

  /// Creates a block from its fields without validating them.
  public init(
    encoding: BlockEncoding, plainBytes: Int, digest: BlockDigest, bytes: ByteBuffer,
    manifest: [UInt8] = []
  ) {
    self.manifest = manifest
    self.encoding = encoding
    self.plainBytes = plainBytes
    self.digest = digest
    self.bytes = bytes
  }

  /// Compresses the readable bytes of `plain` (at most ``BlockLimits/plainBytes``) with LZ4. The
  /// block is left uncompressed if LZ4 saves less than 10%.
  public static func compressing(_ plain: ByteBuffer) -> StoredBlock {
    let plainBytes = plain.readableBytes
    precondition(plainBytes <= BlockLimits.plainBytes, "block too large: \(plainBytes) bytes")
    let digest = BlockDigest(of: plain)
    if let packed = lz4Compress(plain, limitBytes: plainBytes - (plainBytes + 9) / 10) {
      return StoredBlock(encoding: .lz4, plainBytes: plainBytes, digest: digest, bytes: packed)
    }
    return StoredBlock(encoding: .plain, plainBytes: plainBytes, digest: digest, bytes: plain)
  }

  /// Decompresses bytes from another node and computes their ``digest``. The caller must
  /// authenticate `plain`. Throws if a length or the compressed data is invalid.
  public static func decompressing(
    _ bytes: ByteBuffer, encoding: BlockEncoding, plainBytes: Int
  ) throws(BlockError) -> (block: StoredBlock, plain: ByteBuffer) {
    var block = StoredBlock(
      encoding: encoding, plainBytes: plainBytes, digest: BlockDigest(high: 0, low: 0), bytes: bytes
    )
    try block.checkLengths()
    var plain = bytes
    if encoding != .plain {
      plain = ByteBufferAllocator().buffer(capacity: plainBytes)
      try block.decode(into: &plain)
    }
    block.digest = BlockDigest(of: plain)
    return (block, plain)
  }

  /// Throws if the block's lengths are invalid. Call it before allocating or writing anything.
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
    case .lz4:
      guard stored > 0, stored < plainBytes else {
        throw .storedBytesOutOfRange(stored: stored, plain: plainBytes)
      }
    }
  }

  /// Returns the uncompressed bytes: a new buffer or, for an uncompressed block, ``bytes`` itself.
  /// Throws if a length is invalid or the digest does not match.
  public func decompressed() throws(BlockError) -> ByteBuffer {
    try checkLengths()
    if encoding == .plain {
      guard BlockDigest(of: bytes) == digest else { throw .digestMismatch }
      return bytes
    }
    var plain = ByteBufferAllocator().buffer(capacity: plainBytes)
    try decompress(into: &plain)
    return plain
  }

  /// Appends the uncompressed bytes to `buffer`, which may come from a pool. Throws like
  /// ``decompressed()``, and in that case leaves the readable bytes of `buffer` unchanged.
  public func decompress(into buffer: inout ByteBuffer) throws(BlockError) {
    try checkLengths()
    let start = buffer.writerIndex
    try decode(into: &buffer)
    let plain = buffer.getSlice(at: start, length: plainBytes)
    guard let plain, BlockDigest(of: plain) == digest else {
      buffer.moveWriterIndex(to: start)
      throw .digestMismatch
    }
  }

  private func decode(into buffer: inout ByteBuffer) throws(BlockError) {
    switch encoding {
    case .plain:
      buffer.writeImmutableBuffer(bytes)
    case .lz4:
      guard lz4Decompress(bytes, plainBytes: plainBytes, into: &buffer) else {
        throw .malformedLZ4
      }
    }
  }
}

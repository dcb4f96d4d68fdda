import NIOCore
import Support

/// The XXH3-128 hash of a block's uncompressed bytes. It detects corruption in a node's own cache.
/// Each node computes it itself, because it is no defence against a deliberate change.
public struct BlockDigest: Hashable, Sendable {
  /// The upper 64 bits of the hash.
  public var high: UInt64
  /// The lower 64 bits of the hash.
  public var low: UInt64

  /// Creates a digest from its two halves, as read from disk.
  public init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  /// The digest of the readable bytes of `plain`.
  public init(of plain: ByteBuffer) {
    (high, low) = xxh3Hash128(plain)
  }
}

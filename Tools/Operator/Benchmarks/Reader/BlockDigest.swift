import NIOCore
import Support

/// The XXH3-128 hash of a piece of a file, with which a reader checks what it received.
public struct BlockDigest: Hashable, Sendable {
  var high: UInt64
  var low: UInt64
}

extension BlockDigest {
  /// The digest of the readable bytes of `plain`.
  public init(of plain: ByteBuffer) {
    (high, low) = xxh3Hash128(plain)
  }
}

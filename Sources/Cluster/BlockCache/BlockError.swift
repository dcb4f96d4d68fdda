/// The reason a stored block failed verification.
public enum BlockError: Error, Hashable, Sendable {
  /// The declared uncompressed length is negative or exceeds ``BlockLimits/uncompressedBytes``.
  case uncompressedBytesOutOfRange(Int)
  /// The stored length is too large for the uncompressed length or, for an uncompressed block,
  /// differs from it.
  case storedBytesOutOfRange(stored: Int, plain: Int)
  /// The data is not a valid LZ4 block or does not decompress to the declared length.
  case malformedLZ4
  /// The data is not a valid byte-grouped encoding of the declared length.
  case malformedGrouping
}

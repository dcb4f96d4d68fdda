/// Limits that every length is checked against before memory is allocated.
public enum BlockLimits {
  /// The maximum uncompressed size of a block: 1 MiB, the largest configurable block size.
  public static let uncompressedBytes = 1 << 20
  /// The maximum stored size of a block. A block is compressed only if it shrinks, so this equals
  /// the maximum uncompressed size.
  public static let storedBytes = uncompressedBytes
  /// The maximum length of a block's encoded manifest, in bytes. It has room for the digests of
  /// `parts` parts.
  public static let manifestBytes = 20 << 10
  /// The maximum number of parts into which a block is divided for storage.
  public static let parts = 512
  /// The length of a block's digest, in bytes.
  public static let digestBytes = 32
  /// The maximum number of versions of one file in an index or memory tier. Adding another evicts
  /// the one that was added first.
  public static let versionsPerFile = 4
}

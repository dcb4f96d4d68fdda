/// Chooses the size of a file's blocks. It depends only on the file's size, so all nodes agree.
///
/// Larger blocks need less CPU time per byte. But a peer forwards only whole blocks, so each hop of
/// a chain adds the transfer time of one, which only a long transfer makes up for.
public struct BlockGeometry: Hashable, Sendable {
  /// The number of ordinary blocks from which a file is large. A lower value saves CPU time on more
  /// files, and makes a storm on them longer.
  private static let largeFileBlocks: UInt64 = 4096

  /// The size of ordinary blocks, which is `cache.block_bytes`.
  public let baseBytes: Int

  /// - Parameter baseBytes: from 1 byte to 1 MiB.
  public init(baseBytes: Int) { self.baseBytes = baseBytes }

  /// The size of a large file's blocks, at most 1 MiB.
  public var largeBytes: Int { min(4 * baseBytes, 1 << 20) }

  /// Returns the block size for a file of `size` bytes.
  public func blockBytes(forFileOf size: UInt64) -> Int {
    size >= Self.largeFileBlocks * UInt64(baseBytes) ? largeBytes : baseBytes
  }
}

/// Identifies a block by file version and index. Blocks are immutable, so equal keys mean equal
/// bytes on every peer.
public struct BlockKey: Hashable, Sendable {
  /// The version of the file the block belongs to.
  public var version: FileVersion
  /// The block's index in the file, from 0, in units of the file's block size.
  public var index: UInt32

  /// The block number `index` of `version`.
  public init(version: FileVersion, index: UInt32) {
    self.version = version
    self.index = index
  }
}

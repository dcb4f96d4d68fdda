import ClusterWire
import NFSv4
import NIOCore
import Support
import Swarm

extension ExchangedFile {
  /// The object that `handle` encodes. Each use allocates.
  public var objectID: ObjectID { .init(wire: ByteBuffer(bytes: handle), change: version.change) }

  /// The range of valid block sizes, including those of pages.
  public static let blockSizes: ClosedRange<UInt32> = 4 * 1024...1024 * 1024

  /// Creates a file from its wire form.
  /// - Returns: nil if the block size is invalid.
  public init?(_ wire: BlockFile1) {
    guard Self.blockSizes.contains(wire.blockBytes), wire.blockBytes.nonzeroBitCount == 1 else {
      return nil
    }
    self.init(
      handle: wire.fh.bytes, change: wire.change, size: wire.size,
      blockBytes: Int(wire.blockBytes))
  }

  /// Creates a file version from an encoded `ObjectID`.
  public init(handle: ByteBuffer, change: Changeid4, size: UInt64, blockBytes: Int) {
    self.init(
      version: FileVersion(handle: handle, change: change, blockBytes: blockBytes),
      handle: Array(handle.readableBytesView), size: size, blockBytes: blockBytes)
    isDirectoryObject = ObjectID(wire: handle, change: change).name?.kind == .directory
  }

  /// The wire form.
  public var wire: BlockFile1 {
    BlockFile1(
      fh: NfsFh4(ByteBuffer(bytes: handle)), change: version.change, size: size,
      blockBytes: UInt32(clamping: blockBytes))
  }
}

import NFSv4

extension BlockFile {
  /// The range of valid block sizes, including those of pages.
  public static let blockSizes: ClosedRange<UInt32> = 4 * 1024...1024 * 1024

  /// Creates a file from its wire form. Its filehandle is copied out of the request buffer.
  /// - Returns: nil if the block size is invalid.
  public init?(_ wire: BlockFile1) {
    guard Self.blockSizes.contains(wire.blockBytes), wire.blockBytes.nonzeroBitCount == 1 else {
      return nil
    }
    self.init(
      ObjectID(wire: wire.fh.detached().bytes, change: wire.change), change: wire.change,
      size: wire.size, blockBytes: Int(wire.blockBytes))
  }

  /// The wire form.
  public var wire: BlockFile1 {
    BlockFile1(
      fh: NfsFh4(objectID.wire), change: version.change, size: size,
      blockBytes: UInt32(clamping: blockBytes))
  }
}

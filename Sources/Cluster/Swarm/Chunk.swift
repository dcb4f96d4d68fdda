import Support

/// A group of consecutive blocks of one file version: the unit for which a tracker assigns parents.
/// Larger chunks concentrate load on one tracker; smaller ones need more LOCATE calls.
public struct Chunk: Hashable, Comparable, Sendable {
  /// The number of blocks per chunk in the peer protocol.
  public static let blockCount: UInt32 = 4

  public var version: FileVersion
  /// The chunk's index in the file, from 0.
  public var number: UInt32
  /// The number of blocks per chunk, 1 to 32. A file's last chunk may have fewer. Only simulations
  /// use a value other than the protocol's.
  public var blockCount: UInt32

  public init(
    version: FileVersion, number: UInt32, blockCount: UInt32 = Chunk.blockCount
  ) {
    self.version = version
    self.number = number
    self.blockCount = blockCount
  }

  /// The chunk that a block belongs to.
  public init(of key: BlockKey, blockCount: UInt32 = Chunk.blockCount) {
    self.init(version: key.version, number: key.index / blockCount, blockCount: blockCount)
  }

  /// The number of consecutive chunks that form a group and share a tracker.
  static let chunksPerGroup: UInt32 = 16

  /// The group that contains this chunk, represented as a chunk with the group's number.
  var group: Chunk { Chunk(version: version, number: number / Self.chunksPerGroup) }

  /// The index of the first block.
  public var firstIndex: UInt32 { number &* blockCount }

  public static func < (lhs: Chunk, rhs: Chunk) -> Bool {
    (lhs.version.file.high, lhs.version.file.low, lhs.version.change, lhs.number)
      < (rhs.version.file.high, rhs.version.file.low, rhs.version.change, rhs.number)
  }

  func contains(_ key: BlockKey) -> Bool { self == Chunk(of: key, blockCount: blockCount) }

  /// Returns the mask bit for a block of the chunk.
  func bit(of index: UInt32) -> UInt32 { 1 << (index % blockCount) }

  /// Returns the runs of consecutive blocks whose bits are set, as indices in the file.
  func runs(in bits: UInt32) -> [Range<UInt32>] {
    var rest = bits
    var runs = [Range<UInt32>]()
    while rest != 0 {
      let start = rest.trailingZeroBitCount
      let end = start + (~(rest >> start)).trailingZeroBitCount
      runs.append(firstIndex + UInt32(start)..<firstIndex + UInt32(end))
      rest &= .max << end
    }
    return runs
  }
}

extension Chunk: FastHashable {
  @inlinable public var hashedWords: (UInt64, UInt64) {
    BlockKey(version: version, index: number).hashedWords
  }
}

import NFSv4
import NIOCore
import Support

/// A file version, directory object or bundle, as the unit whose blocks are fetched and cached.
/// It has everything that a peer needs to fetch those blocks from the MDS without opening the file.
public struct BlockFile: Hashable, Sendable {
  /// The file, directory object or bundle.
  public let objectID: ObjectID
  /// Identifies the file across versions.
  public var id: FileID
  /// The cache key. It includes the block size, because with another block size the block at the
  /// same index holds different bytes but may have the same length.
  public var version: FileVersion
  /// The file size in bytes.
  public var size: UInt64
  /// The uncompressed size of every block but the last.
  public let blockBytes: Int
  /// Whether the MDS reads the file from a filer, which should be spared unused bytes.
  public var isRemote = false

  /// See ``ObjectID/handle``.
  public var handle: NfsFh4 { objectID.handle }

  /// Whether this is a directory object, and not the data of a file or a bundle.
  public var isDirectoryObject: Bool { objectID.name?.kind == .directory }

  /// Describes a file. Its filehandle is copied out of the request buffer.
  public init(handle: NfsFh4, change: Changeid4, size: UInt64, blockBytes: Int) {
    self.init(.file(handle.detached()), change: change, size: size, blockBytes: blockBytes)
  }

  /// Describes a file with the block size in which peers share it.
  public init(handle: NfsFh4, change: Changeid4, size: UInt64, geometry: BlockGeometry) {
    self.init(
      handle: handle, change: change, size: size, blockBytes: geometry.blockBytes(forFileOf: size))
  }

  /// Describes an object of any kind.
  public init(_ objectID: ObjectID, change: Changeid4, size: UInt64, blockBytes: Int) {
    let wire = objectID.wire
    self.objectID = objectID
    id = FileID(hashing: wire)
    version = FileVersion(handle: wire, change: change, blockBytes: blockBytes)
    self.size = size
    self.blockBytes = blockBytes
  }

  /// Describes a simulated object, whose cache key is not derived from its name.
  public init(
    version: FileVersion, size: UInt64, blockBytes: Int,
    objectID: ObjectID = .file(NfsFh4(ByteBuffer()))
  ) {
    self.objectID = objectID
    id = version.file
    self.version = version
    self.size = size
    self.blockBytes = blockBytes
  }

  /// Returns the same version, divided into blocks of another size.
  public func divided(into blockBytes: Int) -> BlockFile {
    BlockFile(objectID, change: version.change, size: size, blockBytes: blockBytes)
  }

  /// Returns the uncompressed size of the block at `index`: a full block, the remainder of the
  /// file, or 0 beyond the end.
  public func uncompressedBytes(of index: UInt32) -> Int {
    let start = UInt64(index) * UInt64(max(0, blockBytes))
    guard start < size else { return 0 }
    return Int(min(UInt64(blockBytes), size - start))
  }

  /// Returns the size that a loaded block must have. It is nil for the first block of a directory
  /// object, which states the object's size.
  public func expectedBytes(of index: UInt32) -> Int? {
    index == 0 && isDirectoryObject ? nil : uncompressedBytes(of: index)
  }

  /// The number of blocks in the file. Blocks beyond 2^32 cannot be addressed and are not
  /// counted.
  public var blockCount: UInt32 {
    let blockBytes = UInt64(max(1, blockBytes))
    return UInt32(clamping: size / blockBytes + (size % blockBytes == 0 ? 0 : 1))
  }
}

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

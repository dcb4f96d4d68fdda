import Support

/// The files of a workload, divided into consecutively numbered blocks. It has only sizes, no
/// content.
public struct FileSet: Hashable, Sendable {
  /// One file.
  public struct File: Hashable, Sendable {
    /// The unique name, for display and for matching recorded reads.
    public var name: String
    /// The uncompressed size.
    public var bytes: Int
    /// The ratio of uncompressed to stored size, at least 1.
    public var compressionRatio: Double = 1
  }

  /// The files, in reading order.
  public let files: [File]
  /// The uncompressed size of ordinary blocks. Large files have larger ones.
  public let blockBytes: Int
  /// The size of the blocks of the largest file.
  let largestBlockBytes: Int
  /// The file of each block.
  private let fileOfBlock: [Int32]
  /// The first block of each file, followed by the total number of blocks.
  private let firstBlocks: [Int]

  /// Numbers the blocks of files in their order.
  public init(_ files: [File], blockBytes: Int) {
    precondition(blockBytes > 0, "blocks of \(blockBytes) bytes")
    self.files = files
    self.blockBytes = blockBytes
    let geometry = BlockGeometry(baseBytes: blockBytes)
    largestBlockBytes = geometry.blockBytes(forFileOf: UInt64(files.map(\.bytes).max() ?? 0))
    var firstBlocks = [0]
    var fileOfBlock: [Int32] = []
    for (index, file) in files.enumerated() {
      let size = geometry.blockBytes(forFileOf: UInt64(file.bytes))
      let count = (file.bytes + size - 1) / size
      fileOfBlock += Array(repeating: Int32(index), count: count)
      firstBlocks.append(firstBlocks[index] + count)
    }
    self.firstBlocks = firstBlocks
    self.fileOfBlock = fileOfBlock
  }

  /// The number of blocks of all files.
  public var blockCount: Int { fileOfBlock.count }

  /// Returns the uncompressed size of a file's blocks. The last may be smaller.
  public func blockBytes(ofFile file: Int) -> Int {
    BlockGeometry(baseBytes: blockBytes).blockBytes(forFileOf: UInt64(files[file].bytes))
  }

  /// The blocks of a file.
  public func blocks(of file: Int) -> Range<Int> { firstBlocks[file]..<firstBlocks[file + 1] }

  /// The file a block belongs to.
  public func file(of block: Int) -> Int { Int(fileOfBlock[block]) }

  /// The block's number within its file.
  public func indexInFile(_ block: Int) -> Int { block - firstBlocks[file(of: block)] }

  /// Returns the uncompressed size of a block.
  public func uncompressedBytes(of block: Int) -> Int {
    let file = file(of: block)
    let size = blockBytes(ofFile: file)
    return min(size, files[file].bytes - (block - firstBlocks[file]) * size)
  }

  /// Returns the size of a block as it is stored and sent. It stays uncompressed if compression
  /// saves less than 10%.
  public func storedBytes(of block: Int) -> Int {
    let plain = uncompressedBytes(of: block)
    let stored = Int(Double(plain) / files[file(of: block)].compressionRatio)
    return stored > plain - plain / 10 ? plain : max(1, stored)
  }

  /// The uncompressed size of all blocks.
  public var uncompressedBytes: Int { files.reduce(0) { $0 + $1.bytes } }

  /// The stored bytes of all blocks.
  public var storedBytes: Int { (0..<blockCount).reduce(0) { $0 + storedBytes(of: $1) } }
}

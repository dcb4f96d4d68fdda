import BlockCache
import FoundationEssentials
import Glibc
import NIOCore

/// The files of a run, with the digests that readers verify and the files' compressed size.
public struct Manifest: Codable, Hashable, Sendable {
  /// One file.
  public struct File: Codable, Hashable, Sendable {
    /// The path relative to the exported directory.
    public var path: String
    /// The size in bytes.
    public var size: Int
    /// The concatenated 16-byte XXH3-128 digests of the file's pieces of `readBytes`.
    public var digests: Data

    /// Returns the digest of a piece, or nil if there is no such piece.
    public func digest(_ piece: Int) -> BlockDigest? {
      let start = digests.startIndex + piece * 16
      guard piece >= 0, start + 16 <= digests.endIndex else { return nil }
      func half(_ offset: Int) -> UInt64 {
        digests[(start + offset)..<(start + offset + 8)].reduce(0) { $0 << 8 | UInt64($1) }
      }
      return BlockDigest(high: half(0), low: half(8))
    }
  }

  /// The size of one READ, and therefore of one piece.
  public var readBytes: Int
  /// The block size of the peers' caches.
  public var blockBytes: Int
  public var files: [File]
  /// The total uncompressed size of the files.
  public var uncompressedBytes: Int
  /// The total compressed size of the blocks, as they are stored and sent between nodes.
  public var storedBytes: Int

  /// An error reading a file.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
  }

  /// Reads the files, computes their digests and compresses their blocks.
  /// - Parameters:
  ///   - root: the exported directory.
  ///   - readBytes: a power of two up to 1 MiB.
  ///   - blockBytes: a power of two up to 1 MiB.
  /// - Throws: `Failure` if a file cannot be read.
  public init(
    root: String, paths: [String], readBytes: Int, blockBytes: Int,
    progress: (_ readBytes: Int) -> Void = { _ in }
  ) throws {
    self.readBytes = readBytes
    self.blockBytes = blockBytes
    files = []
    uncompressedBytes = 0
    storedBytes = 0
    for path in paths {
      let file = try read(path, below: root)
      files.append(file)
      uncompressedBytes += file.size
      progress(uncompressedBytes)
    }
  }

  /// The size of each read from a file. It is a multiple of both `readBytes` and `blockBytes`.
  private static let stepBytes = 1 << 20

  private mutating func read(_ path: String, below root: String) throws -> File {
    let descriptor = open(root + "/" + path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
      throw Failure(description: "\(path): \(String(cString: strerror(errno)))")
    }
    defer { Glibc.close(descriptor) }
    var file = File(path: path, size: 0, digests: Data())
    var buffer = ByteBufferAllocator().buffer(capacity: Self.stepBytes)
    while true {
      buffer.clear()
      var count = 0
      repeat {
        count = buffer.writeWithUnsafeMutableBytes(
          minimumWritableBytes: Self.stepBytes - buffer.readableBytes
        ) { destination in
          max(
            0,
            Glibc.read(descriptor, destination.baseAddress, min(destination.count, Self.stepBytes)))
        }
      } while count > 0 && buffer.readableBytes < Self.stepBytes
      guard buffer.readableBytes > 0 else { return file }
      file.size += buffer.readableBytes
      for piece in Self.pieces(of: buffer, bytes: readBytes) {
        let digest = BlockDigest(of: piece)
        withUnsafeBytes(of: digest.high.bigEndian) { file.digests.append(contentsOf: $0) }
        withUnsafeBytes(of: digest.low.bigEndian) { file.digests.append(contentsOf: $0) }
      }
      for block in Self.pieces(of: buffer, bytes: blockBytes) {
        storedBytes += StoredBlock.compressing(block).bytes.readableBytes
      }
    }
  }

  private static func pieces(of buffer: ByteBuffer, bytes: Int) -> [ByteBuffer] {
    var rest = buffer
    var pieces: [ByteBuffer] = []
    while rest.readableBytes > 0,
      let piece = rest.readSlice(length: min(bytes, rest.readableBytes))
    {
      pieces.append(piece)
    }
    return pieces
  }
}

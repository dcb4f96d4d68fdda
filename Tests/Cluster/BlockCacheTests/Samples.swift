import NIOCore
import Support

@testable import BlockCache

/// A key of file number `file`, version `change`, block `index`.
func key(_ file: UInt64, _ index: UInt32 = 0, change: UInt64 = 1) -> BlockKey {
  BlockKey(
    version: FileVersion(file: FileID(high: ~file, low: file), change: change), index: index)
}

/// Bytes that do not compress.
func noise(_ byteCount: Int, seed: UInt64 = 1) -> ByteBuffer {
  var generator = SplitMix64(seed: seed)
  var buffer = ByteBuffer()
  while buffer.readableBytes < byteCount { buffer.writeInteger(generator.next()) }
  return buffer.getSlice(at: 0, length: byteCount) ?? ByteBuffer()
}

/// Returns compressible text that differs for each seed.
func prose(_ byteCount: Int, seed: UInt64 = 1) -> ByteBuffer {
  var buffer = ByteBuffer()
  while buffer.readableBytes < byteCount {
    buffer.writeString("block \(seed) holds line \(buffer.readableBytes / 100 * 100)\n")
  }
  return buffer.getSlice(at: 0, length: byteCount) ?? ByteBuffer()
}

extension ByteBuffer {
  /// Returns a copy with the byte at `offset` from the reader index replaced.
  func replacing(_ offset: Int, with byte: UInt8) -> ByteBuffer {
    var copy = self
    copy.setInteger(byte, at: readerIndex + offset)
    return copy
  }

  /// The byte at this offset from the reader index.
  func byte(_ offset: Int) -> UInt8 { getInteger(at: readerIndex + offset) ?? 0 }
}

// This is the only file that passes pointers to liblz4.

import CLZ4
import NIOCore
import ONCRPC

/// Compresses `plain` into an LZ4 block, or returns nil if the result would exceed `limitBytes`.
func lz4Compress(_ plain: ByteBuffer, limitBytes: Int) -> ByteBuffer? {
  guard limitBytes > 0, let sourceCount = CInt(exactly: plain.readableBytes),
    let limit = CInt(exactly: limitBytes)
  else { return nil }
  var packed = BufferPool.buffer(capacity: limitBytes)
  let written = plain.withUnsafeReadableBytes { source in
    packed.writeWithUnsafeMutableBytes(minimumWritableBytes: limitBytes) { target in
      let count = LZ4_compress_default(
        source.bindMemory(to: CChar.self).baseAddress,
        target.bindMemory(to: CChar.self).baseAddress, sourceCount, limit)
      return max(0, Int(count))
    }
  }
  return written > 0 ? packed : nil
}

/// Decompresses the LZ4 block `packed` and appends the result to `plain`. Returns false, and
/// appends nothing, unless the result is exactly `uncompressedBytes` long. Never writes more than
/// `uncompressedBytes`.
func lz4Decompress(_ packed: ByteBuffer, uncompressedBytes: Int, into plain: inout ByteBuffer)
  -> Bool
{
  guard let packedCount = CInt(exactly: packed.readableBytes),
    let plainCount = CInt(exactly: uncompressedBytes)
  else { return false }
  let written = packed.withUnsafeReadableBytes { source in
    plain.writeWithUnsafeMutableBytes(minimumWritableBytes: uncompressedBytes) { target in
      let count = LZ4_decompress_safe(
        source.bindMemory(to: CChar.self).baseAddress,
        target.bindMemory(to: CChar.self).baseAddress, packedCount, plainCount)
      return count == plainCount ? uncompressedBytes : 0
    }
  }
  return written == uncompressedBytes
}

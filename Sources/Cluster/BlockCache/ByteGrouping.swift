// This is the only file that passes pointers to CByteGrouping.

import CByteGrouping
import NIOCore
import ONCRPC

/// Compresses `plain` as an array of floating-point values. Returns nil if `sample` does not look
/// like one, or if the result would exceed `limitBytes`.
func groupBytes(
  _ plain: ByteBuffer, sample: ByteBuffer, limitBytes: Int
) -> (encoding: BlockEncoding, bytes: ByteBuffer)? {
  let layout = sample.withUnsafeReadableBytes { cgrouping_detect($0.baseAddress, $0.count) }
  guard layout.width != 0, limitBytes > 0 else { return nil }
  var packed = BufferPool.buffer(capacity: limitBytes)
  let written = plain.withUnsafeReadableBytes { source in
    packed.writeWithUnsafeMutableBytes(minimumWritableBytes: limitBytes) { target in
      cgrouping_encode(layout, source.baseAddress, source.count, target.baseAddress, limitBytes)
    }
  }
  guard written > 0 else { return nil }
  return (layout.width == 2 ? .grouped2 : .grouped4, packed)
}

/// Decodes grouped values of `valueBytes` (2 or 4) and appends exactly `uncompressedBytes` to
/// `plain`. Returns false, and appends nothing, if `packed` is malformed.
func ungroupBytes(
  _ packed: ByteBuffer, valueBytes: Int, uncompressedBytes: Int, into plain: inout ByteBuffer
) -> Bool {
  let written = packed.withUnsafeReadableBytes { source in
    plain.writeWithUnsafeMutableBytes(minimumWritableBytes: uncompressedBytes) { target in
      cgrouping_decode(
        valueBytes, source.baseAddress, source.count, target.baseAddress, uncompressedBytes)
        ? uncompressedBytes : 0
    }
  }
  return written == uncompressedBytes
}

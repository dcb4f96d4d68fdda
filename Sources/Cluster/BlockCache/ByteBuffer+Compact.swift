import NIOCore
import ONCRPC

extension ByteBuffer {
  /// The readable bytes in a buffer suitable for long-term storage. A slice of a larger allocation
  /// is copied, unless the copy would use as much memory.
  public var compact: ByteBuffer {
    guard storageCapacity / 2 >= max(1, readableBytes) else { return self }
    var copy = BufferPool.buffer(capacity: readableBytes)
    copy.writeImmutableBuffer(self)
    return copy
  }
}

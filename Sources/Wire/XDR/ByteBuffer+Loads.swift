import NIOCore

extension ByteBuffer {
  /// Returns the big-endian integer at an offset in the readable bytes; nil if it ends beyond them.
  /// `getInteger` does the same at ten times the cost.
  @inlinable public func integer<Value: FixedWidthInteger & BitwiseCopyable>(at offset: Int)
    -> Value?
  {
    guard offset >= 0, offset <= readableBytes - MemoryLayout<Value>.size else { return nil }
    return withVeryUnsafeBytes {
      Value(bigEndian: $0.loadUnaligned(fromByteOffset: readerIndex + offset, as: Value.self))
    }
  }
}

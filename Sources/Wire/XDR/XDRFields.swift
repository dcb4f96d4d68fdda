import NIOCore

/// Encodes XDR values (RFC 4506) into the space reserved by `XDREncoder.fields`. Writing beyond
/// that space is a programming error, and traps.
public struct XDRFields {
  @usableFromInline let start: UnsafeMutableRawPointer
  @usableFromInline let limitBytes: Int
  @usableFromInline var writtenBytes = 0

  @inlinable init(start: UnsafeMutableRawPointer, limitBytes: Int) {
    self.start = start
    self.limitBytes = limitBytes
  }

  /// The number of bytes written so far.
  @inlinable public var byteCount: Int { writtenBytes }

  /// Returns the place for the next bytes.
  @inlinable @inline(__always) mutating func take(_ count: Int) -> UnsafeMutableRawPointer {
    precondition(count >= 0 && count <= limitBytes &- writtenBytes, "XDR fields beyond their space")
    defer { writtenBytes &+= count }
    return start + writtenBytes
  }

  @inlinable @inline(__always) mutating func write<Value: FixedWidthInteger & BitwiseCopyable>(
    _ value: Value
  ) {
    take(MemoryLayout<Value>.size).storeBytes(of: value.bigEndian, as: Value.self)
  }

  /// Encodes an unsigned integer (RFC 4506 §4.2).
  @inlinable @inline(__always) public mutating func uint32(_ value: UInt32) { write(value) }
  /// Encodes an unsigned hyper integer (RFC 4506 §4.5).
  @inlinable @inline(__always) public mutating func uint64(_ value: UInt64) { write(value) }
  /// Encodes a signed hyper integer (RFC 4506 §4.5).
  @inlinable @inline(__always) public mutating func int64(_ value: Int64) { write(value) }
  /// Encodes a Boolean (RFC 4506 §4.4).
  @inlinable public mutating func bool(_ value: Bool) { write(value ? 1 : 0 as UInt32) }

  /// Replaces an unsigned integer that was written when `byteCount` had this value.
  @inlinable public func setUInt32(_ value: UInt32, at offset: Int) {
    precondition(offset >= 0 && offset <= writtenBytes - 4)
    start.storeBytes(of: value.bigEndian, toByteOffset: offset, as: UInt32.self)
  }

  /// Appends some of a buffer's readable bytes as they are.
  @inlinable @inline(__always) public mutating func copy(_ range: Range<Int>, of bytes: ByteBuffer)
  {
    precondition(range.lowerBound >= 0 && range.upperBound <= bytes.readableBytes)
    let count = range.upperBound &- range.lowerBound
    let target = take(count)
    bytes.withVeryUnsafeBytes { all in
      guard let source = all.baseAddress else { return }
      target.copyMemory(from: source + bytes.readerIndex + range.lowerBound, byteCount: count)
    }
  }

  /// Appends zeros.
  @inlinable public mutating func zeros(_ count: Int) {
    take(count).initializeMemory(as: UInt8.self, repeating: 0, count: count)
  }

  /// Encodes variable-length opaque data (RFC 4506 §4.10).
  @inlinable public mutating func opaque(_ bytes: [UInt8]) {
    uint32(UInt32(bytes.count))
    let target = UnsafeMutableRawBufferPointer(start: take(bytes.count), count: bytes.count)
    bytes.withUnsafeBytes { target.copyMemory(from: $0) }
    zeros(-bytes.count & 3)
  }

  /// Encodes fixed-length opaque data with its padding (RFC 4506 §4.9).
  @inlinable public mutating func fixedOpaque(_ bytes: ByteBuffer) {
    copy(0..<bytes.readableBytes, of: bytes)
    for _ in 0..<(-bytes.readableBytes & 3) { write(UInt8(0)) }
  }

  /// Encodes variable-length opaque data (RFC 4506 §4.10).
  @inlinable public mutating func opaque(_ bytes: ByteBuffer) {
    uint32(UInt32(bytes.readableBytes))
    fixedOpaque(bytes)
  }

  /// Returns the space that opaque data takes with its padding.
  @inlinable public static func paddedBytes(_ byteCount: Int) -> Int { (byteCount + 3) & ~3 }
}

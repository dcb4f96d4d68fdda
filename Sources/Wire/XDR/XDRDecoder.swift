import Glibc
import NIOCore

/// Decodes a sequence of XDR values from a buffer (RFC 4506).
///
/// `opaque` returns slices that share the buffer's storage. Copy any slice that outlives the
/// request, or it keeps the whole receive buffer alive.
///
/// It reads through a pointer, because every `ByteBuffer` method repeats its own checks. The bytes
/// cannot move or change while `buffer` shares them, which justifies `@unchecked Sendable`.
public struct XDRDecoder: @unchecked Sendable {
  /// The whole input, whose reader index does not move.
  @usableFromInline let buffer: ByteBuffer
  /// The end of the input. Each load checks `unreadBytes` first.
  @usableFromInline let end: UnsafeRawPointer?
  @usableFromInline var unreadBytes: Int

  @inlinable public init(_ buffer: ByteBuffer) {
    self.buffer = buffer
    unreadBytes = buffer.readableBytes
    end = buffer.withVeryUnsafeBytes { $0.baseAddress.map { $0 + buffer.writerIndex } }
  }

  /// The number of unread bytes.
  @inlinable public var remainingBytes: Int { unreadBytes }

  /// The unread bytes, as a slice.
  @inlinable public var remainder: ByteBuffer {
    var rest = buffer
    rest.moveReaderIndex(to: buffer.writerIndex - unreadBytes)
    return rest
  }

  /// Returns to an earlier position.
  /// - Parameter remainingBytes: what `remainingBytes` was at that position.
  @inlinable public mutating func rewind(toRemaining remainingBytes: Int) {
    precondition((unreadBytes...buffer.readableBytes).contains(remainingBytes))
    unreadBytes = remainingBytes
  }

  /// The next unsigned integer, without consuming it, or nil at the end of the input.
  @inlinable public var nextUInt32: UInt32? { next() }

  /// Calls `body` with the next bytes, and consumes them and their padding.
  @inlinable @inline(__always) mutating func take<Value>(
    _ byteCount: Int, _ body: (UnsafeRawBufferPointer) -> Value
  ) throws(XDRError) -> Value {
    guard byteCount >= 0, byteCount <= unreadBytes else { throw .truncated }
    let value = body(UnsafeRawBufferPointer(start: end.map { $0 - unreadBytes }, count: byteCount))
    extendLifetime(buffer)
    unreadBytes &-= byteCount
    try skipPadding(after: byteCount)
    return value
  }

  /// Consumes the next bytes if they are the same as some others.
  @inlinable public mutating func skip(ifNext expected: ByteBuffer) -> Bool {
    guard expected.readableBytes <= unreadBytes, let end else { return false }
    let isEqual = expected.withUnsafeReadableBytes { bytes in
      bytes.baseAddress.map { memcmp($0, end - unreadBytes, bytes.count) == 0 } ?? true
    }
    extendLifetime(buffer)
    if isEqual { unreadBytes &-= expected.readableBytes }
    return isEqual
  }

  @inlinable @inline(__always) func next<Value: FixedWidthInteger & BitwiseCopyable>() -> Value? {
    guard unreadBytes >= MemoryLayout<Value>.size, let end else { return nil }
    defer { extendLifetime(buffer) }
    return Value(bigEndian: (end - unreadBytes).loadUnaligned(as: Value.self))
  }

  @inlinable @inline(__always) mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>()
    throws(XDRError) -> Value
  {
    guard let value: Value = next() else { throw .truncated }
    unreadBytes &-= MemoryLayout<Value>.size
    return value
  }

  /// Checks that the input has been consumed.
  /// - Throws: `trailingBytes` if bytes are left over.
  @inlinable public func finish() throws(XDRError) {
    guard unreadBytes == 0 else { throw .trailingBytes(count: unreadBytes) }
  }

  /// Decodes an unsigned integer (RFC 4506 §4.2).
  /// - Throws: `truncated` if fewer than 4 bytes are left.
  @inlinable @inline(__always) public mutating func uint32() throws(XDRError) -> UInt32 {
    try integer()
  }

  /// Decodes two unsigned integers with a single load.
  /// - Throws: `truncated` if fewer than 8 bytes are left.
  @inlinable public mutating func uint32s() throws(XDRError) -> (UInt32, UInt32) {
    let both = try uint64()
    return (UInt32(truncatingIfNeeded: both >> 32), UInt32(truncatingIfNeeded: both))
  }

  /// Decodes a signed integer (RFC 4506 §4.1).
  /// - Throws: `truncated` if fewer than 4 bytes are left.
  @inlinable public mutating func int32() throws(XDRError) -> Int32 {
    Int32(bitPattern: try uint32())
  }

  /// Decodes an unsigned hyper integer (RFC 4506 §4.5).
  /// - Throws: `truncated` if fewer than 8 bytes are left.
  @inlinable @inline(__always) public mutating func uint64() throws(XDRError) -> UInt64 {
    try integer()
  }

  /// Decodes a signed hyper integer (RFC 4506 §4.5).
  /// - Throws: `truncated` if fewer than 8 bytes are left.
  @inlinable public mutating func int64() throws(XDRError) -> Int64 {
    Int64(bitPattern: try uint64())
  }

  /// Decodes a Boolean (RFC 4506 §4.4).
  /// - Throws: `truncated`, or `badBoolean` for a value other than 0 or 1.
  @inlinable public mutating func bool() throws(XDRError) -> Bool {
    switch try uint32() {
    case 0: return false
    case 1: return true
    case let other: throw .badBoolean(other)
    }
  }

  /// Decodes fixed-length opaque data as a slice, and skips its padding (RFC 4506 §4.9).
  /// - Throws: `truncated` or `nonZeroPadding`.
  @inlinable public mutating func fixedOpaque(_ byteCount: Int) throws(XDRError) -> ByteBuffer {
    guard byteCount <= unreadBytes,
      let bytes = buffer.getSlice(at: buffer.writerIndex - unreadBytes, length: byteCount)
    else { throw .truncated }
    unreadBytes -= byteCount
    try skipPadding(after: byteCount)
    return bytes
  }

  /// Decodes variable-length opaque data as a slice (RFC 4506 §4.10).
  /// - Parameter limit: the maximum length, in bytes.
  /// - Throws: `tooLong` if the length exceeds `limit`, `truncated` or `nonZeroPadding`.
  @inlinable public mutating func opaque(limit: Int) throws(XDRError) -> ByteBuffer {
    try fixedOpaque(try count(limit: limit))
  }

  /// Decodes a string as bytes, because NFS does not fix the encoding of names (RFC 4506 §4.11).
  /// - Throws: `tooLong` if the length exceeds `limit`, `truncated` or `nonZeroPadding`.
  @inlinable public mutating func bytes(limit: Int) throws(XDRError) -> [UInt8] {
    try take(count(limit: limit)) { Array($0) }
  }

  /// Like `bytes(limit:)`, into an array whose capacity is used again.
  /// - Throws: `tooLong` if the length exceeds `limit`, `truncated` or `nonZeroPadding`.
  @inlinable public mutating func bytes(limit: Int, into array: inout [UInt8]) throws(XDRError) {
    array.removeAll(keepingCapacity: true)
    try take(count(limit: limit)) { array.append(contentsOf: $0) }
  }

  /// Consumes variable-length opaque data, and returns its length.
  /// - Throws: `tooLong` if the length exceeds `limit`, `truncated` or `nonZeroPadding`.
  @discardableResult @inlinable public mutating func skipOpaque(limit: Int) throws(XDRError) -> Int
  {
    try take(count(limit: limit)) { $0.count }
  }

  /// Decodes the element count of a variable-length array, or the length of an opaque (RFC 4506
  /// §4.13).
  ///
  /// The count never exceeds `limit`, or the number of elements of at least `elementBytes` each
  /// that the remaining input could hold. An allocation based on it is therefore bounded by the
  /// input size.
  /// - Throws: `tooLong` if the count exceeds `limit`, or `truncated` if the input is too short.
  @inlinable @inline(__always) public mutating func count(
    limit: Int, elementBytes: Int = 1
  ) throws(XDRError) -> Int {
    let claimed = try uint32()
    guard let count = Int(exactly: claimed), count <= limit else {
      throw .tooLong(claimed: claimed, limit: limit)
    }
    guard count * elementBytes <= unreadBytes else { throw .truncated }
    return count
  }

  /// Decodes a variable-length array (RFC 4506 §4.13) of at most `limit` elements, each of which
  /// occupies at least `elementBytes` on the wire.
  /// - Throws: `tooLong` if the count exceeds `limit`, `truncated`, or the error of `element`.
  @inlinable public mutating func array<Element>(
    limit: Int, elementBytes: Int = 4,
    _ element: (inout XDRDecoder) throws(XDRError) -> Element
  ) throws(XDRError) -> [Element] {
    let count = try count(limit: limit, elementBytes: elementBytes)
    var elements: [Element] = []
    elements.reserveCapacity(count)
    for _ in 0..<count { elements.append(try element(&self)) }
    return elements
  }

  /// Decodes optional data (RFC 4506 §4.19).
  /// - Throws: `truncated`, `badBoolean`, or the error of `element`.
  @inlinable public mutating func optional<Element>(
    _ element: (inout XDRDecoder) throws(XDRError) -> Element
  ) throws(XDRError) -> Element? {
    try bool() ? try element(&self) : nil
  }

  @inlinable @inline(__always) mutating func skipPadding(after byteCount: Int) throws(XDRError) {
    let padding = (4 - byteCount & 3) & 3
    guard padding > 0 else { return }
    guard unreadBytes >= padding else { throw .truncated }
    for _ in 0..<padding {
      guard try integer() == UInt8(0) else { throw .nonZeroPadding }
    }
  }
}

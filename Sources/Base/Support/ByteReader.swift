/// The errors that a ``ByteReader`` throws, expressed in the error type of a wire format.
public protocol ByteReaderError: Error {
  /// The input ended inside a value.
  static var truncated: Self { get }
  /// A varint has more than 64 bits or is not in its shortest form.
  static var invalidVarint: Self { get }
  /// `count` bytes were left after the last value.
  static func trailingBytes(count: Int) -> Self
}

/// Decodes big-endian integers and LEB128 varints from untrusted bytes.
///
/// Every length is checked against the remaining input before anything is allocated.
public struct ByteReader<Failure: ByteReaderError>: Sendable {
  @usableFromInline let bytes: [UInt8]
  @usableFromInline let end: Int
  @usableFromInline var offset: Int

  /// Creates a reader of all of `bytes`.
  @inlinable public init(_ bytes: [UInt8]) { self.init(bytes, bytes.indices) }

  @inlinable init(_ bytes: [UInt8], _ range: Range<Int>) {
    self.bytes = bytes
    offset = range.lowerBound
    end = range.upperBound
  }

  /// The offset of the next byte in the original input.
  @inlinable public var position: Int { offset }
  /// The number of bytes that have not been read.
  @inlinable public var remaining: Int { end - offset }
  /// Whether all bytes have been read.
  @inlinable public var isAtEnd: Bool { offset == end }
  /// The bytes that have not been read.
  @inlinable public var rest: ArraySlice<UInt8> { bytes[offset..<end] }

  /// Checks that all bytes have been read.
  /// - Throws: `trailingBytes` if any are left.
  @inlinable public func finish() throws(Failure) {
    guard isAtEnd else { throw .trailingBytes(count: remaining) }
  }

  /// Reads one byte.
  /// - Throws: `truncated` at the end of the input.
  @inlinable public mutating func uint8() throws(Failure) -> UInt8 {
    let index = try skip(1).lowerBound
    return bytes[index]
  }

  /// Reads a big-endian 16-bit integer.
  /// - Throws: `truncated` if fewer than 2 bytes are left.
  @inlinable public mutating func uint16() throws(Failure) -> UInt16 { try integer() }
  /// Reads a big-endian 32-bit integer.
  /// - Throws: `truncated` if fewer than 4 bytes are left.
  @inlinable public mutating func uint32() throws(Failure) -> UInt32 { try integer() }
  /// Reads a big-endian 64-bit integer.
  /// - Throws: `truncated` if fewer than 8 bytes are left.
  @inlinable public mutating func uint64() throws(Failure) -> UInt64 { try integer() }

  /// Reads an unsigned LEB128 integer. Only the shortest form is accepted.
  /// - Throws: `truncated`, or `invalidVarint` for a longer form or a value above 64 bits.
  @inlinable public mutating func varint() throws(Failure) -> UInt64 {
    var value: UInt64 = 0
    var shift: UInt64 = 0
    while true {
      let byte = try uint8()
      guard shift < 63 || byte <= 1 else { throw .invalidVarint }
      value |= UInt64(byte & 0x7f) << shift
      if byte & 0x80 == 0 {
        guard byte != 0 || shift == 0 else { throw .invalidVarint }
        return value
      }
      shift += 7
    }
  }

  /// Reads a copy of the next `count` bytes.
  /// - Throws: `truncated` if fewer than `count` bytes are left.
  @inlinable public mutating func bytes(_ count: Int) throws(Failure) -> [UInt8] {
    let range = try skip(count)
    return Array(bytes[range])
  }

  /// Skips the next `count` bytes and returns a reader of them.
  /// - Throws: `truncated` if fewer than `count` bytes are left.
  @inlinable public mutating func part(_ count: Int) throws(Failure) -> ByteReader {
    let range = try skip(count)
    return ByteReader(bytes, range)
  }

  @inlinable mutating func skip(_ count: Int) throws(Failure) -> Range<Int> {
    guard count <= remaining else { throw .truncated }
    defer { offset += count }
    return offset..<offset + count
  }

  @inlinable mutating func integer<Value: FixedWidthInteger>() throws(Failure) -> Value {
    let start = try skip(Value.bitWidth / 8).lowerBound
    return bytes.withUnsafeBytes {
      Value(bigEndian: $0.loadUnaligned(fromByteOffset: start, as: Value.self))
    }
  }
}

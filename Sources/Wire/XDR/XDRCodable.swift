import NIOCore

/// A type that can be encoded to and decoded from XDR.
public protocol XDRCodable {
  /// Decodes a value and advances the decoder past it.
  /// - Throws: ``XDRError`` if the input is truncated, exceeds a limit or is not a valid value.
  init(from decoder: inout XDRDecoder) throws(XDRError)
  func encode(to encoder: inout XDREncoder)
}

extension XDRCodable {
  /// Decodes a value that must occupy the whole buffer.
  /// - Throws: the errors of ``init(from:)``, or `trailingBytes` if input is left over.
  @inlinable public init(xdr buffer: ByteBuffer) throws(XDRError) {
    var decoder = XDRDecoder(buffer)
    try self.init(from: &decoder)
    try decoder.finish()
  }

  /// The XDR encoding of the value.
  @inlinable public var xdr: ByteBuffer {
    var encoder = XDREncoder()
    encode(to: &encoder)
    return encoder.finishContiguous()
  }
}

/// An enumeration whose decoder rejects undefined values (RFC 4506 §4.3).
public protocol XDREnumeration: XDRCodable, RawRepresentable where RawValue == UInt32 {
  /// The type's name in its specification, for ``XDRError``.
  static var xdrName: StaticString { get }
}

extension XDREnumeration {
  @inlinable public init(from decoder: inout XDRDecoder) throws(XDRError) {
    let value = try decoder.uint32()
    guard let known = Self(rawValue: value) else {
      throw .badEnumeration(type: Self.xdrName, value: value)
    }
    self = known
  }

  @inlinable public func encode(to encoder: inout XDREncoder) { encoder.uint32(rawValue) }
}

import NIOCore
import XDR

/// A request or response by which the caller pulls the blocks that the callee has announced.
/// The `Availability` module defines both bodies.
///
///     struct SYNC1args { opaque request<65536>; };
///     struct SYNC1res  { opaque response<65536>; };
public struct SYNC1: XDRCodable, Hashable, Sendable {
  /// The maximum length of a message, in bytes.
  public static let limitBytes = 65_536

  public var message: ByteBuffer

  public init(message: ByteBuffer) {
    self.message = message
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    message = try decoder.opaque(limit: Self.limitBytes)
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.opaque(message)
  }
}

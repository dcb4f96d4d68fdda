import NIOCore
import XDR

/// Replaces values in an encoded message without copying the rest, which can hold file data.
struct Splice: Sendable {
  private var done: [ByteBuffer] = []
  private var rest: ByteBuffer

  init(_ message: ByteBuffer) { rest = message }

  /// The bytes to send.
  var pieces: [ByteBuffer] { done.isEmpty ? [rest] : done + [rest] }

  /// Decodes a value of the message, and encodes it again if `body` has changed it. Values must be
  /// edited in their order.
  /// - Returns: the new value; nil if it is malformed.
  @discardableResult @inline(__always)
  mutating func edit<Value: XDRCodable & Equatable, Failure>(
    _: Value.Type, at decoder: inout XDRDecoder, _ body: (inout Value) throws(Failure) -> Void
  ) throws(Failure) -> Value? {
    let skipped = rest.readableBytes - decoder.remainingBytes
    assert(skipped >= 0)
    guard let old = try? Value(from: &decoder) else { return nil }
    var new = old
    try body(&new)
    guard new != old, let start = rest.readSlice(length: skipped) else { return new }
    var encoder = XDREncoder()
    new.encode(to: &encoder)
    done += [start] + encoder.finish()
    rest = decoder.remainder
    return new
  }
}

import NIOCore

/// The form in which directory objects travel through the block exchange, which verifies their
/// blocks like those of a file.
///
///     length of the body (4) || body
public enum FramedObject {
  /// The number of bytes before the body.
  public static let headerBytes = 4

  /// Returns the size of a whole object in bytes, given its first block.
  public static func size(startingWith block: ByteBuffer) -> Int? {
    block.getInteger(at: block.readerIndex, as: UInt32.self).map { Int($0) + headerBytes }
  }

  /// Returns the object for a body of less than 4 GiB.
  public static func framing(_ body: ByteBuffer) -> ByteBuffer {
    var object = ByteBufferAllocator().buffer(capacity: headerBytes + body.readableBytes)
    object.writeInteger(UInt32(clamping: body.readableBytes))
    object.writeImmutableBuffer(body)
    return object
  }

  /// Returns the body of an object; nil if it does not have the stated length.
  public static func body(of object: ByteBuffer) -> ByteBuffer? {
    guard size(startingWith: object) == object.readableBytes else { return nil }
    return object.getSlice(
      at: object.readerIndex + headerBytes, length: object.readableBytes - headerBytes)
  }
}

import ClusterWire
import Crypto
import NIOCore

/// The form in which directory objects and bundles travel through the block exchange.
///
///     length of the body (4) || ECDSA signature (64) || body
///
/// The signature covers the object's name and the SHA-256 digest of the body.
public enum SignedObject {
  /// The number of bytes before the body.
  public static let headerBytes = 68

  /// Returns the size of a whole object in bytes, given its first block.
  public static func size(startingWith block: ByteBuffer) -> Int? {
    block.getInteger(at: block.readerIndex, as: UInt32.self).map { Int($0) + headerBytes }
  }

  private static func message(_ name: ObjectName, _ body: ByteBuffer) -> [UInt8] {
    var message = ByteBuffer(string: "p2pnfs object, 1")
    message.writeBytes(body.withUnsafeReadableBytes { SHA256.hash(data: $0) })
    message.writeInteger(name.low)
    message.writeImmutableBuffer(name.handle.bytes)
    return Array(message.readableBytesView)
  }

  /// Signs a body. Returns nil only if the random number generator fails.
  public static func sign(
    _ body: ByteBuffer, as name: ObjectName, by signer: BlockSigner
  ) -> ByteBuffer? {
    guard let signature = try? signer.key.signature(for: message(name, body)) else { return nil }
    var object = ByteBufferAllocator().buffer(capacity: headerBytes + body.readableBytes)
    object.writeInteger(UInt32(clamping: body.readableBytes))
    object.writeBytes(signature.rawRepresentation)
    object.writeImmutableBuffer(body)
    return object
  }

  /// Returns the body of an object; nil unless the MDS has signed it under this name.
  public static func body(
    of object: ByteBuffer, named name: ObjectName, verifier: BlockVerifier
  ) -> ByteBuffer? {
    var body = object
    guard let length = body.readInteger(as: UInt32.self),
      let signature = body.readBytes(length: 64),
      body.readableBytes == Int(length), verifier.isSigned(message(name, body), signature)
    else { return nil }
    return body
  }
}

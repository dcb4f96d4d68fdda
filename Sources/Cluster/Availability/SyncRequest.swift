import Support

/// A request for one page of the blocks that the receiver has announced.
/// ``Holdings/response(to:)`` produces the response.
public struct SyncRequest: Hashable, Sendable {
  /// The digest of the requester's view of the receiver. If it is current, no page is sent.
  public var digest: UInt64
  /// The position at which the page starts.
  public var start: BlockKey

  /// Creates a request for the first page.
  public init(digest: UInt64) {
    self.digest = digest
    start = BlockKey(version: .lowest, index: 0)
  }

  /// The wire form: the digest and the start.
  public var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.uint64(digest)
    writer.key(start)
    return writer.bytes
  }

  /// Decodes the wire form.
  /// - Throws: ``AvailabilityError`` unless the input is exactly one valid request.
  public init(decoding bytes: [UInt8]) throws(AvailabilityError) {
    var reader = AvailabilityReader(bytes)
    digest = try reader.uint64()
    start = try reader.key()
    try reader.finish()
  }
}

import Support

/// A member's response to a ``SyncRequest``.
public struct SyncResponse: Hashable, Sendable {
  /// The maximum size of a response. It holds about 2,400 fully cached files.
  public static let limitBytes = 64 << 10
  /// The maximum size of the kind, the summary, the entry count and the next position.
  static let headerBytes = 1 + 24 + 2 + ByteWriter.versionBytes + 5

  /// All announced blocks from the request's start up to `next`.
  public struct Page: Hashable, Sendable {
    /// The blocks, in ascending order of versions.
    public var entries: [VersionBlocks] = []
    /// The position at which the next page starts; nil on the last page.
    public var next: BlockKey?
  }

  /// The member's summary at the time of the response.
  public var summary: AvailabilitySummary
  /// The requested page, or nil if the requester's view is current.
  public var page: Page?

  /// The wire form: a kind (0 without a page, 1 for the last page, 2 for another page), the
  /// summary, the entries and the next position.
  public var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.uint8(page == nil ? 0 : page?.next == nil ? 1 : 2)
    writer.summary(summary)
    if let page { VersionBlocks.encode(page.entries, into: &writer) }
    if let next = page?.next { writer.key(next) }
    return writer.bytes
  }
}

extension SyncResponse {
  /// Decodes the wire form.
  /// - Throws: ``AvailabilityError`` if the input exceeds ``limitBytes`` or is not exactly one
  /// valid
  ///   response.
  public init(decoding bytes: [UInt8]) throws(AvailabilityError) {
    var reader = try AvailabilityReader(bytes, limitBytes: Self.limitBytes)
    let kind = try reader.uint8()
    guard kind <= 2 else { throw .unknownKind(kind) }
    self.init(summary: try reader.summary())
    if kind > 0 {
      let entries = try VersionBlocks.decode(&reader)
      page = Page(entries: entries, next: kind == 2 ? try reader.key() : nil)
    }
    try reader.finish()
  }
}

extension SyncResponse.Page {
  /// Returns whether the page advances from `start`, and lists its versions in ascending order
  /// within the range that it covers.
  func isOrdered(from start: BlockKey) -> Bool {
    let versions = entries.map(\.version)
    guard zip(versions, versions.dropFirst()).allSatisfy({ $0.precedes($1) }),
      versions.first?.precedes(start.version) != true
    else { return false }
    guard let next else { return true }
    if let last = versions.last, next.version.precedes(last) { return false }
    return next.version == start.version
      ? start.index < next.index : start.version.precedes(next.version)
  }
}

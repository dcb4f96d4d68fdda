import Support

/// A gossip payload with the changes to a member's cached blocks since its previous delta. Without
/// entries, it only repeats the summary.
struct AvailabilityDelta: Hashable, Sendable {
  /// The maximum size of a delta. It is more than a datagram holds.
  static let limitBytes = 2048
  /// The maximum size of the format byte, the summary and the two counts.
  static let headerBytes = 1 + 24 + 2
  private static let format: UInt8 = 0xC3

  /// The sender's summary after this delta.
  var summary: AvailabilitySummary
  /// The blocks that are no longer cached. They are applied first.
  var removed: [VersionBlocks] = []
  /// The blocks that are now cached.
  var added: [VersionBlocks] = []

  var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.uint8(Self.format)
    writer.summary(summary)
    VersionBlocks.encode(removed, into: &writer)
    VersionBlocks.encode(added, into: &writer)
    return writer.bytes
  }
}

extension AvailabilityDelta {
  init(decoding bytes: [UInt8]) throws(AvailabilityError) {
    var reader = try AvailabilityReader(bytes, limitBytes: Self.limitBytes)
    let format = try reader.uint8()
    guard format == Self.format else { throw .unknownKind(format) }
    summary = try reader.summary()
    removed = try VersionBlocks.decode(&reader)
    added = try VersionBlocks.decode(&reader)
    try reader.finish()
  }
}

/// In which order blocks were wanted here lately, across files: what tells which of two takers is
/// behind the other.
struct StreamOrder: Sendable {
  private static let regionLimit = 4096

  /// How many blocks were wanted before the first of each.
  private var regions: [Chunk: UInt64] = [:]

  /// A chunk is wanted, after so many blocks.
  mutating func note(_ chunk: Chunk, after blockCount: UInt64) {
    guard regions[chunk.region] == nil else { return }
    if regions.count >= Self.regionLimit { regions = [:] }
    regions[chunk.region] = blockCount
  }

  /// About how many blocks were wanted before one of a chunk; nil: it is long ago.
  func place(of index: UInt32, in chunk: Chunk) -> UInt64? {
    regions[chunk.region].map { $0 + UInt64(index % (Chunk.regionChunks * chunk.blockCount)) }
  }
}

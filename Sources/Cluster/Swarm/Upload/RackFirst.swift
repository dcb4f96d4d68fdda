import Support

/// Lets a member that uploads to both its own rack and another give its own rack priority until
/// that has caught up.
///
///     S ─┬▶ own rack, which began later        becomes        S ─▶ own rack ─▶ other rack
///        └▶ other rack
///
/// A requester from another rack is assigned to the last member of this rack that has requested the
/// chunk. If the rest of the rack started later, that member's link is shared. With equal shares
/// the gap never closes, and all members stay at half the throughput.
///
/// Isolated chunks for another rack are not held back, because the delays would accumulate over the
/// racks downstream.
struct RackFirst: Sendable {
  /// The number of uploads within the rack for each upload to another rack.
  private static let nearCount = 3
  /// The lead in blocks that this rack needs so that all its members request a chunk first.
  private static let leadBlocks = 16
  private static let regionBlocks = Chunk.regionChunks * Chunk.blockCount

  /// For each recent region, its position in the stream of requests, in blocks.
  private(set) var regions = BoundedCache<Chunk, Int>(capacity: 256)
  private var streamEnd = 0
  /// The position of the latest upload within the rack.
  private var nearPosition = 0
  private var sinceFarCount = 0
  /// The latest upload to another rack, and the number of them since a gap in their positions.
  private var farRun = (position: 0, count: 0)

  /// Records the start of an upload.
  mutating func begin(_ upload: UploadScheduler.Upload) {
    let position = position(of: upload.key)
    if regions.use(Chunk(of: upload.key).region) == nil {
      regions[Chunk(of: upload.key).region] = streamEnd
    }
    streamEnd = max(streamEnd, position + 1)
    if upload.isFar {
      farRun = (position, continuesFarRun(position) ? farRun.count + 1 : 1)
    } else {
      nearPosition = position
    }
    sinceFarCount = upload.isFar ? 0 : sinceFarCount + 1
  }

  /// Returns whether an upload to another rack should wait while uploads within the rack run.
  func holdsBack(_ key: BlockKey) -> Bool {
    let position = position(of: key)
    return sinceFarCount < Self.nearCount && nearPosition < position + Self.leadBlocks
      && farRun.count >= Chunk.blockCount && continuesFarRun(position)
  }

  mutating func expire(now: Instant) { regions.expire(unusedFor: Timing.memory, now: now) }

  private func continuesFarRun(_ position: Int) -> Bool {
    abs(position - farRun.position) <= Self.leadBlocks
  }

  private func position(of key: BlockKey) -> Int {
    (regions[Chunk(of: key).region] ?? streamEnd) + Int(key.index % Self.regionBlocks)
  }
}

import Support

/// The blocks that a peer keeps for the cluster, because it is their home.
///
/// They may take all of the cache except a little for new blocks and for those that this node reads
/// again and again. Other blocks are only copies, so they are evicted first.
///
/// A full home log keeps what it has. If a share c of a data set fits, that hits c of the reads,
/// whereas replacing the least recently used blocks hits about 15% of shuffled reads at c = 0.5,
/// and none of a loop (Mohan et al., "Analyzing and Mitigating Data Stalls in DNN Training", 2021).
/// A new block displaces a segment only if that has gone unused for an hour, or for twice the time
/// in which the new block has come back, as in LIRS (Jiang and Zhang, 2002).
extension BlockIndex {
  struct Home: Sendable {
    /// How long a segment is protected after its last use. A shorter time makes room for a new data
    /// set sooner, but gives up one that is read slowly.
    static let idleLimit = Duration.seconds(3600)

    /// The blocks for which there was no room.
    var declined: GhostTable
    /// The adopted blocks that have yet to be written, with their uncompressed sizes.
    var expected = BoundedCache<BlockKey, Int>(capacity: 4096)
    /// Whether a block was adopted for which a segment has to go.
    var isDisplacing = false
    /// The room that the last such segment has left. It is reserved for blocks that would displace
    /// one too, or a single lucky block would let in a whole segment of others.
    var vacatedBytes = 0
  }

  /// The space that copies keep if this node reads them again and again.
  var visitedReserveBytes: Int { limits.quotaBytes / 16 }

  var homeLimitBytes: Int {
    let overhead = 2 * limits.segmentBytes + BlockIndexLimits.fixedBytes
    return limits.quotaBytes / 20 * 19 - overhead - min(table.visitedBytes, visitedReserveBytes)
  }

  /// Starts to keep blocks for the cluster. Those that are not cached must arrive within a minute.
  /// - Parameters:
  ///   - blocks: the keys, with upper bounds on the stored sizes.
  ///   - isForced: whether to displace other blocks in any case.
  /// - Returns: false if there is no room.
  public mutating func adopt(_ blocks: [(key: BlockKey, bytes: Int)], isForced: Bool = false)
    -> Bool
  {
    home.expected.expire(unusedFor: .seconds(60), now: table.now)
    let new = blocks.filter { !isHome($0.key) }
    guard let first = new.first else { return true }
    let bytes = new.reduce(0) { $0 + $1.bytes }
    let promised = home.expected.reduce(table.homeBytes + home.vacatedBytes) { $0 + $1.value }
    if promised + bytes > homeLimitBytes {
      let timeout =
        home.declined.age(of: first.key, now: table.now).map { $0 * 2 } ?? Home.idleLimit
      guard isForced || stalestHome(unusedFor: min(timeout, Home.idleLimit)) != nil else {
        home.declined.add(first.key, now: table.now)
        return false
      }
      home.isDisplacing = true
      home.vacatedBytes = max(0, home.vacatedBytes - bytes)
    }
    for (key, bytes) in new {
      if let slot = table.directory.slot(of: key) {
        setHome(slot)
      } else {
        home.expected[key] = bytes
      }
    }
    return true
  }

  /// Whether a block, or the one of which it is a part, was adopted.
  public func isHome(_ key: BlockKey) -> Bool {
    guard let slot = table.directory.slot(of: key.whole) else {
      return home.expected[key.whole] != nil
    }
    return table.entries[Int(slot)][.home]
  }

  mutating func setHome(_ slot: UInt32) {
    for slot in table.group(of: slot) { table.update(slot) { $0[.home] = true } }
  }

  /// Records a read by any node. A segment counts as used once an eighth of it has been read, so a
  /// few popular blocks do not protect all others.
  mutating func recordUse(of slot: UInt32) {
    let entry = table.entries[Int(slot)]
    let row = Int(table.entries[Int(slot)].segment)
    guard !entry[.read], table.segments[row]?.queue == .home else { return }
    table.entries[Int(slot)][.read] = true
    table.segments[row]?.readBytes += entry.recordBytes
    guard let segment = table.segments[row], 8 * segment.readBytes >= segment.liveBytes else {
      return
    }
    table.segments[row]?.usedAt = table.now
    table.segments[row]?.readBytes = 0
    for slot in segment.slots where table.entries[Int(slot)].segment == entry.segment {
      table.entries[Int(slot)][.read] = false
    }
  }

  /// Returns the least recently used segment of the home log, if it is that old.
  func stalestHome(unusedFor time: Duration = .zero) -> UInt32? {
    var found: (row: Int, usedAt: Instant, order: UInt64)?
    for (row, segment) in table.segments.enumerated() {
      guard let segment, segment.queue == .home, table.now - segment.usedAt >= time,
        found.map({ (segment.usedAt, segment.order) < ($0.usedAt, $0.order) }) ?? true
      else { continue }
      found = (row, segment.usedAt, segment.order)
    }
    return found.map { UInt32($0.row) }
  }
}

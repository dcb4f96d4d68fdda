import BlockCache
import ClusterWire
import Support
import Swarm

/// A peer's disk cache with the daemons' own index, eviction and handoffs.
struct SimulatedCache {
  private(set) var index: BlockIndex
  private var handoffs = Handoffs()

  /// Creates a cache that uses at most `quotaBytes` of disk space.
  init(quotaBytes: Int) {
    index = BlockIndex(limits: BlockIndexLimits(quotaBytes: quotaBytes, freeSpaceFloorBytes: 0))
  }

  /// Creates a peer's cache. Returns nil if all files fit, so that nothing is ever evicted.
  init?(_ disk: DiskSpeed, for files: FileSet) {
    guard let bytes = disk.capacityBytes, bytes / 2 < files.storedBytes else { return nil }
    self.init(quotaBytes: bytes)
  }

  /// Records a cache hit, which makes the block less likely to be evicted.
  /// - Returns: whether the block is cached.
  @discardableResult
  mutating func read(_ key: BlockKey, isLocal: Bool = true, now: Instant = .zero) -> Bool {
    index.table.now = now
    return index.visit(key, isLocal: isLocal) != nil
  }

  /// Starts to keep blocks for the cluster. Returns false if there is no room.
  @discardableResult
  mutating func adopt(_ blocks: [(key: BlockKey, bytes: Int)], now: Instant) -> Bool {
    index.table.now = now
    return index.adopt(blocks)
  }

  /// Arranges for a block from the MDS to be kept by its home. Call it before `insert`.
  mutating func fetched(_ block: UInt32, of file: BlockFile, isHome: Bool, now: Instant) {
    if isHome { adopt(file.blocks([block]), now: now) } else { handoffs.add(block, of: file) }
  }

  /// Returns the chunks that are due for a handoff, now that another block has been inserted.
  mutating func takeHandoffs(afterStoring bytes: Int) -> [Handoffs.Handoff] {
    let quota = index.limits.quotaBytes
    return handoffs.stored(bytes: bytes, in: (quota, quota - index.table.chargedBytes))
  }

  /// Inserts a block.
  /// - Returns: the evicted blocks.
  mutating func insert(_ key: BlockKey, storedBytes: Int, now: Instant = .zero) -> [BlockKey] {
    index.table.now = now
    defer { _ = index.table.takeMarks() }
    let record = (key: key, recordBytes: storedBytes + RecordHeader.encodedBytes)
    while true {
      let step = index.step(for: record, diskFreeBytes: .max)
      switch step {
      case .append(let location):
        index.appended(key, at: location)
        return index.table.takeForgotten() ?? []
      case .create(let number, let queue):
        index.table.created(SegmentHeader(number: number, queue: queue, salt: 0))
      case .move(let move): index.moved(move)
      case .discard(let number): index.table.discarded(number)
      case .seal: continue
      case .present, .refuse, .idle: return index.table.takeForgotten() ?? []
      }
    }
  }
}

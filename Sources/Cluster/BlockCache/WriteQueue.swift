import DequeModule
import Support

/// A size-limited FIFO queue of blocks waiting for the disk cache's writer.
///
///     offer ──→ waiting ──take──→ in flight ──finish──→ stored, or failed
///       │          └── remove ──→ gone      └── remove ──→ cancelled (reported by finish)
///       └ queue full: dropped and counted
///
/// A queued block is already readable. It is charged its buffer's whole allocation.
public struct WriteQueue: Sendable {
  /// The overhead charged per block.
  public static let blockOverheadBytes = 256

  /// The maximum bytes queued or in flight.
  public let limitBytes: Int
  /// The bytes currently queued or in flight.
  public private(set) var bytes = 0
  /// The number of blocks dropped because the queue was full.
  public private(set) var droppedCount: UInt64 = 0

  private var inFlightBytes = 0
  private var order = Deque<BlockKey>()
  private var blocks: [BlockKey: StoredBlock] = [:]
  /// A queued block with each digest.
  private var keysByDigest: [[UInt8]: BlockKey] = [:]
  /// The blocks being written. The value is false if the block was removed in the meantime.
  private var inFlight: [BlockKey: Bool] = [:]

  /// Creates a queue that holds at most `limitBytes`.
  public init(limitBytes: Int) {
    self.limitBytes = limitBytes
  }

  /// The number of blocks queued or in flight.
  public var count: Int { blocks.count }

  /// The part of `bytes` that is not yet in flight.
  public var waitingBytes: Int { bytes - inFlightBytes }

  /// Returns the block if it is queued or in flight and has not been removed.
  public func block(for key: BlockKey) -> StoredBlock? {
    inFlight[key] == false ? nil : blocks[key]
  }

  /// Returns a queued block with this digest.
  public func block(withDigest digest: [UInt8]) -> StoredBlock? {
    keysByDigest[digest].flatMap(block(for:))
  }

  /// Returns whether a block of one of these versions is queued or being written.
  public func contains(anyOf versions: Set<FileVersion>) -> Bool {
    blocks.keys.contains { versions.contains($0.version) }
  }

  /// Queues `block`. Returns false if it is already queued or if the queue is full, which counts as
  /// a drop.
  /// - Parameter parts: the block's data, if it is a link without a digest. They are queued too.
  public mutating func offer(_ block: StoredBlock, parts: [StoredBlock] = [], for key: BlockKey)
    -> Bool
  {
    let all = [(key, block)] + parts.enumerated().map { (key.part($0), $1) }
    guard all.allSatisfy({ blocks[$0.0] == nil }) else { return false }
    let charge = all.reduce(0) { $0 + Self.charge($1.1) }
    guard charge <= limitBytes - bytes else {
      droppedCount += 1
      return false
    }
    bytes += charge
    for (key, block) in all {
      blocks[key] = block
      order.append(key)
      if !block.digest.isEmpty { keysByDigest[block.digest] = key }
    }
    return true
  }

  /// The queued blocks that are not yet in flight, oldest first.
  public var waiting: some Sequence<(key: BlockKey, block: StoredBlock)> {
    order.lazy.compactMap { key in blocks[key].map { (key, $0) } }
  }

  /// Moves those of the next `count` blocks forward that are of the same kind as the first, so that
  /// they can be written together. The order within each kind stays the same.
  public mutating func gather(among count: Int, by kind: (BlockKey) -> some Equatable) {
    let keys = order.prefix(count).map { (key: $0, kind: kind($0)) }
    guard let first = keys.first?.kind else { return }
    let sorted = keys.filter { $0.kind == first } + keys.filter { $0.kind != first }
    order.replaceSubrange(..<keys.count, with: sorted.map(\.key))
  }

  /// Returns the oldest queued block and marks it as in flight until ``finish()``. Several blocks
  /// can be in flight together.
  public mutating func take() -> (key: BlockKey, block: StoredBlock)? {
    guard let key = order.popFirst(), let block = blocks[key] else { return nil }
    inFlight[key] = true
    inFlightBytes += Self.charge(block)
    return (key, block)
  }

  /// Completes all blocks in flight, whether stored or failed. Returns the number that had not been
  /// cancelled.
  public mutating func finish() -> Int {
    defer { inFlight.removeAll(keepingCapacity: true) }
    for key in inFlight.keys { forget(key) }
    inFlightBytes = 0
    return inFlight.values.count { $0 }
  }

  /// Removes every block whose key matches `isRemoved`. Blocks in flight are cancelled.
  public mutating func remove(where isRemoved: (BlockKey) -> Bool) {
    for key in inFlight.keys.filter(isRemoved) { inFlight[key] = false }
    for key in order where isRemoved(key) { forget(key) }
    order.removeAll(where: isRemoved)
  }

  private mutating func forget(_ key: BlockKey) {
    guard let block = blocks.removeValue(forKey: key) else { return }
    bytes -= Self.charge(block)
    if keysByDigest[block.digest] == key { keysByDigest[block.digest] = nil }
  }

  private static func charge(_ block: StoredBlock) -> Int {
    block.bytes.storageCapacity + block.manifest.count + blockOverheadBytes
  }
}

import NIOCore
import Support

/// A size-limited cache of decompressed blocks in RAM. It serves small random READs without
/// decompressing the whole block each time.
///
/// Eviction uses SIEVE: blocks are queued in arrival order, and a hit sets a block's visited bit. A
/// hand moves from the oldest block towards the newest, clears set bits and evicts the first block
/// whose bit was clear. A hit moves nothing, and scanned blocks are evicted before reused ones.
///
///     insert → newest … … ← hand … … oldest
///              hit: visited = true      hand: visited ? clear and move on : evict
///
/// Once a block has been read in full, ``passOn(_:)`` can release it early. A sequential reader no
/// longer needs it, and its memory can be reused for the next block while still in the CPU cache. A
/// block that returns after such a release is being read repeatedly and is not released early
/// again.
///
/// A block is charged its buffer's whole allocation plus ``blockOverheadBytes``. Every operation
/// takes constant time (amortized for eviction).
public struct MemoryTier: Sendable {
  /// The overhead charged per block: its row and list links, its entries in the directory at the
  /// lowest load factor, and the buffer object.
  public static let blockOverheadBytes = 256
  /// A block is hot once it has been sent this many times. By then, copying it to memory that is
  /// cheaper to send from would have paid for itself.
  public static let hotSendCount = 4

  private struct Row {
    var buffer: ByteBuffer
    var chargedBytes: Int
    /// The next newer block.
    var newer: UInt32
    /// The next older block.
    var older: UInt32
    var visited: Bool
    /// The bytes left to read before the block counts as fully read. Nil if it returned after an
    /// early release and must not be released again.
    var unreadBytes: Int?
    /// The bytes left to send before the block counts as hot.
    var unsentBytes: Int
  }

  /// The capacity in bytes.
  public let limitBytes: Int
  /// The bytes currently in use, never more than ``limitBytes``.
  public private(set) var bytes = 0
  /// The number of calls to ``get(_:)`` that found the block.
  public private(set) var hits: UInt64 = 0
  /// The number of calls to ``get(_:)`` that did not find the block.
  public private(set) var misses: UInt64 = 0
  /// The number of blocks evicted to free space.
  public private(set) var evicted: UInt64 = 0

  /// Blocks that were released early by `passOn`.
  private var readOnce: GhostTable
  private var directory = BlockDirectory()
  private var rows = ContiguousArray<Row>()
  private var newest = BlockDirectory.none
  private var oldest = BlockDirectory.none
  private var hand = BlockDirectory.none

  /// Creates a tier with a capacity of `limitBytes`. Zero or less disables it.
  public init(limitBytes: Int) {
    self.limitBytes = max(0, limitBytes)
    readOnce = GhostTable(expectedCount: limitBytes / (64 << 10))
  }

  /// Whether further blocks are about to evict others.
  public var isNearlyFull: Bool { bytes > limitBytes - limitBytes / 8 }

  /// The number of cached blocks.
  public var count: Int { directory.count }

  /// Returns whether the block is cached, without counting a hit or a miss.
  public func contains(_ key: BlockKey) -> Bool { directory.slot(of: key) != nil }

  /// Returns the block's uncompressed bytes, or nil. The result shares the cached memory and
  /// remains valid after eviction.
  public mutating func get(_ key: BlockKey) -> ByteBuffer? {
    guard let slot = directory.slot(of: key) else {
      misses += 1
      return nil
    }
    hits += 1
    rows[Int(slot)].visited = true
    return rows[Int(slot)].buffer
  }

  /// Caches the readable bytes of `plain`. Does nothing if the block is already cached (blocks are
  /// immutable) or exceeds the capacity. A slice is copied so that it does not keep a larger
  /// allocation alive.
  public mutating func insert(_ plain: ByteBuffer, for key: BlockKey) {
    guard directory.slot(of: key) == nil else { return }
    guard plain.readableBytes < limitBytes else { return }
    let buffer = plain.compact
    let (charged, overflow) = buffer.storageCapacity
      .addingReportingOverflow(Self.blockOverheadBytes)
    guard !overflow, charged <= limitBytes else { return }
    if let old = directory.versionToEvict(of: key.version) { removeAll(version: old) }
    while bytes > limitBytes - charged { evictOne() }
    guard let slot = directory.add(key) else { return }
    let row = Row(
      buffer: buffer, chargedBytes: charged, newer: BlockDirectory.none, older: newest,
      visited: false, unreadBytes: readOnce.take(key) ? nil : plain.readableBytes,
      unsentBytes: Self.hotSendCount * plain.readableBytes)
    if Int(slot) == rows.count { rows.append(row) } else { rows[Int(slot)] = row }
    if newest != BlockDirectory.none { rows[Int(newest)].newer = slot }
    newest = slot
    if oldest == BlockDirectory.none { oldest = slot }
    bytes += charged
  }

  /// Evicts blocks until `byteCount` bytes are freed or none is left.
  public mutating func shed(_ byteCount: Int) {
    let target = max(0, bytes - byteCount)
    while bytes > target { evictOne() }
  }

  /// Records that `byteCount` bytes of the block were read.
  /// - Returns: whether the block is now fully read and may be released early.
  public mutating func recordRead(_ byteCount: Int, of key: BlockKey) -> Bool {
    guard let slot = directory.slot(of: key), let unread = rows[Int(slot)].unreadBytes else {
      return false
    }
    rows[Int(slot)].unreadBytes = max(0, unread - byteCount)
    return byteCount >= unread
  }

  /// Records that `byteCount` bytes of the block were sent.
  /// - Returns: the block's bytes if it just became hot, which happens once while it is cached.
  public mutating func recordSent(_ byteCount: Int, of key: BlockKey) -> ByteBuffer? {
    guard let slot = directory.slot(of: key), rows[Int(slot)].unsentBytes > 0 else { return nil }
    rows[Int(slot)].unsentBytes -= byteCount
    return rows[Int(slot)].unsentBytes > 0 ? nil : rows[Int(slot)].buffer
  }

  /// Replaces a block's buffer with a copy, provided that `plain` is still the cached buffer and
  /// the copy uses no more memory.
  public mutating func replace(_ plain: ByteBuffer, by copy: ByteBuffer, for key: BlockKey) {
    let address = { (buffer: ByteBuffer) in buffer.withUnsafeReadableBytes { $0.baseAddress } }
    guard let slot = directory.slot(of: key), address(rows[Int(slot)].buffer) == address(plain),
      copy.storageCapacity <= plain.storageCapacity
    else { return }
    rows[Int(slot)].buffer = copy
  }

  /// Releases a fully read block early. If it is inserted again soon, it is not released early
  /// again.
  public mutating func passOn(_ key: BlockKey) {
    guard let slot = directory.slot(of: key) else { return }
    remove(slot)
    readOnce.add(key)
  }

  /// The keys of all blocks, in no particular order.
  public var keys: [BlockKey] {
    (0..<UInt32(directory.slotLimit)).compactMap(directory.key(of:))
  }

  /// Removes one block.
  public mutating func remove(_ key: BlockKey) {
    if let slot = directory.slot(of: key) { remove(slot) }
  }

  /// Removes every block of `version`.
  public mutating func removeAll(version: FileVersion) {
    for slot in directory.slots(of: version) { remove(slot) }
  }

  /// Removes every block of every version of `file`.
  public mutating func removeAll(file: FileID) {
    for version in directory.versions(of: file) { removeAll(version: version) }
  }

  private mutating func evictOne() {
    var candidate = hand == BlockDirectory.none ? oldest : hand
    while candidate != BlockDirectory.none, rows[Int(candidate)].visited {
      rows[Int(candidate)].visited = false
      let next = rows[Int(candidate)].newer
      candidate = next == BlockDirectory.none ? oldest : next
    }
    guard candidate != BlockDirectory.none else { return }
    hand = candidate
    remove(candidate)
    evicted += 1
  }

  private mutating func remove(_ slot: UInt32) {
    let row = rows[Int(slot)]
    if hand == slot { hand = row.newer }
    if row.newer != BlockDirectory.none {
      rows[Int(row.newer)].older = row.older
    } else {
      newest = row.older
    }
    if row.older != BlockDirectory.none {
      rows[Int(row.older)].newer = row.newer
    } else {
      oldest = row.newer
    }
    bytes -= row.chargedBytes
    rows[Int(slot)].buffer = ByteBuffer()
    directory.remove(slot)
  }
}

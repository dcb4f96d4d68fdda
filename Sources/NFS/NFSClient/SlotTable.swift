/// The slots of a session's fore channel and their sequence IDs (RFC 8881 §2.10.6.1).
///
///     free ─take─▶ busy ─release─▶ free
///                   │ ▲
///             doubt ▼ │ takeInDoubt
///                 in doubt
///
/// A slot is in doubt when its request may or may not have reached the server.
struct SlotTable: Sendable {
  /// A slot and the sequence ID to use it with.
  struct Use: Hashable, Sendable {
    var slotid: UInt32
    var sequenceid: UInt32
  }

  /// The last sequence ID that the server is known to have processed in each slot.
  private var sequenceids: [UInt32]
  /// One bit for each slot that is not free.
  private var used: UInt64 = 0
  /// One bit for each slot that is in doubt.
  private var inDoubt: UInt64 = 0
  /// The number of slots that new requests may use.
  private(set) var limit: Int

  /// - Parameter count: the number of slots that the server granted. At most 64 are used.
  init(count: Int) {
    sequenceids = Array(repeating: 0, count: min(max(1, count), UInt64.bitWidth))
    limit = sequenceids.count
  }

  var count: Int { sequenceids.count }

  mutating func setTarget(highest: UInt32) { limit = min(count, Int(highest) + 1) }

  /// The highest slot that is not free.
  var highestInUse: UInt32 { UInt32(max(0, UInt64.bitWidth - 1 - used.leadingZeroBitCount)) }

  /// Allocates the lowest free slot, or returns nil if none is free.
  mutating func take() -> Use? {
    let index = (~used).trailingZeroBitCount
    guard index < limit else { return nil }
    used |= 1 << index
    return use(of: index)
  }

  /// Frees a slot.
  /// - Parameter wasUsed: whether the server has processed SEQUENCE.
  mutating func release(_ use: Use, wasUsed: Bool) {
    guard isCurrent(use) else { return }
    if wasUsed { sequenceids[Int(use.slotid)] = use.sequenceid }
    used &= ~(1 << use.slotid)
    inDoubt &= ~(1 << use.slotid)
  }

  /// Marks a slot as in doubt because its reply will never arrive.
  mutating func doubt(_ use: Use) {
    if isCurrent(use) { inDoubt |= 1 << use.slotid }
  }

  /// Marks the slots in doubt as busy and returns them with the sequence IDs to probe them with.
  mutating func takeInDoubt() -> [Use] {
    defer { inDoubt = 0 }
    return sequenceids.indices.filter { inDoubt & (1 << $0) != 0 }.map(use(of:))
  }

  private func use(of index: Int) -> Use {
    Use(slotid: UInt32(index), sequenceid: sequenceids[index] &+ 1)
  }

  private func isCurrent(_ use: Use) -> Bool {
    use.slotid < count && use == self.use(of: Int(use.slotid))
  }
}

/// A set of members, with one bit for each slot of a ``AvailabilityView``.
struct MemberSet: Sendable {
  /// The bits, without trailing zero words.
  private var words: [UInt64] = []

  var isEmpty: Bool { words.isEmpty }
  var heapBytes: Int { words.heapBytes }

  /// The slots in ascending order.
  var slots: [Int] {
    var slots: [Int] = []
    for (number, var word) in words.enumerated() {
      while word != 0 {
        slots.append(number * 64 + word.trailingZeroBitCount)
        word &= word - 1
      }
    }
    return slots
  }

  func contains(_ slot: Int) -> Bool {
    slot / 64 < words.count && words[slot / 64] & 1 << (slot % 64) != 0
  }

  mutating func insert(_ slot: Int) {
    while words.count <= slot / 64 { words.append(0) }
    words[slot / 64] |= 1 << (slot % 64)
    words.trim()
  }

  /// Removes a slot that is in the set.
  mutating func remove(_ slot: Int) {
    words[slot / 64] &= ~(1 << (slot % 64))
    while words.last == 0 { words.removeLast() }
    words.trim()
  }
}

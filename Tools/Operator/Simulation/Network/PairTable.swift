/// An insert-only hash table with open addressing that maps (source, destination, channel) to a
/// connection.
struct PairTable {
  /// The number of channels between two nodes.
  static let channelCount = 4

  private var keys: ContiguousArray<UInt64> = ContiguousArray(repeating: .max, count: 64)
  private var values: ContiguousArray<Int32> = ContiguousArray(repeating: 0, count: 64)
  private var count = 0

  /// The value of a key, or nil.
  func find(_ source: Int32, _ destination: Int32, _ channel: UInt8) -> Int32? {
    let key = Self.key(source, destination, channel)
    let slot = probe(of: key)
    return keys[slot] == key ? values[slot] : nil
  }

  /// Inserts a key, which must not be present yet.
  mutating func insert(
    _ source: Int32, _ destination: Int32, _ channel: UInt8, _ value: Int32
  ) {
    if 2 * count >= keys.count { grow() }
    put(Self.key(source, destination, channel), value)
    count += 1
  }

  private mutating func put(_ key: UInt64, _ value: Int32) {
    let slot = probe(of: key)
    keys[slot] = key
    values[slot] = value
  }

  /// Returns the key's slot, or the empty slot where it would be inserted.
  private func probe(of key: UInt64) -> Int {
    let mask = keys.count - 1
    var slot = Int(truncatingIfNeeded: (key &* 0x9E37_79B9_7F4A_7C15) >> 20) & mask
    while keys[slot] != key, keys[slot] != .max { slot = (slot + 1) & mask }
    return slot
  }

  private mutating func grow() {
    let old = (keys, values)
    keys = ContiguousArray(repeating: .max, count: 2 * old.0.count)
    values = ContiguousArray(repeating: 0, count: 2 * old.0.count)
    for (key, value) in zip(old.0, old.1) where key != .max { put(key, value) }
  }

  private static func key(_ source: Int32, _ destination: Int32, _ channel: UInt8) -> UInt64 {
    UInt64(UInt32(bitPattern: source)) << 32 | UInt64(UInt32(bitPattern: destination)) << 2
      | UInt64(channel)
  }
}

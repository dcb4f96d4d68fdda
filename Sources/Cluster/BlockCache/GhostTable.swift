import Support

/// Remembers when blocks were evicted, turned away or read, by 32-bit fingerprints of their keys.
///
/// The table is direct-mapped and has a fixed size, so entries age by being overwritten. A false
/// positive only makes the cache keep one block longer than it should.
public struct GhostTable: Sendable {
  private static let tick = Duration.milliseconds(10)
  private var slots: ContiguousArray<(fingerprint: UInt32, ticks: UInt32)>

  /// Creates a table for about `expectedCount` blocks, with 1,024 to 1,048,576 slots of 8 bytes.
  public init(expectedCount: Int) {
    slots = ContiguousArray(repeating: (0, 0), count: min(max(expectedCount, 1024), 1 << 20))
  }

  /// Remembers a key, in place of another one if necessary.
  public mutating func add(_ key: BlockKey, now: Instant = .zero) {
    let (index, fingerprint) = locate(key)
    slots[index] = (fingerprint, Self.ticks(now))
  }

  /// Returns an upper bound on the time since `key` was added; nil if the table lacks it.
  func age(of key: BlockKey, now: Instant) -> Duration? {
    let (index, fingerprint) = locate(key)
    guard slots[index].fingerprint == fingerprint else { return nil }
    return Self.tick * (Int(Self.ticks(now) &- slots[index].ticks) + 1)
  }

  /// Returns whether the table has a key.
  public func contains(_ key: BlockKey) -> Bool { age(of: key, now: .zero) != nil }

  /// Removes `key` and returns whether it was present.
  mutating func take(_ key: BlockKey) -> Bool {
    let (index, fingerprint) = locate(key)
    guard slots[index].fingerprint == fingerprint else { return false }
    slots[index] = (0, 0)
    return true
  }

  private static func ticks(_ time: Instant) -> UInt32 {
    UInt32(truncatingIfNeeded: Int(time.sinceOrigin / tick))
  }

  private func locate(_ key: BlockKey) -> (index: Int, fingerprint: UInt32) {
    let file = mix64(mix64(key.version.file.high) ^ key.version.file.low)
    let hash = mix64(mix64(file ^ key.version.change) ^ UInt64(key.index))
    return (Int(hash & 0xFFFF_FFFF) % slots.count, UInt32(hash >> 32) | 1)
  }
}

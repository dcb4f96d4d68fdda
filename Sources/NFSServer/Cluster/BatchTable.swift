public import BlockCache
import NFSv4

/// Something for each batch of blocks that was met lately: at least the last half of `limit`.
public struct BatchTable<Value: Sendable>: Sendable {
  /// Batches that are remembered: 8 GiB in blocks of 256 KiB.
  public static var limit: Int { 4096 }

  private var newer: [BlockKey: Value] = [:]
  private var older: [BlockKey: Value] = [:]

  public init() {}

  /// The blocks that may be in a batch with this one, itself too, however long the file is.
  public static func indices(around key: BlockKey) -> ClosedRange<UInt32> {
    let first = key.index - key.index % UInt32(Batch1.blockLimit)
    return first...first + UInt32(Batch1.blockLimit - 1)
  }

  /// What there is for the batch that a block belongs to.
  public subscript(key: BlockKey) -> Value? {
    let name = Self.name(of: key)
    return newer[name] ?? older[name]
  }

  /// Remembers something for the batch that a block belongs to, in place of what there was.
  public mutating func set(_ value: Value, for key: BlockKey) {
    if newer.count >= Self.limit / 2 { (older, newer) = (newer, [:]) }
    newer[Self.name(of: key)] = value
  }

  private static func name(of key: BlockKey) -> BlockKey {
    BlockKey(version: key.version, index: indices(around: key).lowerBound)
  }
}

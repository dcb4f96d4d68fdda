/// Consecutive blocks of one file version, from `first` to `last` inclusive.
public struct BlockRun: Hashable, Sendable {
  /// The lowest block index.
  public var first: UInt32
  /// The highest block index, at least `first`.
  public var last: UInt32

  /// Creates the run from `first` through `last`. `last` must not be less than `first`.
  public init(first: UInt32, last: UInt32) {
    precondition(first <= last, "invalid block range \(first) to \(last)")
    self.first = first
    self.last = last
  }

  /// The run of all possible block indices.
  public static let everything = BlockRun(first: 0, last: .max)

  /// The number of blocks, from 1 to 2^32.
  public var count: Int { Int(last) - Int(first) + 1 }
}

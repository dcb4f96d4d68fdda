/// A set of blocks of one file version, stored as runs of consecutive blocks.
///
/// A run takes 8 bytes, so a fully cached file is equally small at any length. In the worst case,
/// every second block is a run of its own.
public struct BlockBitmap: Hashable, Sendable {
  /// The blocks as ascending runs, with a gap between any two.
  public private(set) var runs: [BlockRun]

  /// Creates an empty set.
  public init() { runs = [] }

  /// Creates a set of consecutive blocks.
  public init(_ run: BlockRun) { runs = [run] }

  /// Creates a set from ascending runs that have a gap between any two.
  init(runs: [BlockRun]) { self.runs = runs }

  /// Whether there are no blocks.
  public var isEmpty: Bool { runs.isEmpty }

  /// The number of blocks. Takes time proportional to the number of runs.
  public var count: Int { runs.reduce(0) { $0 + $1.count } }

  /// Returns whether the set contains a block, in time logarithmic in the number of runs.
  public func contains(_ index: UInt32) -> Bool {
    let position = firstPosition { $0.last >= index }
    return position < runs.count && runs[position].first <= index
  }

  /// Adds a block.
  public mutating func insert(_ index: UInt32) {
    formUnion(BlockBitmap(BlockRun(first: index, last: index)))
  }

  /// Removes a block.
  public mutating func remove(_ index: UInt32) {
    subtract(BlockBitmap(BlockRun(first: index, last: index)))
  }

  /// Adds the blocks of `other`.
  public mutating func formUnion(_ other: BlockBitmap) {
    let window = positions(near: other)
    runs.replaceSubrange(window, with: Self.merge(runs[window], other.runs[...]) { $0 || $1 })
  }

  /// Removes the blocks of `other`.
  public mutating func subtract(_ other: BlockBitmap) {
    let window = positions(near: other)
    runs.replaceSubrange(window, with: Self.merge(runs[window], other.runs[...]) { $0 && !$1 })
  }

  /// Returns the blocks that are not in `other`.
  public func subtracting(_ other: BlockBitmap) -> BlockBitmap {
    var rest = self
    rest.subtract(other)
    return rest
  }

  /// Returns the blocks that are within `run`.
  public func intersection(_ run: BlockRun) -> BlockBitmap {
    let window = positions(near: BlockBitmap(run))
    return BlockBitmap(runs: Self.merge(runs[window], [run]) { $0 && $1 })
  }

  /// Releases spare capacity.
  mutating func trim() { runs.trim() }

  /// Returns the position of the first run that satisfies a condition that all later runs satisfy.
  private func firstPosition(where condition: (BlockRun) -> Bool) -> Int {
    var (low, high) = (0, runs.count)
    while low < high {
      let middle = (low + high) / 2
      if condition(runs[middle]) { high = middle } else { low = middle + 1 }
    }
    return low
  }

  /// Returns the positions of the runs that overlap or adjoin the range that `other` spans.
  private func positions(near other: BlockBitmap) -> Range<Int> {
    guard let first = other.runs.first?.first, let last = other.runs.last?.last else {
      return 0..<0
    }
    let start = firstPosition { Int($0.last) + 1 >= Int(first) }
    let end = firstPosition { Int($0.first) > Int(last) + 1 }
    return start..<end
  }

  /// Returns the runs of the blocks for which `includes` is true, given whether each list has them.
  private static func merge(
    _ one: ArraySlice<BlockRun>, _ other: ArraySlice<BlockRun>, includes: (Bool, Bool) -> Bool
  ) -> [BlockRun] {
    /// An even edge is the first block of a run, and an odd edge is the block after its last.
    func edge(_ number: Int, of runs: ArraySlice<BlockRun>) -> Int {
      guard number / 2 < runs.count else { return .max }
      let run = runs[runs.startIndex + number / 2]
      return number % 2 == 0 ? Int(run.first) : Int(run.last) + 1
    }
    var merged: [BlockRun] = []
    var (passed, otherPassed) = (0, 0)
    var start: Int?
    while true {
      let (next, otherNext) = (edge(passed, of: one), edge(otherPassed, of: other))
      let block = min(next, otherNext)
      guard block < .max else { return merged }
      if next == block { passed += 1 }
      if otherNext == block { otherPassed += 1 }
      if includes(passed % 2 == 1, otherPassed % 2 == 1) {
        start = start ?? block
      } else if let first = start.take() {
        merged.append(BlockRun(first: UInt32(first), last: UInt32(block - 1)))
      }
    }
  }
}

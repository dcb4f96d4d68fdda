/// The read-ahead state of one reader of one file.
///
///     start → sequential, the window grows up to its limit → (a seek) random, no window
///               ▲                                                │
///               └──────── two consecutive accesses ◀─────────────┘
///
/// The window grows quickly. When many peers read the same file, blocks pass through a chain of
/// peers, and only a window longer than the chain keeps every link busy.
///
/// The Linux client issues its own read-ahead READs concurrently, and they may arrive in any order.
/// An access inside the prefetched window therefore counts as sequential.
public struct ReadAhead: Sendable {
  /// The initial window size in blocks.
  static let firstWindow: UInt32 = 4
  /// The factor by which the window grows on each sequential access.
  static let growth: UInt32 = 4

  private let limit: UInt32
  /// The index after the last block that was read.
  private var expected: UInt32 = 0
  /// The index after the last block that was prefetched.
  private var prefetchEnd: UInt32 = 0
  private var window: UInt32 = 0

  /// - Parameter limit: the maximum window size in blocks, or 0 to disable read-ahead.
  public init(limit: UInt32) { self.limit = limit }

  /// Records an access.
  /// - Parameters:
  ///   - blocks: the blocks being read.
  ///   - blockCount: the number of blocks in the file.
  /// - Returns: the blocks to prefetch, which may be none.
  public mutating func access(_ blocks: ClosedRange<UInt32>, blockCount: UInt32) -> Range<UInt32> {
    guard limit > 0, blocks.upperBound < blockCount else { return 0..<0 }
    let next = blocks.upperBound + 1
    // After a read that ends inside a block, the next sequential read starts in that same block.
    let isNear = blocks.lowerBound <= max(expected, prefetchEnd) && next &+ limit >= expected
    guard isNear else {
      window = 0
      expected = next
      prefetchEnd = next
      return 0..<0
    }
    if next > expected || window == 0 {
      window = min(limit, max(Self.firstWindow, window * Self.growth))
      expected = max(expected, next)
    }
    let end = min(blockCount, expected.addingReportingOverflow(window).partialValue)
    let start = max(prefetchEnd, expected)
    guard start < end, end - start >= max(1, window / 8) || end == blockCount else { return 0..<0 }
    prefetchEnd = end
    return start..<end
  }
}

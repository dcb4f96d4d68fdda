import ClusterWire
import Support
import Testing

@testable import PeerCache

@Suite struct DuplicateHistoryTests {
  private var history: DuplicateHistory = DuplicateHistory(baseBytes: 256 << 10)
  private let small: BlockFile = Self.file(size: 1 << 20, blockBytes: 4096)

  private static func file(size: UInt64, blockBytes: Int) -> BlockFile {
    let version: FileVersion = FileVersion(file: FileID(high: 1, low: 1), change: 1)
    return BlockFile(version: version, size: size, blockBytes: blockBytes)
  }

  private mutating func receiveNew(_ blockCount: Int, of file: BlockFile) {
    for _ in 0..<blockCount { history.record(file, isNew: true) }
  }

  /// Makes 64 requests that each bring new blocks, and returns how many asked for manifests first.
  private mutating func describedCount(of file: BlockFile, blocksPerRequest: Int) -> Int {
    var count: Int = 0
    for _ in 0..<64 {
      if history.isWorthDescribing(file, isFar: false) { count += 1 }
      receiveNew(blocksPerRequest, of: file)
    }
    return count
  }

  /// With two pages a request, the count of pages stays odd. With sixteen, it stays a multiple of
  /// the interval.
  @Test(
    "one request for small files in sixteen is described, however many pages each brings",
    arguments: [(33, 1), (33, 2), (32, 16)])
  mutating func sampling(earlierPages: Int, pagesPerRequest: Int) {
    receiveNew(earlierPages, of: small)
    let count: Int = describedCount(of: small, blocksPerRequest: pagesPerRequest)
    #expect(count == 4)
  }

  @Test("after a duplicate, small files are described until 32 more pages were new")
  mutating func duplicate() {
    receiveNew(100, of: small)
    history.record(small, isNew: false)
    let count: Int = describedCount(of: small, blocksPerRequest: 1)
    #expect(count == 32 + 2, "two of the other 32 requests are samples")
  }

  @Test("a large file is no longer described after 32 new blocks")
  mutating func large() {
    let file: BlockFile = Self.file(size: 1 << 30, blockBytes: 256 << 10)
    let count: Int = describedCount(of: file, blocksPerRequest: 1)
    #expect(count == 32)
  }
}

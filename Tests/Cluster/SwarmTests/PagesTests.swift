import Availability
import Support
import Testing

@testable import Swarm

@Suite struct PagesTests {
  private static let block = 256 << 10
  private static func version(_ size: Int) -> FileVersion {
    FileVersion(file: FileID(high: 1, low: UInt64(size)), change: 1)
  }

  private var availability = AvailabilityView(local: MemberID(1))
  private var holdings = Holdings(generation: 1)

  /// Returns the first page of each of these blocks.
  private func pages(in blocks: some Sequence<Int>) -> [BlockKey] {
    blocks.map { BlockKey(version: Self.version(4096), index: UInt32($0 * Self.block / 4096)) }
  }

  private func size(at offset: Int) -> Int {
    Pages(fileBytes: 1 << 40, blockBytes: Self.block, version: Self.version).size(
      for: offset..<offset + 100, advised: 8192, holdings: holdings, availability: availability)
  }

  @Test(
    "most short READs cost one FETCH, and less than three times their bytes", arguments: [2, 5, 12])
  func oneFetch(pageCount: Int) {
    var fetchCount = 0
    var byteCount = 0
    for start in 0..<1024 {
      let bytes = start << 12..<(start + pageCount) << 12
      let size = Pages.size(for: bytes, blockBytes: Self.block, mayPad: true)
      let pages = bytes.lowerBound / size...(bytes.upperBound - 1) / size
      fetchCount += Set(pages.map { $0 / Int(Chunk.blockCount) }).count
      byteCount += pages.count * size
    }
    #expect(Double(fetchCount) / 1024 < 1.1)
    #expect(Double(byteCount) / Double(1024 * pageCount << 12) < 3)
  }

  @Test("where two other nodes have read many pages, a READ of a new one gets its block")
  mutating func crowded() throws {
    try availability.learn(MemberID(2), holds: pages(in: 0..<30))
    #expect(size(at: 9000) == 8192)
    try availability.learn(MemberID(3), holds: pages(in: [40]))
    #expect(size(at: 9000) == Self.block)
    #expect(size(at: 0) == 4096)
    #expect(size(at: 1 << 30) == 8192)
  }

  @Test("the search for holders of pages ends at its limit")
  mutating func bounded() throws {
    for member in 2..<102 {
      try availability.learn(MemberID(UInt64(member)), holds: pages(in: [member % 50]))
    }
    let run = BlockRun(first: 0, last: 1 << 20)
    #expect(availability.holders(of: Self.version(4096), run, among: 7).count == 7)
    #expect(size(at: 9000) == Self.block)
  }

  @Test("nodes that read the same pages, or few of a huge file, keep to pages")
  mutating func notCrowded() throws {
    for member in UInt64(2)...9 {
      let own = (1...100).map { 1000 * $0 + Int(member) }
      try availability.learn(MemberID(member), holds: pages(in: Array(0..<30) + own))
    }
    for key in pages(in: 0..<30) { _ = holdings.insert(key) }
    #expect(size(at: 9000) == 8192)
    #expect(size(at: 5000 * Self.block) == 8192)
  }
}

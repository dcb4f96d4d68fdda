import Support
import Testing

@testable import PeerCache

@Suite struct UndeliveredBytesTests {
  private func block(_ index: UInt32 = 0) -> BlockKey {
    BlockKey(version: FileVersion(file: FileID(high: 1, low: 1), change: 1), index: index)
  }

  @Test("only the first delivery of a byte counts for its source")
  func overlap() {
    var bytes = UndeliveredBytes()
    bytes.arrived(block(), byteCount: 1000, from: .peer)
    #expect(bytes.deliver(100..<200, of: block()) == SourceCounts(peer: 100))
    #expect(bytes.deliver(150..<300, of: block()) == SourceCounts(memory: 50, peer: 100))
    #expect(bytes.deliver(0..<1000, of: block()) == SourceCounts(memory: 200, peer: 800))
    #expect(bytes.count == 0)
    #expect(bytes.deliver(0..<1000, of: block()) == SourceCounts(memory: 1000))
  }

  @Test("a fetched byte that waited on disk for its first delivery still counts as fetched")
  func evictedBeforeUse() {
    var bytes = UndeliveredBytes()
    bytes.arrived(block(), byteCount: 1000, from: .mds)
    #expect(bytes.deliver(0..<300, of: block()) == SourceCounts(mds: 300))
    bytes.arrived(block(), byteCount: 1000, from: .disk)
    #expect(bytes.deliver(0..<1000, of: block()) == SourceCounts(disk: 300, mds: 700))
  }

  @Test("many scattered small READs add up to the block exactly once")
  func scattered() {
    var bytes = UndeliveredBytes()
    bytes.arrived(block(), byteCount: 10_000, from: .mds)
    var sum = SourceCounts()
    for step in 0..<2000 {
      let start = step * 337 % 1000 * 10
      sum += bytes.deliver(start..<start + 10, of: block())
      if step == 999 { #expect(sum == SourceCounts(mds: 10_000)) }
    }
    #expect(sum == SourceCounts(memory: 10_000, mds: 10_000))
  }

  @Test("blocks that no client reads are bounded in number and expire")
  func bounded() {
    var bytes = UndeliveredBytes()
    for index in 0...UInt32(UndeliveredBytes.blockLimit) {
      bytes.arrived(block(index), byteCount: 10, from: .peer)
    }
    #expect(bytes.count == UndeliveredBytes.blockLimit)
    bytes.expire(now: Instant.zero + UndeliveredBytes.lifetime + .seconds(1))
    #expect(bytes.count == 0)
  }
}

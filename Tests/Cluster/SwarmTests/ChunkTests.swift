import ClusterWire
import Support
import Testing

@testable import Swarm

@Suite struct ChunkTests {
  @Test("only on a slow link does a reader wait longer for a large block")
  func waitLimit() {
    let file = BlockFile(version: version(1), size: 1 << 30, blockBytes: 1 << 20)
    var fetch = ChunkFetch(Chunk(version: file.version, number: 0), of: file, turn: 0)
    let call = ExchangeCall(chunk: fetch.chunk, number: 1)
    fetch.enter(.fetching(parent: member(2), Rank(1)), as: call, now: .zero)
    fetch.demand(1, now: .zero)
    #expect(fetch.isDue(.seconds(15), slack: .zero, bytesPerSecond: 1e7) { _ in nil })
    #expect(!fetch.isDue(.seconds(59), slack: .zero, bytesPerSecond: 1e5) { _ in nil })
    #expect(fetch.isDue(.seconds(60), slack: .zero, bytesPerSecond: 1e5) { _ in nil })
  }

  @Test("a chunk of any size has one mask bit per block", arguments: [1, 4, 32] as [UInt32])
  func anySize(blockCount: UInt32) {
    for index: UInt32 in [0, 31, 32, 77, 0xffff_fffe] {
      let key = BlockKey(version: version(1), index: index)
      let chunk = Chunk(of: key, blockCount: blockCount)
      #expect(chunk.contains(key))
      #expect(Array(chunk.runs(in: chunk.bit(of: index)).joined()) == [index])
    }
  }

  @Test("a mask splits into runs of consecutive blocks")
  func runs() {
    #expect(chunk(1, 2).runs(in: 0b1101) == [8..<9, 10..<12])
    #expect(Chunk(version: version(1), number: 1, blockCount: 32).runs(in: .max) == [32..<64])
  }

  @Test(
    "the sizes of a file's blocks add up to the file size",
    arguments: [0, 1, 255, 256, 257, 1024, 1025] as [UInt64])
  func sizes(size: UInt64) {
    let file = BlockFile(version: version(1), size: size, blockBytes: 256)
    let sizes = (0..<file.blockCount).map(file.uncompressedBytes(of:))
    #expect(sizes.reduce(0, +) == Int(size))
    #expect(sizes.allSatisfy { $0 > 0 && $0 <= 256 })
    #expect(
      file.uncompressedBytes(of: file.blockCount) == 0 && file.uncompressedBytes(of: .max) == 0)
  }

  @Test("extreme file sizes and block sizes do not trap")
  func absurd() {
    let huge = BlockFile(version: version(1), size: .max, blockBytes: 1)
    #expect(huge.blockCount == .max && huge.uncompressedBytes(of: .max) == 1)
    let none = BlockFile(version: version(1), size: .max, blockBytes: 0)
    #expect(none.blockCount == .max && none.uncompressedBytes(of: 3) == 0)
  }
}

import NIOCore
import Support
import Testing

@testable import BlockCache

@Suite struct RecentBlocksTests {
  private func key(_ index: UInt32) -> BlockKey {
    BlockKey(version: FileVersion(file: FileID(high: 1, low: 2), change: 3), index: index)
  }

  private func block(_ byte: UInt8) -> StoredBlock {
    let bytes = ByteBuffer(repeating: byte, count: 1 << 16)
    return StoredBlock(
      encoding: .plain, uncompressedBytes: 1 << 16, bytes: bytes)
  }

  @Test("the oldest blocks are evicted to stay within the memory limit")
  func bounded() {
    let limit = 3 * ((1 << 16) + RecentBlocks.blockOverheadBytes)
    var recent = RecentBlocks(limitBytes: limit)
    for index: UInt32 in 0..<10 {
      let gone = recent.insert(block(UInt8(index)), for: key(index))
      #expect(gone == (index < 3 ? [] : [key(index - 3)]))
      #expect(recent.bytes <= limit)
    }
    #expect((0..<10).filter { recent[key($0)] != nil } == [7, 8, 9])
    #expect(recent[key(8)] == block(8))
  }

  @Test("sent blocks use only a sixteenth of the limit, even behind an unsent one")
  func sent() {
    var recent = RecentBlocks(limitBytes: 32 * ((1 << 16) + RecentBlocks.blockOverheadBytes))
    for index: UInt32 in 0..<20 {
      recent.insert(block(0), for: key(index))
      // Sending to two members counts once.
      for _ in 0..<2 where index != 5 { recent.recordSent(key(index)) }
    }
    #expect((0..<20).filter { recent[key($0)] != nil } == [5, 17, 18, 19])
  }

  @Test("an unsent block is evicted after the limit's worth of newer blocks")
  func unasked() {
    var recent = RecentBlocks(limitBytes: 32 * ((1 << 16) + RecentBlocks.blockOverheadBytes))
    recent.insert(block(0), for: key(0))
    for index: UInt32 in 1..<40 {
      #expect(recent.insert(block(0), for: key(index)).contains(key(0)) == (index == 32))
      recent.recordSent(key(index))
    }
  }

  @Test("a removed and reinserted block gets a full lifetime")
  func removed() {
    var recent = RecentBlocks(limitBytes: 2 * ((1 << 16) + RecentBlocks.blockOverheadBytes))
    for index: UInt32 in 0..<2 { recent.insert(block(0), for: key(index)) }
    recent.removeAll { $0.index == 0 }
    #expect(recent[key(0)] == nil && recent[key(1)] != nil)
    #expect(recent.insert(block(0), for: key(0)).isEmpty)
    #expect(recent.insert(block(0), for: key(2)) == [key(1)] && recent[key(0)] != nil)
  }

  @Test("inserting a block again does not replace it")
  func twice() {
    var recent = RecentBlocks(limitBytes: 1 << 20)
    #expect(recent.insert(block(1), for: key(0)).isEmpty)
    let bytes = recent.bytes
    #expect(recent.insert(block(2), for: key(0)).isEmpty)
    #expect(recent[key(0)] == block(1) && recent.bytes == bytes)
  }

  @Test("a limit of zero caches nothing")
  func none() {
    var recent = RecentBlocks(limitBytes: 0)
    #expect(recent.insert(block(1), for: key(0)) == [key(0)])
    #expect(recent[key(0)] == nil && recent.bytes == 0)
  }
}

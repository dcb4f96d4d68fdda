import NIOCore
import Support
import Testing

@testable import BlockCache

@Suite struct StoredBlockTests {
  @Test("XXH3-128 matches the reference vectors")
  func digestVectors() {
    let (empty, letter) = (xxh3Hash128(ByteBuffer()), xxh3Hash128(ByteBuffer(string: "a")))
    #expect(empty.high == 0x99AA_06D3_0147_98D8 && empty.low == 0x6001_C324_468D_497F)
    #expect(letter.high == 0xA96F_AF70_5AF1_6834 && letter.low == 0xE6C6_32B6_1E96_4E1F)
  }

  @Test("only the readable bytes of a buffer are hashed")
  func digestOfSlice() throws {
    var buffer = ByteBuffer(string: "xxab")
    buffer.moveReaderIndex(forwardBy: 2)
    #expect(FileID(hashing: buffer) == FileID(hashing: ByteBuffer(string: "ab")))
  }

  @Test(
    "compression round-trips at every length",
    arguments: [
      0, 1, 2, 12, 13, 63, 64, 4095, 65536, 262_143, 262_144, 1 << 20,
    ])
  func roundTrip(byteCount: Int) throws {
    for plain in [noise(byteCount), prose(byteCount)] {
      let block = StoredBlock.compressing(plain)
      #expect(block.uncompressedBytes == byteCount)
      #expect(try block.decompressed() == plain)
      var pooled = ByteBuffer(string: "before")
      try block.decompress(into: &pooled)
      #expect(pooled.readableBytes == 6 + byteCount)
      #expect(pooled.getSlice(at: 6, length: byteCount) == plain)
    }
  }

  @Test("a block that LZ4 shrinks by less than a tenth is stored plain")
  func tenth() {
    #expect(StoredBlock.compressing(noise(100_000)).encoding == .plain)
    #expect(StoredBlock.compressing(prose(100_000)).encoding == .lz4)
    // Compression would save about 5%, which is below the threshold.
    var mixed = noise(95_000)
    mixed.writeRepeatingByte(0, count: 5_000)
    #expect(StoredBlock.compressing(mixed).encoding == .plain)
    mixed.writeRepeatingByte(0, count: 20_000)
    #expect(StoredBlock.compressing(mixed).encoding == .lz4)
  }

  @Test(
    "a truncated block fails to decompress",
    arguments: [
      StoredBlock.compressing(prose(900)), StoredBlock.compressing(noise(300)),
    ])
  func truncations(block: StoredBlock) {
    for length in 0..<block.bytes.readableBytes {
      var torn = block
      torn.bytes = block.bytes.getSlice(at: block.bytes.readerIndex, length: length) ?? ByteBuffer()
      #expect(throws: BlockError.self) { try torn.decompressed() }
    }
  }

  @Test("a block with any bit flipped is rejected or keeps its length")
  func flips() throws {
    for block in [StoredBlock.compressing(prose(900)), StoredBlock.compressing(noise(300))] {
      let plain = try block.decompressed()
      for offset in 0..<block.bytes.readableBytes {
        for bit in 0..<8 {
          var flipped = block
          flipped.bytes = block.bytes.replacing(
            offset, with: block.bytes.byte(offset) ^ UInt8(1 << bit))
          if let decompressed = try? flipped.decompressed() {
            #expect(decompressed.readableBytes == plain.readableBytes)
          }
        }
      }
    }
  }

  @Test(
    "a hostile plain length is refused before anything is allocated",
    arguments: [
      -1, Int.min, (1 << 20) + 1, Int(UInt32.max), Int.max,
    ])
  func hostileLengths(uncompressedBytes: Int) {
    for encoding in BlockEncoding.allCases {
      let block = StoredBlock(
        encoding: encoding, uncompressedBytes: uncompressedBytes,
        bytes: prose(100))
      #expect(throws: BlockError.uncompressedBytesOutOfRange(uncompressedBytes)) {
        try block.decompressed()
      }
      var target = ByteBuffer()
      #expect(throws: BlockError.self) { try block.decompress(into: &target) }
      #expect(target.capacity == 0)
    }
  }

  @Test("a plain length that is off by one is refused")
  func wrongLength() {
    for plain in [prose(1000), noise(1000)] {
      for change in [-1, 1] {
        var block = StoredBlock.compressing(plain)
        block.uncompressedBytes += change
        #expect(throws: BlockError.self) { try block.decompressed() }
      }
    }
  }

  @Test("a rejected block leaves a pooled buffer unchanged")
  func rejectedIntoPooled() {
    var block = StoredBlock.compressing(prose(1000))
    block.uncompressedBytes += 1
    var pooled = ByteBuffer(string: "before")
    #expect(throws: BlockError.self) { try block.decompress(into: &pooled) }
    #expect(pooled == ByteBuffer(string: "before"))
  }
}

import NIOCore
import Support
import Testing

@testable import BlockCache

@Suite struct BlockEncodingTests {
  /// Returns `skip` bytes followed by bf16 or fp32 values with a bell-shaped distribution. Every
  /// 500th value is an outlier.
  private func weights(_ byteCount: Int, width: Int, skip: Int = 0) -> ByteBuffer {
    var random = SplitMix64(seed: 1)
    var buffer = ByteBuffer(repeating: 0x20, count: skip)
    let outliers: [Float] = [0, -0.0, .infinity, .nan, -1e9, .leastNonzeroMagnitude]
    for index in 0...byteCount / width {
      let sum = Double(random.next()) - Double(random.next())
      let value = index % 500 == 99 ? outliers[index / 500 % 6] : Float(sum * 5e-21)
      if width == 2 {
        buffer.writeInteger(UInt16(value.bitPattern >> 16), endianness: .little)
      } else {
        buffer.writeInteger(value.bitPattern, endianness: .little)
      }
    }
    buffer.moveWriterIndex(to: byteCount)
    return buffer
  }

  @Test("weights lose four bits per value at any alignment", arguments: [2, 4], 0..<4)
  func grouped(width: Int, skip: Int) throws {
    for byteCount in [4099, 70_001] {
      let plain = weights(byteCount, width: width, skip: skip)
      let block = StoredBlock.compressing(plain)
      #expect(block.encoding == (width == 2 ? .grouped2 : .grouped4))
      let percent = 100 * block.bytes.readableBytes / byteCount
      #expect(percent <= (width == 2 ? 76 : 88))
      #expect(try block.decompressed() == plain)
    }
  }

  @Test("weights round-trip at every short length", arguments: [2, 4])
  func lengths(width: Int) throws {
    let all = weights(501, width: width)
    for length in 0...500 {
      let plain = try #require(all.getSlice(at: 1, length: length))
      #expect(try StoredBlock.compressing(plain).decompressed() == plain)
    }
  }

  @Test("constant values use LZ4, which is smaller than grouping")
  func constant() {
    #expect(StoredBlock.compressing(ByteBuffer(repeating: 0x3C, count: 65536)).encoding == .lz4)
  }

  @Test("a sample finds a compressible eighth of a block wherever it lies")
  func region() {
    let random = noise(65536)
    for offset in stride(from: 0, through: 57344, by: 1792) {
      var plain = random
      plain.setBytes([UInt8](repeating: 0, count: 8192), at: offset)
      #expect(StoredBlock.compressing(plain).encoding == .lz4, "at \(offset)")
    }
  }

  /// Overwrites the sampled parts of a 64 KiB block.
  private func disguising(_ block: ByteBuffer, as sample: ByteBuffer) throws -> ByteBuffer {
    var block = block
    for piece in 0..<16 {
      let bytes = try #require(sample.getSlice(at: piece * 256, length: 256))
      block.setBuffer(bytes, at: piece * 4096)
    }
    return block
  }

  @Test("a block whose sample is incompressible is not compressed")
  func skipped() throws {
    #expect(
      StoredBlock.compressing(try disguising(prose(65536), as: noise(4096))).encoding == .plain)
  }

  @Test("noise whose sample looks like weights stays uncompressed")
  func misleadingSample() throws {
    let plain = try disguising(noise(65536), as: weights(4096, width: 2))
    #expect(StoredBlock.compressing(plain).encoding == .plain)
  }

  /// One skipped byte, one group, one trailing byte, and an exception for the byte at offset 4.
  private var example: StoredBlock {
    var bytes = ByteBuffer(bytes: [1, 0x38, 0xAA])
    bytes.writeBytes(UInt8(0)..<32)
    bytes.writeRepeatingByte(0xA5, count: 16)
    bytes.writeBytes([0xBB, 0, 0, 4, 0x7F])
    return StoredBlock(encoding: .grouped2, uncompressedBytes: 66, bytes: bytes)
  }

  @Test("the grouped format is the documented one")
  func format() throws {
    var expected: [UInt8] = [0xAA]
    for value in UInt8(0)..<32 { expected += [value, value < 16 ? 0x3D : 0xBA] }
    expected.append(0xBB)
    expected[4] = 0x7F
    #expect(try example.decompressed() == ByteBuffer(bytes: expected))
  }

  @Test(
    "an invalid skip, base or exception offset is refused and appends nothing",
    arguments: [(0, 2), (0, 255), (1, 121), (52, 255), (53, 1), (54, 66)] as [(Int, UInt8)])
  func malformed(offset: Int, byte: UInt8) {
    var block = example
    block.bytes = block.bytes.replacing(offset, with: byte)
    var target = ByteBuffer(string: "before")
    #expect(throws: BlockError.malformedGrouping) { try block.decompress(into: &target) }
    #expect(target == ByteBuffer(string: "before"))
  }

  @Test("a block that ends within its groups or within an exception is refused")
  func truncated() {
    // At 52 bytes only the exception is missing, which the block's digest reveals.
    for length in 1..<56 where length != 52 {
      var block = example
      block.bytes.moveWriterIndex(to: length)
      #expect(throws: BlockError.malformedGrouping) { try block.decompressed() }
    }
  }
}

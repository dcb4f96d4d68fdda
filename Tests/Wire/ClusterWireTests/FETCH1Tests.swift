import ClusterWire
import NIOCore
import TestWire
import Testing
import XDR

extension Fixture {
  static let blockFile = BlockFile1(
    fh: fh, change: 0x1_0000_0002, size: 0x3_0000_0004, blockBytes: 262_144)
  /// The encoding of `blockFile`: a five-byte filehandle, the version, the size and the block size.
  static let blockFileWords: [UInt32] = [
    5, 0xa1a2_a3a4, 0xa500_0000, 1, 2, 3, 4, 0x0004_0000,
  ]
}

@Suite struct FETCH1Tests {
  private static let manifest = Manifest1(
    first: 6, digests: [Array(0..<32), Array(32..<64)], signature: Array(0..<64))
  private static let signatureWords: [UInt32] = (0..<16).map { word in
    (0..<4).reduce(0) { $0 << 8 | UInt32(word * 4 + $1) }
  }

  @Test("arguments match the protocol's XDR definition")
  func arguments() {
    expectWire(
      FETCH1args(
        file: Fixture.blockFile, index: 7, isDemand: true, rank: 3, excluded: [0x5_0000_0006]),
      Fixture.blockFileWords + [7, 1, 1, 3, 1, 5, 6, 0, 0],
      [
        Corruption(0, 0x81, .tooLong(claimed: 0x81, limit: 128)),
        Corruption(12, 0x11, .tooLong(claimed: 0x11, limit: 16)),
        Corruption(12, 0xffff_ffff, .tooLong(claimed: 0xffff_ffff, limit: 16)),
      ])
  }

  @Test("a request can name several blocks and what it does not need of them")
  func omitted() {
    var arguments = FETCH1args(file: Fixture.blockFile, index: 7, isDemand: false, rank: 0)
    arguments.count = 3
    arguments.isDescribeOnly = true
    arguments.omitted = [4, 9]
    let words: [UInt32] = [7, 3, 0, 0, 0, 1, 2, 4, 9]
    expectWire(
      arguments, Fixture.blockFileWords + words,
      [
        Corruption(9, 0, .badValue("an invalid block count")),
        Corruption(9, 0xffff_fff9, .badValue("an invalid block count")),
        Corruption(14, 513, .tooLong(claimed: 513, limit: 512)),
      ])
  }

  @Test("a block matches the protocol's XDR definition")
  func block() {
    let words: [[UInt32]] = [
      [0, 7, 1, 5, 6, 2], Self.signatureWords, [0], Self.signatureWords,
      [5, 0x0102_0304, 0x0500_0000],
    ]
    expectWire(
      FETCH1res.block(
        Block1(
          index: 7, encoding: 1, uncompressedBytes: 5, manifest: Self.manifest,
          bytes: ByteBuffer(bytes: [1, 2, 3, 4, 5]))),
      Array(words.joined()),
      [
        Corruption(0, 8, .badEnumeration(type: "fetch1_status", value: 8)),
        Corruption(3, 0x0010_0001, .tooLong(claimed: 0x0010_0001, limit: 1_048_576)),
        Corruption(5, 9, .tooLong(claimed: 9, limit: 8)),
        Corruption(22, 513, .tooLong(claimed: 513, limit: 512)),
        Corruption(39, 0x0011_0001, .tooLong(claimed: 0x0011_0001, limit: 1_114_112)),
      ])
  }

  @Test("other results contain only a status, and a redirect adds a parent and a rank")
  func otherAnswers() {
    expectWire(FETCH1res.elsewhere(member: 0x1_0000_0002, rank: 9), [1, 1, 2, 9])
    expectWire(FETCH1res.missing, [2])
    expectWire(FETCH1res.busy, [3])
    expectWire(FETCH1res.gone, [4])
    expectWire(FETCH1res.refused, [5])
  }

  @Test("a large block is referenced rather than copied, and decodes intact")
  func largeBlock() throws {
    let payload = ByteBuffer(repeating: 0x5a, count: BlockProtocol.blockLimitBytes)
    let block = Block1(
      index: 1, encoding: 0, uncompressedBytes: 1_048_576, manifest: Self.manifest, bytes: payload)
    var encoder = XDREncoder()
    FETCH1res.block(block).encode(to: &encoder)
    let pieces = encoder.finish()
    #expect(pieces.contains(payload))
    var wire = ByteBuffer()
    for piece in pieces { wire.writeImmutableBuffer(piece) }
    #expect(try FETCH1res(xdr: wire) == .block(block))
  }
}

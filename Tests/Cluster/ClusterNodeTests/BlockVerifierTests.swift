import BlockCache
import ClusterNode
import ClusterWire
import NIOCore
import Support
import Testing

@Suite struct BlockVerifierTests {
  /// Eight blocks, of which the later ones are compressible.
  private static let plain = (0..<8).map {
    ByteBuffer(string: String(repeating: "block \($0)", count: 1 + 10 * $0))
  }
  private let verifier: BlockVerifier
  private let blocks: [Block1]

  init() throws {
    verifier = try #require(BlockVerifier(publicKey: Self.signer(7).publicKey))
    blocks = try Self.signed(by: Self.signer(7))
  }

  private static func signer(_ secret: UInt8) -> BlockSigner {
    BlockSigner(secret: .init(data: [UInt8](repeating: secret, count: 32)))
  }

  private static func name(_ index: UInt32) -> BlockKey {
    BlockKey(version: FileVersion(file: FileID(high: 1, low: 2), change: 3), index: index)
  }

  private static func signed(by signer: BlockSigner, from first: UInt32 = 0) throws -> [Block1] {
    let digests = plain.map { BlockSigner.digest(of: $0) }
    let manifest = try #require(signer.sign(digests, from: name(first)))
    return plain.enumerated().compactMap { offset, bytes in
      StoredBlock.compressing(bytes).attaching(manifest).wire(index: first + UInt32(offset))
    }
  }

  private func accepts(_ block: Block1, as name: BlockKey? = nil) -> Bool {
    verifier.open(block, as: name ?? Self.name(block.index)) != nil
  }

  @Test("the digest is SHA-256")
  func digest() {
    let digest = BlockSigner.digest(of: ByteBuffer(string: "abc"))
    #expect(digest.count == 32 && digest.starts(with: [0xba, 0x78, 0x16, 0xbf]))
  }

  @Test("the blocks of a manifest cost one signature check and are forwarded unchanged")
  func accepted() throws {
    #expect(blocks[0].encoding == 0 && blocks[7].encoding == 1)
    for block in blocks.reversed() {
      let opened = try #require(verifier.open(block, as: Self.name(block.index)))
      #expect(opened.plain == Self.plain[Int(block.index)])
      #expect(try opened.block.decompressed() == opened.plain)
      #expect(opened.block.wire(index: block.index) == block)
    }
    #expect(verifier.signatureCount == 1)
  }

  @Test("the largest manifest survives in a cache record")
  func stored() throws {
    let name = Self.name(5)
    let block = try #require(verifier.open(blocks[5], as: name)).block
    #expect(blocks.count == Manifest1.blockLimit)
    let segment = SegmentHeader(number: 1, queue: .main, salt: 2)
    var record = try #require(RecordHeader(of: block, key: name)).encoded(in: segment)
    record.writeBytes(block.manifest)
    record.writeImmutableBuffer(block.bytes)
    #expect(try StoredBlock(record: record, key: name, in: segment).wire(index: 5) == blocks[5])
  }

  @Test("a manifest from another signer is rejected and not remembered")
  func foreign() throws {
    let block = try Self.signed(by: Self.signer(8))[0]
    #expect(!accepts(block) && verifier.manifestCount == 0)
  }

  @Test("a change to any byte of a block or its manifest is detected", arguments: [false, true])
  func altered(isKnown: Bool) {
    if isKnown { #expect(accepts(blocks[1])) }
    let bytes = Array(buffer: blocks[0].xdr)
    // The last byte is padding.
    for position in bytes.indices.dropLast() {
      var wrong = bytes
      wrong[position] ^= 1
      guard let block = try? Block1(xdr: ByteBuffer(bytes: wrong)) else { continue }
      #expect(!accepts(block, as: Self.name(0)), "\(position)")
    }
  }

  @Test("other bytes with their own digest are rejected", arguments: [false, true])
  func forged(isKnown: Bool) {
    if isKnown { #expect(accepts(blocks[1])) }
    var block = blocks[0]
    block.bytes = ByteBuffer(string: "block x")
    block.manifest.digests[0] = BlockSigner.digest(of: block.bytes)
    #expect(!accepts(block))
    block.manifest.signature = [UInt8](repeating: 0, count: 64)
    #expect(!accepts(block))
  }

  @Test("a block is bound to its file, version and position", arguments: [false, true])
  func misplaced(isKnown: Bool) {
    if isKnown { #expect(accepts(blocks[1])) }
    for bit in 0..<64 as Range<UInt64> {
      var names = [BlockKey](repeating: Self.name(0), count: 3)
      names[0].version.file.high ^= 1 << bit
      names[1].version.file.low ^= 1 << bit
      names[2].version.change ^= 1 << bit
      for name in names { #expect(!accepts(blocks[0], as: name)) }
      var moved = blocks[0]
      moved.index = 1 << UInt32(bit / 2)
      #expect(!accepts(moved))
      moved.manifest.first = moved.index
      #expect(!accepts(moved))
    }
  }

  @Test("the highest block index can be verified")
  func highest() throws {
    let block = try Self.signed(by: Self.signer(7), from: .max - 7)[7]
    #expect(accepts(block))
  }

  @Test("unused manifests are forgotten")
  func expiry() {
    #expect(accepts(blocks[0]) && verifier.manifestCount == 1)
    for seconds in [1, 100, 200] { verifier.expire(now: .seconds(seconds)) }
    #expect(verifier.manifestCount == 0)
  }

  @Test("an invalid public key is rejected", arguments: [0, 1, 31, 33, 64])
  func noKey(count: Int) {
    #expect(BlockVerifier(publicKey: [UInt8](repeating: 9, count: count)) == nil)
  }
}

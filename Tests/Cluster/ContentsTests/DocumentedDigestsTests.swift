import Support
import Testing

@testable import Contents

/// Checks the digests in `docs/reference/gossip-protocol.md`, which other implementations use as
/// test vectors.
@Suite struct DocumentedDigestsTests {
  private struct Line: Sendable {
    let blocks: [UInt32]
    let bytes: [UInt8]
    let term: UInt64
    let root: UInt64
  }

  private static let lines = [
    Line(
      blocks: [0, 1, 2, 5], bytes: [0x00, 0x27], term: 0x8eb1_0ff6_7b03_bb59,
      root: 0x98bd_119a_0470_44af),
    Line(
      blocks: Array(0..<70), bytes: [0x01, 0x01, 0x00, 0x45], term: 0xe178_a2cc_1f02_ed94,
      root: 0xe25c_b427_a4af_fc77),
    Line(
      blocks: Array(stride(from: 64, through: 190, by: 2)),
      bytes: [0x02, 0x01, 0x02] + [UInt8](repeating: 0x55, count: 16),
      term: 0xca2c_70ef_b062_8270, root: 0xb13f_89ff_5d2d_bf07),
  ]

  @Test("the digests of one version match the documentation", arguments: 0..<3)
  func version(number: Int) {
    let line = Self.lines[number]
    let version = FileVersion(
      file: FileID(high: 0x0001_0203_0405_0607, low: 0x0809_0a0b_0c0d_0e0f), change: 7)
    let blocks = BlockBitmap(line.blocks)
    var writer = ByteWriter()
    blocks.encode(into: &writer)
    #expect(writer.bytes == line.bytes)
    #expect(DigestTree.bucket(of: version) == 178)
    #expect(DigestTree.term(of: version, blocks) == line.term)
    var tree = DigestTree()
    tree.replace(0, by: line.term, in: 178)
    #expect(tree.root == line.root)
  }

  @Test("the root of an empty tree matches the documentation")
  func nothing() { #expect(DigestTree.emptyRoot == 0x52d9_c8d6_258d_4aae) }
}

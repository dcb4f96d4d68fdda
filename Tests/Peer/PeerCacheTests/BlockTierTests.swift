import ClusterWire
import NFSv4
import Support
import Testing

@testable import PeerCache

@Suite struct BlockTierTests {
  /// A tier that has some blocks, and records those that it is asked for.
  private struct FakeTier: BlockTier {
    let held: Set<UInt32>
    let requested = TableLock<[UInt32]>([])

    func contains(_ key: BlockKey) -> Bool { held.contains(key.index) }

    func load(_ request: TierRequest, else next: @escaping Fallback) {
      requested.withLock { $0 += request.keys.map(\.index) }
      var rest = request
      rest.keys.removeAll(where: contains)
      next(rest)
    }
  }

  private let near = FakeTier(held: [0])
  private let far = FakeTier(held: [0, 1])
  private let file = BlockFile(
    version: FileVersion(file: FileID(high: 1, low: 1), change: 1), size: 30, blockBytes: 10)

  private var keys: [BlockKey] {
    (0..<file.blockCount).map { BlockKey(version: file.version, index: $0) }
  }

  @Test("each tier is asked only for the blocks that the nearer ones lack")
  func fallback() {
    let last = FakeTier(held: [])
    near.backed(by: far).load(TierRequest(keys: keys, file: file, isDemand: true)) { rest in
      last.load(rest) { _ in }
    }
    let requested: [[UInt32]] = [near, far, last].map { tier in tier.requested.withLock { $0 } }
    #expect(requested == [[0, 1, 2], [1, 2], [2]])
  }

  @Test("a chain contains the blocks of both its tiers")
  func contents() {
    let isHeld: [Bool] = keys.map(near.backed(by: far).contains)
    #expect(isHeld == [true, true, false])
  }
}

import Support
import Testing

@testable import Availability

@Suite struct HoldingsTests {
  private func drain(_ holdings: inout Holdings, limitBytes: Int = 900) throws
    -> [AvailabilityDelta]
  {
    var deltas: [AvailabilityDelta] = []
    while let bytes = holdings.takeDelta(limitBytes: limitBytes) {
      #expect(bytes.count <= limitBytes)
      deltas.append(try AvailabilityDelta(decoding: bytes))
    }
    return deltas
  }

  @Test("a change that is undone before it is announced is not sent")
  func cancelled() throws {
    var holdings = Holdings(generation: 1)
    holdings.load([key(1, 0), key(1, 1)])
    _ = try drain(&holdings)
    holdings.remove(key(1, 0))
    holdings.insert(key(1, 0))
    holdings.insert(key(2))
    holdings.removeVersion(version(2))
    holdings.removeVersion(version(3))
    #expect(holdings.reminder == nil)
    #expect(try drain(&holdings).isEmpty)
    #expect(holdings.reminder != nil && holdings.tableSizes.map(\.entries) == [1, 0])
  }

  @Test("removals are sent before older additions, and a dropped version takes one run")
  func order() throws {
    var holdings = Holdings(generation: 1)
    holdings.load((0..<20).map { key(1, $0) } + (0..<500).map { key(3, $0 * 2) })
    _ = try drain(&holdings)
    for index in UInt32(0)..<100 { holdings.insert(key(2, index)) }
    for index in UInt32(5)..<8 { holdings.remove(key(1, index)) }
    holdings.removeVersion(version(3))
    let deltas = try drain(&holdings, limitBytes: 90)
    let removed = [entry(1, blocks(5...7)), entry(3, BlockBitmap(.everything))]
    #expect(deltas.map(\.removed) == [removed, []])
    #expect(deltas.map(\.added) == [[], [entry(2, blocks(0...99))]])
  }

  @Test("after every delta of a random workload, a member that missed none is exact")
  func randomOperations() throws {
    var generator = SplitMix64(seed: 1)
    var holdings = Holdings(generation: 1)
    var view = AvailabilityView(local: us)
    var model: Set<BlockKey> = []
    for _ in 0..<5000 {
      let block = key(
        .random(in: 0..<40, using: &generator), .random(in: 0..<300, using: &generator))
      switch Int.random(in: 0..<100, using: &generator) {
      case 0..<60:
        let isNew = holdings.insert(block)
        let expected = model.insert(block).inserted
        #expect(isNew == expected)
      case 60..<90:
        let wasHeld = holdings.remove(block)
        let expected = model.remove(block) != nil
        #expect(wasHeld == expected)
      case 90:
        holdings.removeVersion(block.version)
        model = model.filter { $0.version != block.version }
      default:
        let limit = Int.random(in: 64..<400, using: &generator)
        guard let bytes = holdings.takeDelta(limitBytes: limit) else { continue }
        try view.apply(bytes, from: alice, now: .zero)
        #expect(bytes.count <= limit && view.isExact)
      }
    }
    #expect(holdings.blockCount == model.count && model.allSatisfy(holdings.contains))
    #expect(Set(holdings.versions) == Set(model.map(\.version)))
    for version in holdings.versions { holdings.removeVersion(version) }
    _ = try drain(&holdings)
    #expect(holdings.summary.digest == 0 && holdings.tableSizes.map(\.entries) == [0, 0])
  }

  @Test("loaded blocks and too many changes are announced only by the digest", arguments: 0..<3)
  func leftToSync(kind: Int) throws {
    var holdings = Holdings(generation: 1, pendingLimit: 100)
    switch kind {
    case 0: holdings.load((0...100).map { key($0) })
    case 1: for file in UInt64(0)...100 { holdings.insert(key(file)) }
    default: for index in UInt32(0)...100 { holdings.insert(key(1, 2 * index)) }
    }
    let deltas = try drain(&holdings)
    #expect(deltas == [AvailabilityDelta(summary: holdings.summary)])
    var view = AvailabilityView(local: us)
    try view.pull(alice, from: holdings)
    #expect(holdings.versions.allSatisfy { view.held($0, by: alice) == holdings.blocks(of: $0) })
  }

  @Test("versions beyond the limit are not listed until another one is released")
  func tooManyVersions() throws {
    var holdings = Holdings(generation: 1, versionLimit: 10)
    for file in UInt64(0)..<20 { holdings.insert(key(file)) }
    #expect(holdings.versions.count == 10 && !holdings.contains(key(15)))
    holdings.removeVersion(version(3))
    _ = try drain(&holdings)
    holdings.insert(key(15))
    #expect(holdings.contains(key(15)))
  }

  @Test("a datagram announces 32 small files, or 250 isolated blocks of a large one")
  func bandwidth() throws {
    var holdings = Holdings(generation: 1)
    for file in UInt64(0)..<32 { holdings.insert(key(file)) }
    #expect(try drain(&holdings).count == 1)
    for index in UInt32(0)..<250 { holdings.insert(key(99, index * 1600)) }
    #expect(try drain(&holdings).count == 1)
  }
}

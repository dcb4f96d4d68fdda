import Support
import Testing

@testable import Availability

@Suite struct AvailabilityViewTests {
  private var view = AvailabilityView(local: us)

  @Test("a malformed payload changes nothing")
  mutating func malformed() {
    let bytes = AvailabilityDelta(summary: mismatch, added: [entry(1, blocks(0...9))]).encoded
    #expect(throws: AvailabilityError.self) { try view.apply(bytes + [0], from: alice, now: .zero) }
    #expect(view.members.isEmpty && view.holders(of: key(1)).isEmpty)
  }

  @Test("a block is listed for each member that announced it, until its removal is announced")
  mutating func holders() throws {
    try view.hear(alice, added: [entry(1, blocks(0...99))])
    try view.hear(bob, added: [entry(1, blocks(3...5, 20...30))])
    #expect(
      view.holders(of: version(1), BlockRun(first: 4, last: 22)) == [
        BlockHolder(member: alice, blocks: blocks(4...22)),
        BlockHolder(member: bob, blocks: blocks(4...5, 20...22)),
      ])
    #expect(view.holders(of: key(1, 25)) == [alice, bob] && view.holders(of: key(1, 100)).isEmpty)
    try view.hear(alice, removed: [entry(1, blocks(25...25))])
    #expect(view.holders(of: key(1, 25)) == [bob])
  }

  @Test("members with the same blocks share one bitmap, so a file takes about 261 bytes")
  mutating func shared() throws {
    let files = (0..<10).map { entry($0, blocks(0...4999)) }
    for number in UInt64(1)...64 { try view.hear(MemberID(1000 + number), added: files) }
    #expect(view.claims.bytes == 10 * 261)
    for number in UInt64(65)...200 { try view.hear(MemberID(1000 + number), added: files) }
    #expect(view.claims.bytes == 10 * (261 + 3 * 8) && view.holders(of: key(9)).count == 200)
  }

  @Test("a claim that shrinks releases its memory")
  mutating func trimmed() throws {
    try view.hear(alice, added: [entry(1, comb(900))])
    try view.hear(alice, removed: [entry(1, blocks(1...UInt32.max))])
    #expect(try #require(view.claims.claims(on: version(1)).first).blocks.runs.capacity < 10)
  }

  @Test("removing a member removes its claims and frees their memory")
  mutating func forget() throws {
    for member in [alice, bob] { try view.hear(member, added: (0..<30).map { entry($0, comb(9)) }) }
    view.forget(alice)
    view.forget(alice)
    #expect(view.holders(of: key(5, 2)) == [bob] && view.members == [bob])
    view.forget(bob)
    #expect(view.tableSizes.allSatisfy { $0.entries == 0 } && view.claims.bytes == 0)
    #expect(view.isExact)
  }

  @Test("a reminder reveals the loss of the last delta, and its late arrival cancels the pull")
  mutating func lastDeltaLost() throws {
    var owner = Holdings(generation: 1)
    owner.insert(key(1))
    let lost = try owner.delta()
    try view.apply(#require(owner.reminder), from: alice, now: .zero)
    #expect(view.needsSync(now: .seconds(1)) == [alice])
    try view.apply(lost, from: alice, now: .seconds(2))
    #expect(view.isExact)
  }

  @Test(
    "reordered deltas need a pull only if they change the same block", arguments: [false, true])
  mutating func reordered(isConflicting: Bool) throws {
    var owner = Holdings(generation: 1)
    owner.insert(key(1, 0))
    let first = try owner.delta()
    owner.insert(key(1, 1))
    if isConflicting { owner.remove(key(1, 0)) }
    for delta in [try owner.delta(), first] { try view.apply(delta, from: alice, now: .zero) }
    #expect(view.isExact == !isConflicting)
  }

  @Test("deltas from this node itself or from members beyond the limit are ignored")
  mutating func refused() throws {
    view = AvailabilityView(limiting: { $0.members = 1 })
    for member in [us, alice, bob] { try view.hear(member, added: [entry(1, comb(1))]) }
    let pull = view.beginPull(from: bob, now: .zero)
    #expect(view.holders(of: key(1)) == [alice] && pull == nil)
    view.forget(alice)
    try view.hear(bob, added: [entry(1, comb(1))])
    #expect(view.holders(of: key(1)) == [bob])
  }

  @Test("one member's claims stay below its limit, and the earliest are kept")
  mutating func memberLimit() throws {
    view = AvailabilityView(limiting: { $0.memberBytes = 20_000 })
    for file in UInt64(0)..<500 { try view.hear(alice, added: [entry(file, comb(8))]) }
    #expect(view.claims.bytes <= 20_000)
    #expect(view.holders(of: key(0)) == [alice] && view.holders(of: key(499)).isEmpty)
    // Existing claims may shrink but not grow. Other members are unaffected.
    try view.hear(alice, added: [entry(0, comb(500))])
    #expect(view.held(version(0), by: alice) == comb(8))
    try view.hear(alice, removed: [entry(0, blocks(3...99))])
    #expect(view.held(version(0), by: alice) == comb(2))
    try view.hear(bob, added: [entry(499, comb(500))])
    #expect(view.holders(of: key(499)) == [bob])
  }

  @Test("a removal that would split a claim into too many runs leaves no false claim")
  mutating func runLimit() throws {
    view = AvailabilityView(limiting: { $0.runsPerClaim = 100 })
    try view.hear(alice, added: [entry(1, BlockBitmap(.everything))])
    try view.hear(alice, removed: [entry(1, comb(101))])
    #expect(view.holders(of: key(1)).isEmpty && view.claims.bytes == 0)
  }

  @Test("above the total limit, small unshared files are evicted before large shared ones")
  mutating func totalLimit() throws {
    view = AvailabilityView(limiting: { $0.totalBytes = 30_000 })
    for member in [alice, bob] { try view.hear(member, added: [entry(9999, comb(900))]) }
    for file in UInt64(0)..<500 {
      try view.hear(alice, added: [entry(file, comb(1))])
      #expect(view.claims.bytes <= 30_000)
    }
    #expect(view.holders(of: key(9999)) == [alice, bob])
  }

  @Test("random and mutated payloads keep the view within its limits")
  mutating func fuzz() {
    var generator = SplitMix64(seed: 77)
    view = AvailabilityView(limiting: {
      $0.members = 4
      $0.totalBytes = 9000
      $0.memberBytes = 6000
    })
    var owner = Holdings(generation: 1)
    var accepted = 0
    for step in 0..<4000 {
      let block = key(
        .random(in: 0..<60, using: &generator), .random(in: 0..<5000, using: &generator))
      if step % 50 == 0 { owner.removeVersion(block.version) } else { owner.insert(block) }
      guard step % 4 == 0, var bytes = owner.takeDelta(limitBytes: 900) else { continue }
      for _ in 0..<step % 3 {
        bytes[Int.random(in: bytes.indices, using: &generator)] = .random(
          in: .min ... .max, using: &generator)
      }
      let member = MemberID(rawValue: .random(in: 0..<6, using: &generator))
      if (try? view.apply(bytes, from: member, now: .zero)) != nil { accepted += 1 }
      if step % 100 == 0 { view.forget(member) }
      #expect(view.claims.bytes <= 9000 && view.members.count <= 4)
    }
    for member in view.members { view.forget(member) }
    #expect(accepted > 100 && view.claims.bytes == 0 && view.versionCount == 0)
  }
}

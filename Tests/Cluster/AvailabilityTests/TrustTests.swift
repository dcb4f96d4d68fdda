import Support
import Testing

@testable import Availability

@Suite struct TrustTests {
  private var view = AvailabilityView(local: us)

  /// Alice and Bob claim blocks 0 to 9,999 of file 1.
  init() throws {
    for member in [alice, bob] { try view.hear(member, added: [entry(1, blocks(0...9999))]) }
  }

  private var isAliceTrusted: Bool { view.holders(of: key(1, 9999)).contains(alice) }

  @Test("a block that a member failed to deliver is not requested from it for a while")
  mutating func denied() {
    view.disproved(alice, key(1, 5), now: .seconds(1))
    #expect(view.held(version(1), by: alice) == blocks(0...4, 6...9999))
    view.advance(to: .seconds(30))
    #expect(view.holders(of: key(1, 5)) == [bob] && view.holders(of: key(1, 6)) == [alice, bob])
    view.advance(to: .seconds(31))
    #expect(view.holders(of: key(1, 5)) == [alice, bob] && view.trust.denials.isEmpty)
  }

  @Test("a denial ends when that member announces the block again")
  mutating func announcedAgain() throws {
    view.disproved(alice, key(1, 5), now: .zero)
    try view.hear(bob, added: [entry(1, blocks(5...5))])
    #expect(view.holders(of: key(1, 5)) == [bob])
    try view.hear(alice, added: [entry(1, blocks(5...5))])
    #expect(view.holders(of: key(1, 5)) == [alice, bob])
  }

  @Test("a member with many wrong claims is distrusted for growing but bounded periods")
  mutating func distrusted() {
    var now = Instant.zero
    for seconds in [30, 60, 120, 240, 480, 600, 600] {
      for index in UInt32(0)..<8 {
        #expect(isAliceTrusted)
        view.disproved(alice, key(1, index), now: now)
      }
      now += .seconds(seconds)
      view.advance(to: now - .milliseconds(1))
      #expect(!isAliceTrusted && view.held(version(1), by: alice).isEmpty)
      view.advance(to: now)
    }
  }

  @Test("occasional wrong claims decay without causing distrust")
  mutating func decay() {
    for step in UInt32(0)..<90 {
      view.disproved(alice, key(1, step), now: .seconds(20 * Int(step)))
      #expect(isAliceTrusted)
    }
  }

  @Test("a member that promptly announces the removal is not penalized")
  mutating func excused() throws {
    for round in UInt32(0)..<10 {
      let run = round * 5...round * 5 + 4
      for index in run { view.disproved(alice, key(1, index), now: .zero) }
      try view.hear(alice, removed: [entry(1, blocks(run))])
    }
    #expect(isAliceTrusted && view.trust.denials.isEmpty && view.trust.records.isEmpty)
  }

  @Test("unclaimed or already disproved blocks do not count against a member")
  mutating func notClaimed() {
    for index in UInt32(0)..<100 {
      view.disproved(alice, key(1, 5), now: .zero)
      view.disproved(alice, key(2, index), now: .zero)
      view.disproved(us, key(1, index), now: .zero)
    }
    #expect(isAliceTrusted && view.trust.denials.count == 1)
  }

  @Test("leaving and rejoining does not reset a member's trust record")
  mutating func comesBack() throws {
    for index in UInt32(0)..<8 { view.disproved(alice, key(1, index), now: .zero) }
    view.forget(alice)
    try view.hear(alice, added: [entry(1, blocks(0...9999))], now: .seconds(1))
    #expect(!isAliceTrusted && view.trust.denials.isEmpty)
    view.advance(to: .seconds(30))
    #expect(isAliceTrusted)
  }

  @Test("the number of denials is bounded, and the oldest are evicted first")
  mutating func bounded() {
    for index in UInt32(0)...4096 { view.disproved(alice, key(1, index), now: .zero) }
    #expect(!view.trust.isDenied(alice, key(1, 0)) && view.trust.isDenied(alice, key(1, 1)))
  }
}

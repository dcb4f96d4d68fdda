import Placement
import Support
import TestSupport
import Testing

@testable import Swarm

@Suite struct SectionsTests {
  private let file = exchanged(1, blocks: 64)

  /// Returns member 1 among `count` members with normal links, assigned to racks by ID.
  private func trackerID(_ count: UInt64, rackSize: UInt64? = 40, turnLength: Int = 16) -> Peer {
    let peer = Peer(1, among: []) { $0.tracker.turnLength = turnLength }
    peer.exchange.neighborhood.setOrigin(nil, locality: Locality())
    for one in 1...count {
      peer.exchange.neighborhood.insert(neighbor(one, rack: rackSize.map { "r\((one - 1) / $0)" }))
    }
    for one in 1...count {
      peer.exchange.neighborhood.setLoad(member(one), capacity: 1e9, queueSeconds: 0)
    }
    return peer
  }

  private func parents(_ directives: [ExchangeDirective]) -> [UInt64: UInt64] { directives.parents }

  /// Returns the parents assigned when all members but the tracker request a chunk together in
  /// random order.
  private func storm(_ peer: Peer, _ count: UInt64, chunk: UInt32 = 0) -> [UInt64: UInt64] {
    var random = SplitMix64(seed: 1)
    let replies = (2...count).shuffled(using: &random).flatMap {
      peer.locateRequested($0, by: $0, file, chunk: chunk)
    }
    return parents(replies + peer.wait(.milliseconds(200)))
  }

  private func depth(_ parents: [UInt64: UInt64]) -> Int {
    let ways = parents.keys.map { sequence(first: $0) { parents[$0] } }
    return ways.map { Array($0.prefix(parents.count + 1)).count }.max() ?? 0
  }

  @Test(
    "the last of a thousand members is little more than a hundred hops away",
    arguments: scaled([16], full: [40, 16, 8, nil]) as [UInt64?])
  func steps(rackSize: UInt64?) {
    let peer = trackerID(1000, rackSize: rackSize)
    let parents = storm(peer, 1000)
    #expect(parents.count == 998, "all but the seeder")
    #expect(depth(parents) <= 140)
  }

  @Test("a chunk enters each rack once, and no member uploads over 17 of 16 chunks")
  func shares() {
    let peer = trackerID(320)
    var given: [UInt64: Int] = [:]
    for chunk: UInt32 in 0..<16 {
      let parents = storm(peer, 320, chunk: chunk)
      #expect(parents.count { ($0.key - 1) / 40 != ($0.value - 1) / 40 } == 7)
      for parent in parents.values { given[parent, default: 0] += 1 }
    }
    #expect(given.values.max() == 17)
  }

  @Test("only the seeder's rack supplies a whole stream from one link")
  func singleUploaders() {
    let peer = trackerID(1000)
    let (first, second) = (storm(peer, 1000), storm(peer, 1000, chunk: 1))
    let entries = first.filter { ($0.key - 1) / 40 != ($0.value - 1) / 40 }
    #expect(entries.count { second[$0.key] == $0.value } <= 1)
  }

  @Test("a rotation longer than a rack produces a single chain")
  func chain() {
    let peer = trackerID(200, turnLength: 256)
    #expect(depth(storm(peer, 200)) == 199)
  }

  @Test("a rack's first reader waits for its uploaders to ask, and later ones do not")
  func putOff() throws {
    let peer = trackerID(80)
    for one: UInt64 in 2...16 { _ = peer.locateRequested(one, by: one, file) }
    #expect(peer.locateRequested(41, by: 41, file).isEmpty)
    #expect(parents(peer.locateRequested(42, by: 42, file)) == [42: 41])
    let feeder = try #require(parents(peer.locateRequested(17, by: 17, file))[41])
    #expect((2...17).contains(feeder))
  }

  @Test("a deferred LOCATE is answered soon if no more arrive")
  func few() {
    let peer = trackerID(80)
    _ = peer.locateRequested(2, by: 2, file)
    #expect(peer.locateRequested(41, by: 41, file).isEmpty)
    #expect(peer.exchange.nextDeadline(now: .zero) != nil)
    #expect(peer.exchange.isQueued(for: member(41)))
    #expect(parents(peer.wait(.milliseconds(200))) == [41: 2])
    #expect(peer.exchange.nextDeadline(now: peer.now) == nil)
  }

  @Test("a LOCATE is not deferred for a chunk that another rack already holds")
  func warm() {
    let peer = trackerID(80)
    #expect(parents(peer.locateRequested(41, by: 41, file, isHeld: true)) == [41: 1])
  }

  @Test("a member that loses its parent is assigned that parent's predecessor")
  func gap() {
    let peer = trackerID(80)
    for one: UInt64 in 2...10 { _ = peer.locateRequested(one, by: one, file) }
    #expect(parents(peer.locateRequested(6, by: 6, file, excluded: [5])) == [6: 4])
  }

  @Test("deferred requests are bounded, and each gets one reply even if its chunk is forgotten")
  func flood() {
    let peer = trackerID(80)
    _ = peer.locateRequested(2, by: 2, file)
    let early = (UInt64(1)...1030).flatMap { peer.locateRequested($0, by: 41, file) }
    #expect(early.count == 6)
    #expect(peer.exchange.tableSizes["deferred_locates"] == 1024)
    peer.exchange.forgetHolders(of: file.version)
    #expect(peer.wait(.milliseconds(50)).count == 1024)
  }
}

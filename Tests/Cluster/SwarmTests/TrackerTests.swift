import Availability
import Placement
import Support
import Testing

@testable import Swarm

/// Member 1 assigns parents to members 2 to 40.
@Suite struct TrackerTests {
  private let file = exchanged(1, blocks: 256)
  private let peer = Peer(among: Array(UInt64(2)...40)) { $0.tracker.disabled = [.chainWait] }

  /// Returns each requester's parent, or 0 for a seeder.
  @discardableResult
  private func ask(_ requesters: [UInt64], chunk: UInt32 = 0, excluded: [UInt64] = []) -> [UInt64] {
    requesters.map {
      peer.locateRequested(1, by: $0, file, chunk: chunk, excluded: excluded).parents[1] ?? 0
    }
  }

  private func announce(_ holders: [UInt64]) throws {
    let keys = (0..<file.blockCount).map(file.key)
    for one in holders { try peer.exchange.availability.learn(member(one), holds: keys) }
  }

  @Test("the first requester seeds, the others chain behind it, and each keeps its parent")
  func chain() {
    #expect(ask([5, 3, 9, 2]) == [0, 5, 3, 9])
    #expect(ask([9, 5, 3]) == [3, 0, 5])
  }

  @Test("a reader that requests the next chunk first keeps its place, within a chunk group")
  func stableOrder() {
    ask([5, 3, 9, 2], chunk: 14)
    #expect(ask([9, 2, 3, 5], chunk: 15) == [3, 9, 5, 0])
    #expect(ask([9, 2, 3, 5], chunk: 16) == [0, 9, 2, 3])
  }

  @Test("a tracker fetches from the seeder, or seeds if it is the first reader")
  func ownReader() {
    let peer = Peer()
    let file = exchanged(at: 1, among: [1, 2, 3, 4], blocks: 8)
    #expect(peer.want([4], of: file).sources == [mds])
    _ = peer.locateRequested(1, by: 2, file)
    #expect(peer.want([0], of: file).sources == [member(2)])
  }

  @Test("no parent is assigned if the tracker drains or does not serve, or to a stranger")
  func noParent() {
    #expect(ask([2, 77]) == [0, 0])
    peer.exchange.isDraining = true
    #expect(ask([3]) == [0])
    peer.exchange.isDraining = false
    peer.exchange.neighborhood.insert(neighbor(1, isServing: false))
    #expect(ask([3]) == [0])
  }

  @Test("the tracker seeds for a requester that does not serve, is slow or is far from the MDS")
  func unfitSeeder() {
    peer.exchange.neighborhood.insert(neighbor(2, isServing: false))
    #expect(ask([2, 3]) == [1, 1])
    #expect(ask([4], chunk: 16, excluded: [4]) == [1])
    peer.exchange.neighborhood.setOrigin(mds, locality: Locality(rack: "a"))
    peer.exchange.neighborhood.insert(neighbor(1, rack: "a"))
    #expect(ask([5], chunk: 32) == [1])
  }

  @Test("a seeder swaps places with its child unless its link is measured")
  func trial() {
    ask([2, 3])
    #expect(ask([2, 3], chunk: 2) == [3, 0])
    for one: UInt64 in 1...40 {
      peer.exchange.neighborhood.setLoad(member(one), capacity: 1e8, queueSeconds: 0)
    }
    // Chunk 3 would keep the order of chunk 2.
    #expect(ask([2, 3], chunk: 4) == [0, 2])
  }

  @Test("a member that reports itself as slow moves to the end and gets no children")
  func slow() {
    ask([2, 3, 4, 5])
    #expect(ask([4, 3], excluded: [3]) == [2, 5])
    #expect(ask([6]) == [5])
  }

  @Test("one exclusion is forgiven, and a second one or a departure removes the member")
  func strikes() throws {
    try announce([2])
    #expect(ask([3]) == [2])
    ask([3], excluded: [2])
    #expect(ask([4], excluded: [3]) == [2])
    ask([3], excluded: [2])
    _ = peer.remove(4)
    #expect(ask([5], excluded: [3]) == [0])
  }

  @Test("a departed reader does not hide a holder that gossip has announced since")
  func hiddenHolder() throws {
    ask([2])
    _ = peer.remove(2)
    try announce([3])
    #expect(ask([4]) == [3])
  }

  @Test("requests are spread over holders, except those that are busy, slow or far")
  func holders() throws {
    try announce([2, 3, 4, 5, 6, 7])
    peer.exchange.neighborhood.insert(neighbor(5, rack: "b"))
    peer.exchange.neighborhood.insert(neighbor(9, rack: "a"))
    peer.exchange.neighborhood.setLoad(member(6), capacity: 0, queueSeconds: 5)
    peer.exchange.neighborhood.setLoad(mds, capacity: 0, queueSeconds: 0, slowDownloader: member(7))
    let parents = (UInt32(1)..<40).flatMap { ask([9], chunk: $0) }
    #expect(Set(parents) == [2, 3, 4])
    #expect(ask([9], excluded: [2, 3, 4, 6, 7]) == [5])
  }

  @Test("members beyond memberLimit are not recorded, and are spread over the recorded ones")
  func memberLimit() {
    peer.exchange.settings.tracker.memberLimit = 4
    ask([2, 3, 4, 5])
    let parents = Set(ask(Array(UInt64(6)...40)))
    #expect(parents.subtracting([2, 3, 4, 5]).isEmpty)
    #expect(parents.count > 2)
  }

  @Test("a chunk is forgotten after an idle minute, or with its version")
  func lifetime() {
    ask([2])
    ask([2], chunk: 16)
    peer.exchange.expire(now: .seconds(60))
    #expect(ask([3]) == [2])
    peer.exchange.expire(now: .seconds(61))
    #expect(peer.exchange.tableSizes["tracker_chunks"] == 1)
    peer.exchange.forgetHolders(of: file.version)
    #expect(ask([4]) == [0])
  }

  @Test("a chunk that is being read stays in a full table while others come and go")
  func chunkLimit() {
    let peer = Peer { $0.tracker.chunkLimit = 4 }
    _ = peer.locateRequested(1, by: 2, file)
    for number: UInt64 in 2...20 {
      _ = peer.locateRequested(1, by: 3, exchanged(number))
      #expect(peer.locateRequested(1, by: 3, file).parents == [1: 2])
    }
  }

  @Test(
    "ranks fall towards the seeder after any requests and exclusions", arguments: UInt64(1)...10)
  func acyclic(seed: UInt64) {
    var random = SplitMix64(seed: seed)
    for one: UInt64 in 2...20 {
      peer.exchange.neighborhood.insert(neighbor(one, rack: "r\(one % 3)"))
    }
    var assigned: [UInt64: (parent: UInt64, rank: Rank)] = [:]
    for _ in 0..<100 {
      let one = UInt64.random(in: 2...20, using: &random)
      let previous: UInt64 = assigned.removeValue(forKey: one)?.parent ?? 0
      let replies = peer.locateRequested(
        1, by: one, file, excluded: Bool.random(using: &random) ? [previous] : [])
      for case .replyToLocate(_, .parent(let parent, let rank)) in replies {
        assigned[one] = (parent.rawValue, rank)
      }
      let descends = assigned.values.allSatisfy {
        (assigned[$0.parent]?.rank ?? Rank.lowest) < $0.rank
      }
      #expect(descends)
    }
  }

  @Test("one decision per second is recorded, with the lowest costs first, and the latest are kept")
  func decisions() throws {
    for one: UInt64 in 2...40 {
      ask([one], chunk: 3)
      peer.now += .milliseconds(500)
    }
    let (decisions, rest) = (peer.exchange.takeDecisions(), peer.exchange.takeDecisions())
    #expect(decisions.map(\.requester.rawValue) == Array(stride(from: UInt64(9), to: 40, by: 2)))
    let last = try #require(decisions.last)
    let costs = last.candidates.map(\.seconds)
    #expect(costs.count == Decision.candidateLimit && costs == costs.sorted())
    #expect(last.handle == [7] && last.block == 12 && rest.isEmpty)
  }
}

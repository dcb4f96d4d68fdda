import Placement
import Support
import Testing

@testable import NFSServer

@Suite struct RankingCacheTests {
  private func question(_ last: UInt8, exportID: UInt32 = 1) -> RankingCache.Question {
    RankingCache.Question(client: client(last), exportID: exportID)
  }

  private func client(_ last: UInt8) -> ClientLocation {
    ClientLocation(address: [10, 0, 0, last], locality: Locality())
  }

  private var ranked: [RankedCandidate] {
    Ranking.ranked(
      [Candidate(id: 7, addresses: [[10, 0, 0, 9]], locality: Locality())], for: client(1))
  }

  @Test("a cached ranking applies to one client, one export and one generation")
  func replies() {
    var rankings = RankingCache()
    rankings.record(ranked, to: question(1), at: 5)
    #expect(rankings.ranking(for: question(1), at: 5) == ranked)
    #expect(rankings.ranking(for: question(2), at: 5) == nil)
    #expect(rankings.ranking(for: question(1, exportID: 2), at: 5) == nil)
    #expect(rankings.ranking(for: question(1), at: 6) == nil)
    #expect(rankings.ranking(for: question(1), at: 4) == nil)
  }

  @Test("a ranking from an older generation does not replace a newer one")
  func late() {
    var rankings = RankingCache()
    rankings.record([], to: question(1), at: 6)
    rankings.record(ranked, to: question(1), at: 5)
    rankings.record(ranked, to: question(2), at: 5)
    #expect(rankings.ranking(for: question(1), at: 6) == [])
    #expect(rankings.ranking(for: question(2), at: 6) == nil)
    // A later generation invalidates all entries.
    rankings.record(ranked, to: question(2), at: 7)
    #expect(rankings.ranking(for: question(1), at: 7) == nil)
  }
}

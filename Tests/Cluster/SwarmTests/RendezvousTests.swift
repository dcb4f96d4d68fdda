import Placement
import Support
import Testing

@testable import Swarm

@Suite struct RendezvousTests {
  private func winner(_ chunk: Chunk, _ members: [UInt64]) -> UInt64? {
    Rendezvous.best(of: members.map(member), for: chunk)?.rawValue
  }

  @Test("the tracker depends on the file, the version and the chunk")
  func spread() {
    let members = Array(UInt64(1)...8)
    let versions = (UInt64(1)...200).map { change in
      Chunk(version: FileVersion(file: version(1).file, change: change), number: 0)
    }
    for chunks in [(0..<200).map { chunk($0) }, (0..<200).map { chunk(1, $0) }, versions] {
      #expect(Set(chunks.map { winner($0, members) }).count == members.count)
    }
  }

  @Test(
    "each of two members wins a share of the chunks proportional to its weight",
    arguments: [(1.0, 1.0), (1.0, 0.25), (0.0625, 1.0), (3.0, 1.0)])
  func shares(one: Double, other: Double) {
    let count = 4000
    let won = (0..<UInt64(count)).count {
      Rendezvous.score(Rendezvous.draw($0, member(1)), weight: one)
        > Rendezvous.score(Rendezvous.draw($0, member(2)), weight: other)
    }
    let expected = one / (one + other)
    #expect(abs(Double(won) / Double(count) - expected) < 0.03)
  }

  @Test("when a member leaves, only its chunks move, spread over all others")
  func minimalMovement() {
    let members = Array(UInt64(1)...8)
    var heirs: [UInt64: Int] = [:]
    for number: UInt32 in 0..<2000 {
      let before = winner(chunk(1, number), members)
      let after = winner(chunk(1, number), members.filter { $0 != 3 })
      if before == 3 {
        heirs[after ?? 0, default: 0] += 1
      } else {
        #expect(before == after)
      }
    }
    #expect(heirs.count == 7, "\(heirs)")
    #expect(heirs.values.allSatisfy { $0 > 10 && $0 < 80 }, "\(heirs)")
  }
}

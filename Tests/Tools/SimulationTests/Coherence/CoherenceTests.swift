import CoherenceSimulation
import TestHistory
import Testing

/// Seeded histories of an MDS, peers and clients with injected faults.
@Suite struct CoherenceTests {
  @Test("no client reads stale data in 3,000 histories")
  func histories() async {
    let taskCount = 4
    let perTask = 750
    var all = CoherenceHistory.Outcome()
    await withTaskGroup(of: CoherenceHistory.Outcome.self) { tasks in
      for task in 0..<taskCount {
        tasks.addTask {
          var sum = CoherenceHistory.Outcome()
          for number in 0..<perTask {
            let seed = UInt64(task * perTask + number)
            let outcome = CoherenceHistory.run(seed: seed)
            #expect(outcome.failure == nil, "seed \(seed)")
            sum.readCount += outcome.readCount
            sum.servedCount += outcome.servedCount
            sum.retainedCount += outcome.retainedCount
            sum.failoverCount += outcome.failoverCount
            sum.signedGrants.merge(outcome.signedGrants, uniquingKeysWith: +)
            if outcome.failure != nil { break }
          }
          return sum
        }
      }
      for await sum in tasks {
        all.readCount += sum.readCount
        all.servedCount += sum.servedCount
        all.retainedCount += sum.retainedCount
        all.failoverCount += sum.failoverCount
        all.signedGrants.merge(sum.signedGrants, uniquingKeysWith: +)
      }
    }
    // The test proves nothing unless peers served many of the reads.
    #expect(all.servedCount > 30_000 && all.readCount > all.servedCount)
    #expect(all.signedGrants[.accepted, default: 0] > 3000)
    #expect(all.failoverCount > 1000 && all.retainedCount > 50)
    for fate in SignedGrantFate.allCases {
      #expect(all.signedGrants[fate, default: 0] > 50, "\(fate)")
    }
  }

  @Test("the histories that the environment selects have no violation")
  func search() {
    for seed in TestLength.seeds {
      guard let failure = CoherenceHistory.run(seed: seed).failure else { continue }
      _ = CoherenceHistory.run(seed: seed) { print($0) }
      Issue.record("seed \(seed): \(failure)")
      return
    }
  }

  @Test("the checker detects a bug", arguments: CoherenceFlaw.allCases)
  func flaws(flaw: CoherenceFlaw) {
    let found = (0..<2000 as Range<UInt64>).first { seed in
      CoherenceHistory.run(seed: seed, flaw: flaw).failure != nil
    }
    #expect(found != nil)
  }
}

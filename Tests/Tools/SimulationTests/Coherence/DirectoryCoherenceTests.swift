import CoherenceSimulation
import TestHistory
import Testing

/// Seeded histories of changes to directories that peers serve, with injected faults.
@Suite struct DirectoryCoherenceTests {
  @Test("no peer replies from an outdated directory, and every change ends, in 300 histories")
  func histories() {
    var counts: [DirectoryHistory.Event: Int] = [:]
    for seed in 0..<300 as Range<UInt64> {
      let outcome = DirectoryHistory.run(seed: seed)
      #expect(outcome.failure == nil, "seed \(seed)")
      guard outcome.failure == nil else { return }
      counts.merge(outcome.counts, uniquingKeysWith: +)
    }
    // The test proves nothing about an event that the histories do not contain.
    #expect(counts[.reply, default: 0] > 10_000)
    for event in DirectoryHistory.Event.allCases {
      #expect(counts[event, default: 0] > 10, "\(event)")
    }
  }

  @Test("the histories that the environment selects have no violation")
  func search() {
    for seed in TestLength.seeds {
      guard let failure = DirectoryHistory.run(seed: seed).failure else { continue }
      _ = DirectoryHistory.run(seed: seed) { print($0) }
      Issue.record("seed \(seed): \(failure)")
      return
    }
  }

  @Test("the checker detects a bug", arguments: DirectoryFlaw.allCases)
  func flaws(flaw: DirectoryFlaw) {
    let found = (0..<1000 as Range<UInt64>).first { seed in
      DirectoryHistory.run(seed: seed, flaw: flaw).failure != nil
    }
    #expect(found != nil)
  }
}

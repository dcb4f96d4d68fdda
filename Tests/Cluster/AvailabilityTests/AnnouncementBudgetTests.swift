import Availability
import Support
import Testing

@Suite struct AnnouncementBudgetTests {
  /// Returns the cluster's number of deltas in each second while every member always has changes.
  private func deltas(memberCount: Int, seconds: Int) -> [Int] {
    var budgets = (0..<memberCount).map {
      AnnouncementBudget(seed: UInt64($0) &* 0x9e37_79b9_7f4a_7c15)
    }
    return (0..<seconds).map { second in
      var count = 0
      for tick in 0..<Int(.seconds(1) / AnnouncementBudget.interval) {
        let now = Instant.zero + .seconds(second) + AnnouncementBudget.interval * tick
        for index in budgets.indices
        where budgets[index].tick(memberCount: memberCount, now: now).maySendDelta {
          budgets[index].recordDeltaSent()
          count += 1
        }
      }
      return count
    }
  }

  @Test("a small cluster sends three deltas per member at first, then twelve per second")
  func small() {
    let counts = deltas(memberCount: 60, seconds: 21)
    #expect(counts[0] == 3 * 60)
    #expect(counts.dropFirst().reduce(0, +) == 20 * 12)
  }

  @Test("a large cluster sends about twelve deltas per second, one per member in turn")
  func large() {
    let counts = deltas(memberCount: 300, seconds: 25)
    #expect(counts.allSatisfy { (8...16).contains($0) })
    #expect((299...301).contains(counts.reduce(0, +)))
  }
}

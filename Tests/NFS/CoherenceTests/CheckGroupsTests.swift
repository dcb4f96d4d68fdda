import Support
import Testing

@testable import Coherence

@Suite struct CheckGroupsTests {
  @Test("after an idle time, a directory's group is those that were used with it")
  func groups() {
    var groups = CheckGroups()
    for (key, time) in [(1, 0), (2, 1), (3, 2), (4, 100)] {
      _ = groups.recordUse(of: UInt64(key), isDue: false, now: .seconds(time))
    }
    groups.expect(5, now: .seconds(1))
    #expect(groups.recordUse(of: 1, isDue: true, now: .seconds(300)) == [2, 3])
  }

  @Test("uses at random pay for a bounded number of further checks")
  func budget() {
    var groups = CheckGroups()
    let total = (0..<1000).reduce(0) { sum, key in
      sum + groups.allow(groups.recordUse(of: UInt64(key), isDue: true, now: .zero).count)
    }
    #expect(total <= 8 * 1000 + 256)
  }
}

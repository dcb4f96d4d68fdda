import Exports
import Linux
import Support
import Testing

@testable import LocalDisk

@Suite struct AccessCacheTests {
  private static let second: Int64 = 1_000_000_000
  private static let now = 1000 * second

  @Test("a result for an object that changed just now, or in the future, is not cached")
  func tick() {
    var replies = AccessCache<Int, String>(capacity: 3)
    let settled: Int64 = Self.now - ClockTick.fineNanoseconds
    for changed in [settled + 1, Self.now, Self.now + 1] {
      replies.record("yes", for: 1, changed: changed, now: Self.now)
      #expect(replies.isEmpty)
    }
    replies.record("yes", for: 1, changed: settled, now: Self.now)
    #expect(replies.value(for: 1, stamp: settled, now: Self.now, lifetime: Self.second) == "yes")
  }
}

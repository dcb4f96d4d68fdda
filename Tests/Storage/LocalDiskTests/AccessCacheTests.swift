import Linux
import Testing

@testable import LocalDisk

@Suite struct AccessCacheTests {
  private static let second: Int64 = 1_000_000_000
  private static let now = 1000 * second

  /// Returns a cache with an entry for key 1, about an object that changed a second earlier.
  private static func replies() -> AccessCache<Int, String> {
    var replies = AccessCache<Int, String>(limit: 3)
    replies.insert("yes", for: 1, changed: now - second, now: now)
    return replies
  }

  @Test("an entry is valid for a second while the object is unchanged")
  func lifetime() {
    let replies = Self.replies()
    let changed = Self.now - Self.second
    #expect(replies.value(for: 1, changed: changed, now: Self.now) == "yes")
    #expect(replies.value(for: 1, changed: changed, now: Self.now + Self.second - 1) == "yes")
    #expect(replies.value(for: 1, changed: changed, now: Self.now + Self.second) == nil)
    #expect(replies.value(for: 2, changed: changed, now: Self.now) == nil)
  }

  @Test("an entry is invalid if the object changes or the clock goes backwards")
  func changed() {
    let replies = Self.replies()
    #expect(replies.value(for: 1, changed: Self.now, now: Self.now + 1) == nil)
    #expect(
      replies.value(for: 1, changed: Self.now - Self.second, now: Self.now - 1) == nil)
  }

  @Test("a result for an object that changed just now, or in the future, is not cached")
  func tick() {
    var replies = AccessCache<Int, String>(limit: 3)
    for changed in [Self.now - ClockTick.fineNanoseconds + 1, Self.now, Self.now + 1] {
      replies.insert("yes", for: 1, changed: changed, now: Self.now)
      #expect(replies.value(for: 1, changed: changed, now: Self.now) == nil)
    }
  }

  @Test("at the limit only the oldest entry is evicted")
  func limit() {
    var replies = Self.replies()
    for question in 2...4 { replies.insert("no", for: question, changed: 0, now: Self.now) }
    #expect(replies.count == 3)
    #expect(replies.value(for: 2, changed: 0, now: Self.now) == "no")
  }
}

import Support
import Testing

@testable import Exports

@Suite struct AnswerCacheTests {
  private static let second: Int64 = 1_000_000_000
  private static let now: Int64 = 1000 * second
  private static let changed: Int64 = now - second

  /// Has an entry for key 1, about an object that changed a second earlier.
  private var answers = AnswerCache<Int, Int64, Int64, String>(capacity: 3)

  init() { answers[1] = Answer("yes", stamp: Self.changed, askedAt: Self.now) }

  private func value(for key: Int, stamp: Int64 = Self.changed, now: Int64) -> String? {
    answers.value(for: key, stamp: stamp, now: now, lifetime: Self.second)
  }

  @Test("an entry is valid for its lifetime while the object is unchanged")
  func lifetime() {
    #expect(value(for: 1, now: Self.now) == "yes")
    #expect(value(for: 1, now: Self.now + Self.second - 1) == "yes")
    #expect(value(for: 1, now: Self.now + Self.second) == nil)
    #expect(value(for: 2, now: Self.now) == nil)
  }

  @Test("an entry is invalid if the object changes or the clock goes backwards")
  func changed() {
    #expect(value(for: 1, stamp: Self.now, now: Self.now + 1) == nil)
    #expect(value(for: 1, now: Self.now - 1) == nil)
  }

  @Test("at the limit only the oldest entry is evicted")
  mutating func limit() {
    for key in 2...3 { answers[key] = Answer("no", stamp: 0, askedAt: Self.now) }
    #expect(value(for: 1, now: Self.now) == "yes")
    answers[4] = Answer("no", stamp: 0, askedAt: Self.now)
    #expect(answers.count == 3)
    #expect(value(for: 1, now: Self.now) == nil)
    #expect(value(for: 2, stamp: 0, now: Self.now) == "no")
  }

  @Test("on a monotonic clock, an answer ends with its lifetime, or if a newer one is required")
  func monotonic() {
    let answer = Answer<UInt64, Instant, String>("yes", stamp: 7, askedAt: .seconds(10))
    #expect(answer.isValid(for: 7, now: .seconds(69), lifetime: .seconds(60)))
    #expect(!answer.isValid(for: 7, now: .seconds(70), lifetime: .seconds(60)))
    #expect(answer.isValid(for: 7, since: .seconds(10)))
    #expect(!answer.isValid(for: 7, since: .seconds(11)))
    #expect(!answer.isValid(for: 8, since: .seconds(10)))
  }
}

import Testing

@testable import MetadataServer

@Suite struct RecentAnswersTests {
  private static let second: Int64 = 1_000_000_000
  private static let now = 1000 * second

  /// Holds an answer to 1 about an object that changed a second before.
  private static func answers() -> RecentAnswers<Int, String> {
    var answers = RecentAnswers<Int, String>(limit: 3)
    answers.note("yes", to: 1, changed: now - second, now: now)
    return answers
  }

  @Test("an answer holds while the object is unchanged, for a second")
  func lifetime() {
    let answers = Self.answers()
    let changed = Self.now - Self.second
    #expect(answers.answer(to: 1, changed: changed, now: Self.now) == "yes")
    #expect(answers.answer(to: 1, changed: changed, now: Self.now + Self.second - 1) == "yes")
    #expect(answers.answer(to: 1, changed: changed, now: Self.now + Self.second) == nil)
    #expect(answers.answer(to: 2, changed: changed, now: Self.now) == nil)
  }

  @Test("a change of the object ends it, and so does a clock that went back")
  func changed() {
    let answers = Self.answers()
    #expect(answers.answer(to: 1, changed: Self.now, now: Self.now + 1) == nil)
    #expect(
      answers.answer(to: 1, changed: Self.now - Self.second, now: Self.now - 1) == nil)
  }

  @Test("an answer about an object that changed just now, or in the future, is not kept")
  func tick() {
    var answers = RecentAnswers<Int, String>(limit: 3)
    for changed in [Self.now - RecentAnswers<Int, String>.tick + 1, Self.now, Self.now + 1] {
      answers.note("yes", to: 1, changed: changed, now: Self.now)
      #expect(answers.answer(to: 1, changed: changed, now: Self.now) == nil)
    }
  }

  @Test("at the limit only the oldest entry is evicted")
  func limit() {
    var answers = Self.answers()
    for question in 2...4 { answers.note("no", to: question, changed: 0, now: Self.now) }
    #expect(answers.count == 3)
    #expect(answers.answer(to: 2, changed: 0, now: Self.now) == "no")
  }
}

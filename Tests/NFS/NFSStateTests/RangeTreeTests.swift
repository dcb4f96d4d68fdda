import NFSv4
import TestSupport
import Testing

@testable import NFSState

@Suite struct RangeTreeTests {
  private typealias Held = FileLocks.Held
  private typealias Span = FileLocks.Span

  private func held(_ first: UInt64, _ last: UInt64, _ owner: UInt64) -> Held {
    Held(
      owner: StateidOther(high: owner, low: 0), span: Span(first: first, last: last),
      isExclusive: false)
  }

  @Test("queries match a linear search after any sequence of inserts and removals")
  func model() {
    var tree = RangeTree()
    var all: [Held] = []
    var numbers = Numbers()
    for round in 0..<4000 {
      // The tree grows, shrinks to empty, and grows again.
      let isGrowing = round % 1000 < 600
      if numbers.next(below: 10) < (isGrowing ? 8 : 1) {
        let first = numbers.next(below: 200)
        let new = held(first, first + numbers.next(below: 20), numbers.next(below: 4))
        let isThere = all.contains { $0.owner == new.owner && $0.span.first == new.span.first }
        if !isThere {
          tree.insert(new)
          all.append(new)
        }
      } else if !all.isEmpty {
        tree.remove(all.remove(at: Int(numbers.next(below: UInt64(all.count)))))
      }
      let first = numbers.next(below: 220)
      let span = Span(first: first, last: first + numbers.next(below: 10))
      let owner = StateidOther(high: numbers.next(below: 4), low: 0)
      let there = all.filter { $0.span.overlaps(span) }
      #expect((tree.first(overlapping: span) == nil) == there.isEmpty)
      let others = there.filter { $0.owner != owner }
      let found = tree.first(overlapping: span, except: owner)
      #expect(found?.span.first == others.map(\.span.first).min())
      if let found { #expect(others.contains(found)) }
      #expect(tree.count == all.count)
      #expect(tree.extent?.first == all.map(\.span.first).min())
      #expect(tree.extent?.last == all.map(\.span.last).max())
    }
    #expect(Set(tree.all) == Set(all))
  }

  @Test("the tree's height is logarithmic for any insertion order")
  func height() {
    var numbers = Numbers()
    for (count, height) in [(1000, 14), scaled((4096, 17), full: (65_536, 23))] as [(UInt64, Int)] {
      var rising = RangeTree()
      var falling = RangeTree()
      var mixed = RangeTree()
      for number in 0..<count {
        rising.insert(held(2 * number, 2 * number, 1))
        falling.insert(held(2 * (count - number), 2 * (count - number), number))
        mixed.insert(held(numbers.next(below: 1 << 30), .max, number))
      }
      #expect(rising.height <= height && falling.height <= height && mixed.height <= height)
      for number in 0..<count where number % 16 != 0 {
        rising.remove(held(2 * number, 2 * number, 1))
      }
      #expect(rising.count == Int(count) / 16 + (count % 16 == 0 ? 0 : 1))
      #expect(rising.height <= height - 4)
    }
  }
}

import Support
import Testing

@testable import Membership

/// A queue whose items are 20 bytes long.
private final class TestQueue {
  var queue: RumorQueue

  init(limit: Int) { queue = RumorQueue(limit: limit) }

  var count: Int { queue.count }
  var isEmpty: Bool { queue.isEmpty }
  var dropped: UInt64 { queue.dropped }

  func add(_ bytes: [UInt8], on subject: RumorQueue.Subject) { queue.add(bytes, on: subject) }

  /// Takes items from the queue and returns the first byte of each.
  func take(budget: Int, copies: Int = 1, most: Int = 4) -> [UInt8] {
    var writer = ByteWriter()
    queue.take(into: &writer, budget: budget, copies: copies, most: most)
    return stride(from: 0, to: writer.count, by: 20).map { writer.bytes[$0] }
  }
}

@Suite struct RumorQueueTests {
  private func item(_ number: UInt8, count: Int = 20) -> [UInt8] {
    [UInt8](repeating: number, count: count)
  }

  private func subject(_ number: UInt8) -> RumorQueue.Subject { .member(MemberID(UInt64(number))) }

  @Test("an item is sent exactly the allowed number of times")
  func limit() {
    let queue = TestQueue(limit: 10)
    queue.add(item(1), on: subject(1))
    let taken = (0..<6).map { _ in queue.take(budget: 100) }
    #expect(taken == [[1], [1], [1], [1], [], []])
    #expect(queue.isEmpty)
  }

  @Test("a datagram to several members counts as that many transmissions")
  func copies() {
    let queue = TestQueue(limit: 10)
    queue.add(item(1), on: subject(1))
    let taken = (0..<3).map { _ in queue.take(budget: 100, copies: 3) }
    #expect(taken == [[1], [1], []])
  }

  @Test("the least often sent items come first, and ties go to the oldest")
  func order() {
    let queue = TestQueue(limit: 10)
    for number: UInt8 in 1...3 { queue.add(item(number), on: subject(number)) }
    #expect(queue.take(budget: 40) == [1, 2])
    queue.add(item(4), on: subject(4))
    #expect(queue.take(budget: 60) == [3, 4, 1])
    #expect(queue.take(budget: 45) == [2, 3])
  }

  @Test("an item that does not fit waits for a larger datagram and lets smaller ones pass")
  func misfit() {
    let queue = TestQueue(limit: 10)
    queue.add(item(1, count: 60), on: subject(1))
    queue.add(item(2), on: subject(2))
    #expect(queue.take(budget: 50) == [2])
    #expect(queue.take(budget: 80) == [1, 1, 1, 2])
  }

  @Test("a newer item on a subject replaces the older one and resets its count")
  func replace() {
    let queue = TestQueue(limit: 10)
    queue.add(item(1), on: subject(1))
    _ = queue.take(budget: 20)
    queue.add(item(9), on: subject(1))
    #expect(queue.count == 1)
    let taken = (0..<5).map { _ in queue.take(budget: 100) }
    #expect(taken == [[9], [9], [9], [9], []])
  }

  @Test("a full queue drops the oldest of the most often sent items, and counts the drop")
  func full() {
    let queue = TestQueue(limit: 3)
    for number: UInt8 in 1...3 { queue.add(item(number), on: subject(number)) }
    _ = queue.take(budget: 40)
    queue.add(item(4), on: subject(4))
    #expect(queue.dropped == 1 && queue.count == 3)
    #expect(queue.take(budget: 100) == [3, 4, 2])
  }

  @Test("constant removal and replacement of items leaks no entries")
  func churn() {
    let queue = TestQueue(limit: 8)
    var random = SplitMix64(seed: 1)
    for _ in 0..<5000 {
      let number = UInt8.random(in: 0..<20, using: &random)
      switch Int.random(in: 0..<4, using: &random) {
      case 0: queue.queue.remove(subject(number))
      case 1: _ = queue.take(budget: 60)
      default: queue.add(item(number), on: subject(number))
      }
      #expect(queue.count <= 8)
    }
    while !queue.isEmpty { _ = queue.take(budget: 1000) }
    #expect(queue.take(budget: 1000).isEmpty)
  }
}

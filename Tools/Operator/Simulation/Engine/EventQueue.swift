import HeapModule

/// The virtual clock and its pending events, which are ordered by time, then by scheduling order.
struct EventQueue {
  private struct Item: Comparable {
    var nanoseconds: Int64
    /// Unique in a queue, so that the order does not depend on how the heap breaks ties.
    var sequence: UInt64
    var event: SimulatedEvent

    static func < (left: Item, right: Item) -> Bool {
      (left.nanoseconds, left.sequence) < (right.nanoseconds, right.sequence)
    }

    static func == (left: Item, right: Item) -> Bool { left.sequence == right.sequence }
  }

  /// The virtual time, as set by the last event taken or by ``advance(to:)``.
  private(set) var nowNanoseconds: Int64 = 0
  private var heap: Heap<Item> = []
  private var nextSequence: UInt64 = 0

  /// The number of pending events.
  var count: Int { heap.count }

  /// The time of the next event.
  var nextNanoseconds: Int64? { heap.min?.nanoseconds }

  /// Adds an event. An event in the past runs now, after those that are already due.
  mutating func schedule(_ event: SimulatedEvent, at nanoseconds: Int64) {
    let item = Item(
      nanoseconds: max(nanoseconds, nowNanoseconds), sequence: nextSequence, event: event)
    nextSequence += 1
    heap.insert(item)
  }

  /// Removes the next event, unless it is later than `limit`, and advances the clock to it.
  mutating func next(notAfter limit: Int64) -> SimulatedEvent? {
    guard let first = heap.min, first.nanoseconds <= limit else { return nil }
    heap.removeMin()
    nowNanoseconds = first.nanoseconds
    return first.event
  }

  /// Advances the clock. No event may be due by the new time.
  mutating func advance(to nanoseconds: Int64) {
    precondition(nextNanoseconds.map { $0 > nanoseconds } ?? true, "an earlier event is pending")
    nowNanoseconds = max(nowNanoseconds, nanoseconds)
  }
}

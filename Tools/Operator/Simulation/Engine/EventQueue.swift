/// The virtual clock and its pending events. A 4-ary heap orders them by time, then by scheduling
/// order.
struct EventQueue {
  private struct Item {
    var nanoseconds: Int64
    var sequence: UInt64
    var event: SimulatedEvent

    @inline(__always)
    func isBefore(_ other: Item) -> Bool {
      nanoseconds != other.nanoseconds
        ? nanoseconds < other.nanoseconds : sequence < other.sequence
    }
  }

  /// The virtual time, as set by the last event taken or by ``advance(to:)``.
  private(set) var nowNanoseconds: Int64 = 0
  private var heap: ContiguousArray<Item> = []
  private var nextSequence: UInt64 = 0

  /// The number of pending events.
  var count: Int { heap.count }

  /// The time of the next event.
  var nextNanoseconds: Int64? { heap.first?.nanoseconds }

  /// Adds an event. An event in the past runs now, after those that are already due.
  mutating func schedule(_ event: SimulatedEvent, at nanoseconds: Int64) {
    let item = Item(
      nanoseconds: max(nanoseconds, nowNanoseconds), sequence: nextSequence, event: event)
    nextSequence += 1
    heap.append(item)
    heap.withUnsafeMutableBufferPointer { Self.rise(item, in: $0) }
  }

  /// Removes the next event, unless it is later than `limit`, and advances the clock to it.
  mutating func next(notAfter limit: Int64) -> SimulatedEvent? {
    guard let first = heap.first, first.nanoseconds <= limit, let last = heap.popLast() else {
      return nil
    }
    nowNanoseconds = first.nanoseconds
    if !heap.isEmpty { heap.withUnsafeMutableBufferPointer { Self.sink(last, in: $0) } }
    return first.event
  }

  /// Advances the clock. No event may be due by the new time.
  mutating func advance(to nanoseconds: Int64) {
    precondition(nextNanoseconds.map { $0 > nanoseconds } ?? true, "an earlier event is pending")
    nowNanoseconds = max(nowNanoseconds, nanoseconds)
  }

  /// Sifts an item up from the last position.
  private static func rise(_ item: Item, in heap: UnsafeMutableBufferPointer<Item>) {
    var index = heap.count - 1
    while index > 0 {
      let parent = (index - 1) / 4
      guard item.isBefore(heap[parent]) else { break }
      heap[index] = heap[parent]
      index = parent
    }
    heap[index] = item
  }

  /// Sifts an item down from the vacant root.
  private static func sink(_ item: Item, in heap: UnsafeMutableBufferPointer<Item>) {
    var index = 0
    while true {
      let child = 4 * index + 1
      guard child < heap.count else { break }
      var least = child
      for other in child + 1..<max(child + 1, min(child + 4, heap.count))
      where heap[other].isBefore(heap[least]) {
        least = other
      }
      guard heap[least].isBefore(item) else { break }
      heap[index] = heap[least]
      index = least
    }
    heap[index] = item
  }
}

import DequeModule
import NFSv4

/// A client's delegations in the order in which they are recalled under pressure, oldest first.
///
/// An entry stays in the queue when its state ends, so callers must check what `popFirst` returns.
/// The queue is compacted when it is twice as long as the number of states held.
struct EvictionQueue: Sendable {
  private var order = Deque<StateidOther>()

  /// - Parameter held: all states of this kind that the client holds.
  mutating func append(_ state: StateidOther, held: Set<StateidOther>) {
    if order.count >= 2 * held.count + 16 {
      var unseen = held
      order = Deque(order.filter { unseen.remove($0) != nil })
    }
    order.append(state)
  }

  mutating func popFirst() -> StateidOther? { order.popFirst() }
}

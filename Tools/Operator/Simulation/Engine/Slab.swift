/// Stores the payloads of pending events in reusable numbered slots.
struct Slab<Element> {
  private var slots: ContiguousArray<Element?> = []
  private var free: ContiguousArray<Int32> = []

  /// The number of stored values.
  var count: Int { slots.count - free.count }

  /// Stores a value and returns its slot.
  mutating func insert(_ element: Element) -> Int32 {
    if let slot = free.popLast() {
      slots[Int(slot)] = element
      return slot
    }
    slots.append(element)
    return Int32(slots.count - 1)
  }

  /// The value in a slot, without removing it.
  subscript(slot: Int32) -> Element? { slots[Int(slot)] }

  /// Modifies the value in a slot, if there is one.
  mutating func update(_ slot: Int32, _ change: (inout Element) -> Void) {
    guard var element = slots[Int(slot)] else { return }
    change(&element)
    slots[Int(slot)] = element
  }

  /// Removes and returns the value in a slot, or returns nil if it is empty.
  mutating func take(_ slot: Int32) -> Element? {
    guard let element = slots[Int(slot)] else { return nil }
    slots[Int(slot)] = nil
    free.append(slot)
    return element
  }
}

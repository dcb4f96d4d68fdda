import DequeModule
import Support

/// The queue of rumors to disseminate. Each is sent a limited number of times, least often sent
/// first and then oldest first.
///
/// It holds at most `limit` items. When it is full, the oldest of the most often sent items is
/// dropped.
struct RumorQueue: Sendable {
  /// The subject of an item. A newer item on the same subject replaces the older one.
  enum Subject: Hashable {
    case member(MemberID)
    case payload(MemberID, UInt64)
  }

  private struct Item {
    let subject: Subject
    let bytes: [UInt8]
    let serial: UInt64
  }

  /// A reference to an item in one of `queues`. It is stale if the serial numbers differ.
  private struct Entry {
    let slot: Int
    let serial: UInt64
  }

  private let limit: Int
  private var slots: [Item?] = []
  private var free: [Int] = []
  private var slotOf: [Subject: Int] = [:]
  /// One queue for each transmission count.
  private var queues: [Deque<Entry>] = []
  private var serial: UInt64 = 0
  /// Items that were dropped because the queue was full.
  private(set) var dropped: UInt64 = 0

  init(limit: Int) { self.limit = max(1, limit) }

  var count: Int { slotOf.count }
  var isEmpty: Bool { slotOf.isEmpty }

  func contains(_ subject: Subject) -> Bool { slotOf[subject] != nil }

  /// Adds an unsent item, replacing any item on the same subject.
  mutating func add(_ bytes: [UInt8], on subject: Subject) {
    if let slot = slotOf[subject] { release(slot) }
    while slotOf.count >= limit { dropOne() }
    serial += 1
    let slot = free.popLast() ?? slots.count
    let item = Item(subject: subject, bytes: bytes, serial: serial)
    if slot == slots.count { slots.append(item) } else { slots[slot] = item }
    slotOf[subject] = slot
    push(Entry(slot: slot, serial: serial), sent: 0)
  }

  /// Removes the item on a subject.
  mutating func remove(_ subject: Subject) {
    if let slot = slotOf[subject] { release(slot) }
  }

  /// Writes items to a datagram while they fit.
  /// - Parameters:
  ///   - budget: the maximum bytes to write.
  ///   - copies: the number of members that the datagram goes to.
  ///   - most: the number of transmissions after which an item is removed.
  mutating func take(into writer: inout ByteWriter, budget: Int, copies: Int, most: Int) {
    let end = writer.count + max(0, budget)
    /// Items that do not fit keep their position. The search stops after a few of them.
    var misfits = 0
    var taken: [(Entry, Int)] = []
    for sent in 0..<queues.count {
      var kept: [Entry] = []
      while misfits < 8, end - writer.count >= Self.smallestBytes, let entry = queues[sent].first {
        queues[sent].removeFirst()
        guard let item = slots[entry.slot], item.serial == entry.serial else { continue }
        if sent >= most {
          release(entry.slot)
        } else if item.bytes.count <= end - writer.count {
          writer.bytes(item.bytes)
          taken.append((entry, sent + max(1, copies)))
        } else {
          misfits += 1
          kept.append(entry)
        }
      }
      queues[sent].prepend(contentsOf: kept)
    }
    for (entry, sent) in taken {
      if sent >= most { release(entry.slot) } else { push(entry, sent: sent) }
    }
  }

  /// The minimum size of an item.
  private static let smallestBytes = 9

  private mutating func push(_ entry: Entry, sent: Int) {
    while queues.count <= sent { queues.append(Deque()) }
    queues[sent].append(entry)
    // Stale entries are normally dropped at the front. Compact the queue if too many accumulate
    // behind live ones.
    if queues[sent].count > 2 * limit + 16 {
      let slots = slots
      queues[sent].removeAll { slots[$0.slot]?.serial != $0.serial }
    }
  }

  private mutating func dropOne() {
    for sent in queues.indices.reversed() {
      while let entry = queues[sent].first {
        queues[sent].removeFirst()
        guard let item = slots[entry.slot], item.serial == entry.serial else { continue }
        release(entry.slot)
        dropped += 1
        return
      }
    }
  }

  private mutating func release(_ slot: Int) {
    guard let item = slots[slot] else { return }
    slotOf[item.subject] = nil
    slots[slot] = nil
    free.append(slot)
  }
}

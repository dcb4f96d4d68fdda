import DequeModule
import GossipCipher
import Support

/// The table of other members. Alive and suspect members are in the probe ring. Dead and departed
/// members keep their rows for a while and then leave only a tombstone.
///
/// A member keeps its slot for as long as it has a row. Nothing depends on hash table order, so
/// equal histories produce equal tables.
struct MemberTable: Sendable {
  enum State: UInt8 {
    case alive, suspect, dead, left

    var isLive: Bool { self == .alive || self == .suspect }
  }

  struct Row: Sendable {
    fileprivate(set) var box: RecordBox
    fileprivate(set) var incarnation: UInt64
    /// When the member died or left. Distinguishes this death from an earlier one.
    fileprivate var diedAt: Instant
    /// 0 if unknown.
    var roundTripMicroseconds: UInt32
    /// The member's index in the ring; -1 if it is not live.
    fileprivate var ringIndex: Int32
    fileprivate(set) var state: State

    var record: MemberRecord { box.record }
    var id: MemberID { box.record.id }
  }

  private struct Death {
    let slot: Int
    let id: MemberID
    let at: Instant
  }

  /// The number of dead members beyond which new members displace them.
  private static let deadLimit = 1024

  private let limit: Int
  private let pool: MemberRecordPool?
  private var rows: ContiguousArray<Row?> = []
  /// The live members, indexed by digest key.
  private(set) var buckets = MemberBuckets()
  private var free: [Int] = []
  private var slotOf: [MemberID: Int32] = [:]
  /// Indexed by slot, up to the highest slot whose member has reported a load.
  private var loads: ContiguousArray<MemberLoad> = []
  /// The slots of live members in the order of probing.
  private var ring: ContiguousArray<Int32> = []
  /// The ring index of the next member to probe.
  private var probeIndex = 0
  /// Deaths in chronological order. Entries of members that came back are stale.
  private var deaths = Deque<Death>()
  /// Tombstones: the last incarnation of each removed member.
  private var tombstones: [MemberID: UInt64] = [:]
  private var tombstoneOrder = Deque<MemberID>()

  init(limit: Int, pool: MemberRecordPool?) {
    self.limit = max(1, limit)
    self.pool = pool
  }

  var liveCount: Int { ring.count }

  func slot(of id: MemberID) -> Int? { slotOf[id].map(Int.init) }

  subscript(slot: Int) -> Row? {
    get { rows[slot] }
    set { rows[slot] = newValue }
  }

  func row(of id: MemberID) -> Row? { slotOf[id].flatMap { rows[Int($0)] } }

  /// Returns a live member.
  /// - Parameter index: less than ``liveCount``. The order of members is arbitrary.
  func live(_ index: Int) -> Row? { rows[Int(ring[index])] }

  /// Returns whether a live member has this gossip endpoint. The linear search is fast for seeds,
  /// which are added first.
  func hasLive(at endpoint: GossipEndpoint) -> Bool {
    rows.contains { $0?.state.isLive == true && $0?.record.gossip == endpoint }
  }

  func load(ofSlot slot: Int) -> MemberLoad { slot < loads.count ? loads[slot] : MemberLoad() }

  mutating func setLoad(_ load: MemberLoad, ofSlot slot: Int) {
    while loads.count <= slot { loads.append(MemberLoad()) }
    loads[slot] = load
  }

  /// Returns the last incarnation of a removed member.
  func tombstoneIncarnation(of id: MemberID) -> UInt64? { tombstones[id] }

  // MARK: Adding and removing

  /// Adds an unknown member at a random position among those not yet probed in this round.
  /// - Returns: its slot, or nil if the table is full of live members.
  mutating func insert(
    _ record: MemberRecord, incarnation: UInt64, random: inout some RandomNumberGenerator
  ) -> Int? {
    while slotOf.count >= limit {
      guard forgetOldest() else { return nil }
    }
    // Each new member displaces a dead one, so that replacing nodes does not fill the table.
    if slotOf.count - liveCount >= Self.deadLimit { _ = forgetOldest() }
    let slot = free.popLast() ?? rows.count
    let row = Row(
      box: box(record, incarnation), incarnation: incarnation, diedAt: .zero,
      roundTripMicroseconds: 0, ringIndex: -1, state: .alive)
    if slot == rows.count { rows.append(row) } else { rows[slot] = row }
    buckets.insert(record, incarnation: incarnation, slot: slot)
    slotOf[record.id] = Int32(slot)
    enterRing(slot, random: &random)
    return slot
  }

  /// Replaces a member's record and marks it as alive.
  mutating func revive(
    slot: Int, record: MemberRecord, incarnation: UInt64,
    random: inout some RandomNumberGenerator
  ) {
    guard let old = rows[slot] else { return }
    if old.state.isLive { buckets.remove(old.record, incarnation: old.incarnation) }
    buckets.insert(record, incarnation: incarnation, slot: slot)
    if old.record.boot != record.boot {
      rows[slot]?.roundTripMicroseconds = 0
      if slot < loads.count { loads[slot] = MemberLoad() }
    }
    if old.record != record {
      let box = box(record, incarnation)
      rows[slot]?.box = box
    }
    rows[slot]?.incarnation = incarnation
    rows[slot]?.state = .alive
    if !old.state.isLive { enterRing(slot, random: &random) }
  }

  mutating func suspect(slot: Int) {
    if rows[slot]?.state == .alive { rows[slot]?.state = .suspect }
  }

  /// Marks a live member as dead or departed.
  mutating func markDead(slot: Int, as state: State, incarnation: UInt64, now: Instant) {
    guard let row = rows[slot], row.state.isLive, !state.isLive else { return }
    leaveRing(slot)
    buckets.remove(row.record, incarnation: row.incarnation)
    rows[slot]?.state = state
    rows[slot]?.incarnation = incarnation
    rows[slot]?.diedAt = now
    deaths.append(Death(slot: slot, id: row.id, at: now))
    if deaths.count > 2 * slotOf.count + 16 {
      let table = self
      deaths.removeAll { !table.isInForce($0) }
    }
  }

  /// Replaces the rows of members that died before `time` with tombstones.
  mutating func forget(diedBefore time: Instant) {
    while let death = deaths.first, death.at < time || !isInForce(death) {
      deaths.removeFirst()
      if isInForce(death) { forget(death) }
    }
  }

  /// A lower bound on the earliest time at which a member of the table was declared dead.
  var oldestDeath: Instant? { deaths.first?.at }

  /// Returns a random member that failed rather than left, or nil if a few attempts find none.
  func randomDead(using random: inout some RandomNumberGenerator) -> Row? {
    guard !deaths.isEmpty else { return nil }
    for _ in 0..<4 {
      let death = deaths[Int.random(in: 0..<deaths.count, using: &random)]
      if isInForce(death), let row = rows[death.slot], row.state == .dead { return row }
    }
    return nil
  }

  private func isInForce(_ death: Death) -> Bool {
    guard death.slot < rows.count, let row = rows[death.slot] else { return false }
    return row.id == death.id && !row.state.isLive && row.diedAt == death.at
  }

  private mutating func forgetOldest() -> Bool {
    while let death = deaths.first {
      deaths.removeFirst()
      if isInForce(death) {
        forget(death)
        return true
      }
    }
    return false
  }

  private mutating func forget(_ death: Death) {
    guard let row = rows[death.slot] else { return }
    if tombstones.updateValue(row.incarnation, forKey: row.id) == nil {
      tombstoneOrder.append(row.id)
    }
    while tombstoneOrder.count > min(limit, 4 * Self.deadLimit), let oldest = tombstoneOrder.first {
      tombstoneOrder.removeFirst()
      tombstones[oldest] = nil
    }
    rows[death.slot] = nil
    slotOf[row.id] = nil
    if death.slot < loads.count { loads[death.slot] = MemberLoad() }
    free.append(death.slot)
  }

  private func box(_ record: MemberRecord, _ incarnation: UInt64) -> RecordBox {
    pool?.box(record, incarnation: incarnation) ?? RecordBox(record)
  }

  // MARK: The ring

  /// Returns the next member to probe, in round-robin order that is shuffled after every round.
  mutating func nextToProbe(using random: inout some RandomNumberGenerator) -> Row? {
    guard !ring.isEmpty else { return nil }
    if probeIndex >= ring.count {
      ring.shuffle(using: &random)
      for (index, slot) in ring.enumerated() { rows[Int(slot)]?.ringIndex = Int32(index) }
      probeIndex = 0
    }
    defer { probeIndex += 1 }
    return rows[Int(ring[probeIndex])]
  }

  /// Returns up to `count` distinct random live members.
  func randomLive(
    _ count: Int, except excluded: MemberID? = nil, using random: inout some RandomNumberGenerator
  ) -> [Row] {
    var result: [Row] = []
    guard count > 0, !ring.isEmpty else { return result }
    guard count < 8, count * 2 < ring.count else {
      // For a large sample, take a contiguous part of the shuffled ring.
      let start = Int.random(in: 0..<ring.count, using: &random)
      for offset in 0..<ring.count where result.count < count {
        guard let row = rows[Int(ring[(start + offset) % ring.count])] else { continue }
        if row.id != excluded { result.append(row) }
      }
      return result
    }
    var seen: [Int32] = []
    while result.count < count, seen.count < ring.count {
      let slot = ring[Int.random(in: 0..<ring.count, using: &random)]
      guard !seen.contains(slot), let row = rows[Int(slot)] else { continue }
      seen.append(slot)
      if row.id != excluded { result.append(row) }
    }
    return result
  }

  private mutating func enterRing(_ slot: Int, random: inout some RandomNumberGenerator) {
    let last = ring.count
    ring.append(Int32(slot))
    setRingSlot(Int32(slot), at: last)
    let index = Int.random(in: min(probeIndex, last)...last, using: &random)
    let other = ring[index]
    setRingSlot(Int32(slot), at: index)
    setRingSlot(other, at: last)
  }

  private mutating func leaveRing(_ slot: Int) {
    guard let row = rows[slot], row.ringIndex >= 0 else { return }
    var hole = Int(row.ringIndex)
    // Keep the members already probed in this round ahead of the rest.
    if hole < probeIndex {
      probeIndex -= 1
      setRingSlot(ring[probeIndex], at: hole)
      hole = probeIndex
    }
    let last = ring.removeLast()
    if hole < ring.count { setRingSlot(last, at: hole) }
    rows[slot]?.ringIndex = -1
  }

  private mutating func setRingSlot(_ slot: Int32, at index: Int) {
    ring[index] = slot
    rows[Int(slot)]?.ringIndex = Int32(index)
  }
}

extension MemberTable {
  var tableSizes: [TableSize] {
    [
      TableSize("gossip_members", slotOf.count),
      TableSize("gossip_tombstones", tombstones.count),
    ]
  }
}

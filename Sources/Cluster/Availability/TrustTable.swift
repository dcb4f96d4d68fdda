import Support

/// Remembers the claims that members failed to honor, and decides whose claims are ignored.
///
///     trusted  ── too many claims disproved within a few half-lives ─▸ distrusted
///        ▲                                                                │
///        └──────────────────────── the period ends ───────────────────────┘  longer each time
struct TrustTable: Sendable {
  /// A claim that was disproved and is ignored for a while.
  struct Denial: Hashable, Sendable {
    var member: MemberID
    var key: BlockKey
  }

  struct Record: Sendable {
    /// The number of disproved claims, after decay.
    var disproofs = 0
    var halvedAt = Instant.zero
    /// The number of times the member was distrusted.
    var offences = 0
    var distrustedUntil = Instant.zero
  }

  /// How long a block is not requested from a member that claimed it but did not have it.
  private static let denial = Duration.seconds(30)
  /// The number of disproved claims at which a member is distrusted.
  private static let disproofLimit = 8
  /// The half-life of a member's count of disproved claims.
  private static let halfLife = Duration.seconds(60)
  /// How long a member is distrusted the first time. The period doubles up to `distrustCeiling`.
  private static let distrust = Duration.seconds(30)
  private static let distrustCeiling = Duration.seconds(600)

  /// The end of each denial, oldest first.
  private(set) var denials = BoundedCache<Denial, Instant>(capacity: 4096)
  /// The members with a disproved claim. A record outlives its member's departure, so that leaving
  /// and rejoining does not reset it.
  private(set) var records = BoundedCache<MemberID, Record>(capacity: 2048)
  private var now = Instant.zero

  func isDenied(_ member: MemberID, _ key: BlockKey) -> Bool {
    !denials.isEmpty && denials[Denial(member: member, key: key)] != nil
  }

  func isDistrusted(_ member: MemberID) -> Bool {
    !records.isEmpty && records[member].map { now < $0.distrustedUntil } == true
  }

  /// Expires denials and distrust.
  mutating func advance(to now: Instant) {
    self.now = now
    while let oldest = denials.oldest, oldest.value <= now { denials.removeOldest() }
  }

  /// Denies a claim and counts it against its member.
  mutating func disprove(_ member: MemberID, _ key: BlockKey) {
    denials.insert(now + Self.denial, forKey: Denial(member: member, key: key))
    var record = records[member] ?? Record()
    while record.disproofs > 0, now - record.halvedAt >= Self.halfLife {
      record.disproofs /= 2
      record.halvedAt += Self.halfLife
    }
    if record.disproofs == 0 { record.halvedAt = now }
    record.disproofs += 1
    if record.disproofs >= Self.disproofLimit, record.distrustedUntil <= now {
      let period = Self.distrust * (1 << min(record.offences, 20))
      record.distrustedUntil = now + min(period, Self.distrustCeiling)
      record.disproofs = 0
      record.offences = record.offences + 1
    }
    records.insert(record, forKey: member)
  }

  /// Ends the denials of the blocks that a delta mentions. A removed block no longer counts against
  /// the member, because its reply merely overtook the gossip.
  mutating func lift(by delta: AvailabilityDelta, from member: MemberID) {
    guard var record = records[member] else { return }
    for (denial, _) in denials.filter({ $0.key.member == member }) {
      let mentions = { (entry: VersionBlocks) in
        entry.version == denial.key.version && entry.blocks.contains(denial.key.index)
      }
      let isRemoved = delta.removed.contains(where: mentions)
      if isRemoved { record.disproofs = max(0, record.disproofs - 1) }
      if isRemoved || delta.added.contains(where: mentions) { denials.removeValue(forKey: denial) }
    }
    records[member] = record.disproofs == 0 && record.offences == 0 ? nil : record
  }

  /// Ends the denials of a member that died or left.
  mutating func forget(_ member: MemberID) { denials.removeAll { $0.key.member == member } }
}

import Support

/// This node's view of the blocks that other members have announced.
///
/// Each member reports only its own contents, by deltas (``apply(_:from:now:)``) and by
/// anti-entropy (``beginPull(from:now:)``). Claims are stored exactly as announced, so that their
/// digest can be compared with the announcing member's. Disproved claims are tracked separately.
///
/// With `V` claimed versions and `M` members, memory use is at most
///
///     188 KB + 174 B × V + 2.8 KB × M
///     + 30 B    for each unique claim on a version, or 50 B for each additional shared bitmap
///     + 80 B + 8 B × min(runs, words)    for each distinct bitmap that has gaps and extends
///               beyond block 63
///     + V × (72 B + M / 50 B)    if there are more than 128 members
///     + 8 KiB   for each member with a missing delta
///
/// For example, 10,000 files cached in full by each of 100 members take 2.2 MB. One 100 GB file
/// (400,000 blocks of 256 KiB), of which each of 100 members holds a different half, takes 51 KB
/// per member, or 5.5 MB. The same data as 400,000 one-block files on all 100 members takes 70 MB.
/// ``ContentsLimits`` bounds the total.
public struct ContentsView: Sendable {
  /// This node's ID. Payloads that claim to come from it are refused.
  public let own: MemberID
  /// The memory limits and timeouts.
  public let limits: ContentsLimits
  /// The number of times a member was refused because of ``ContentsLimits/members``.
  public private(set) var refusedMembers: UInt64 = 0
  /// The number of claims dropped because of ``ContentsLimits/memberBytes`` or
  /// ``BlockBitmap/wordLimit``.
  public private(set) var clippedClaims: UInt64 = 0
  /// The number of versions evicted because of ``ContentsLimits/totalBytes``.
  public internal(set) var shedVersions: UInt64 = 0
  /// The number of claims that were disproved.
  public internal(set) var disprovedClaims: UInt64 = 0

  var claims = ClaimTable()
  /// Per-member state, indexed by slot. Nil marks a free slot.
  var views: ContiguousArray<MemberView?> = []
  var slots: [MemberID: Int] = [:]
  /// The slots of members that are distrusted.
  var distrustedSlots = MemberSet()
  /// Disproved claims, oldest first.
  var denials: ContiguousArray<Denial> = []
  /// The same denials, indexed by block.
  var deniedSlots: [BlockKey: MemberSet] = [:]
  /// The trust records of removed members, in order of removal.
  var formerTrust: ContiguousArray<(member: MemberID, trust: MemberTrust)> = []

  /// Creates an empty view for the node `own`.
  public init(own: MemberID, limits: ContentsLimits = ContentsLimits()) {
    self.own = own
    self.limits = limits
  }

  /// The known members, in ascending order.
  public var members: [MemberID] { slots.keys.sorted() }

  /// The number of versions with at least one claim.
  public var versionCount: Int { claims.versionCount }

  /// An upper estimate of the memory use in bytes, assuming that tables are at least as full as
  /// after growing.
  public var approximateBytes: Int {
    let logs = views.reduce(0) { $0 + ($1?.stream.logBytes ?? 0) }
    return MemoryLayout<ContentsView>.size + ClaimTable.fixedBytes + claims.bytes + logs
      + slots.count * MemberView.fixedBytes + denials.count * 3 * MemoryLayout<Denial>.stride
      + deniedSlots.count * 3 * MemoryLayout<(BlockKey, MemberSet)>.stride
  }

  /// Returns the latest summary from `member`, or nil if the member is unknown.
  public func summary(of member: MemberID) -> ContentsSummary? {
    slots[member].flatMap { views[$0]?.stream.announced }
  }

  /// Returns whether the view of `member` matches its latest summary.
  public func isExact(_ member: MemberID) -> Bool {
    slots[member].flatMap { views[$0]?.isExact } ?? false
  }

  /// Returns the root digest of the view of `member`. It equals the announced root if the view is
  /// exact.
  public func root(of member: MemberID) -> UInt64 {
    slots[member].flatMap { views[$0]?.tree.root } ?? DigestTree.emptyRoot
  }

  /// Applies a gossip payload: a ``ContentsDelta`` or a ``Holdings/announcement``. Pass only live
  /// members, and call ``forget(_:)`` when one dies.
  /// - Throws: ``ContentsError`` if the payload is malformed. The view is then unchanged.
  public mutating func apply(
    _ payload: [UInt8], from member: MemberID, now: Duration
  ) throws(ContentsError) -> DeltaVerdict {
    if payload.first == ContentsAnnouncement.format {
      return note(try ContentsAnnouncement.decode(payload), from: member, now: now)
    }
    let delta = try ContentsDelta(decoding: payload)
    advance(to: now)
    guard let slot = slot(adding: member) else { return .refused }
    guard let arrival = views[slot]?.stream.arrive(delta.summary), arrival != .stale else {
      return .stale
    }
    let entries = arrival == .late ? views[slot]?.stream.late(delta) ?? [] : delta.entries
    for entry in entries { apply(entry, of: slot) }
    views[slot]?.stream.keep(delta.summary.sequence, payload)
    compare(slot, now: now)
    shed(now: now)
    if arrival == .late { return .late }
    return .applied(gap: arrival == .next(gap: true) || views[slot]?.isExact != true)
  }

  /// Applies a summary that arrived without a delta, by gossip or in another reply.
  @discardableResult
  public mutating func note(
    _ summary: ContentsSummary, from member: MemberID, now: Duration
  ) -> DeltaVerdict {
    advance(to: now)
    guard let slot = slot(adding: member) else { return .refused }
    guard views[slot]?.stream.note(summary) == true else { return .stale }
    compare(slot, now: now)
    return .applied(gap: views[slot]?.isExact != true)
  }

  /// Removes all claims of a member that died or left. If it returns, it starts with an empty view
  /// but keeps its trust record.
  public mutating func forget(_ member: MemberID) {
    guard let slot = slots[member], let view = views[slot] else { return }
    for bucket in 0..<DigestTree.bucketCount {
      for claim in claims.claims(of: slot, in: bucket) {
        claims.update(slot, claim.version, in: bucket) { $0 = BlockBitmap() }
      }
    }
    if !view.trust.hasCleanRecord {
      formerTrust.append((member, view.trust))
      if formerTrust.count > limits.members { formerTrust.removeFirst() }
    }
    liftDenials { $0.slot == slot }
    distrustedSlots.remove(slot)
    slots[member] = nil
    views[slot] = nil
  }

  /// Returns a member's slot, assigning one if necessary. Returns nil if none is available.
  mutating func slot(adding member: MemberID) -> Int? {
    if let slot = slots[member] { return slot }
    guard member != own else { return nil }
    guard slots.count < limits.members else {
      refusedMembers += 1
      return nil
    }
    var view = MemberView(id: member)
    if let index = formerTrust.firstIndex(where: { $0.member == member }) {
      view.trust = formerTrust.remove(at: index).trust
    }
    let slot = views.firstIndex { $0 == nil } ?? views.count
    if slot == views.count { views.append(nil) }
    if view.trust.isDistrusted { distrustedSlots.insert(slot) }
    views[slot] = view
    slots[member] = slot
    return slot
  }

  /// Applies one entry of a delta.
  mutating func apply(_ entry: ContentsDelta.Entry, of slot: Int) {
    switch entry.change {
    case .dropped:
      excuseDenials(of: slot, entry.version, nil)
      update(slot, entry.version) { $0 = BlockBitmap() }
    case .removed(let blocks):
      excuseDenials(of: slot, entry.version, blocks)
      update(slot, entry.version) { $0.subtract(blocks) }
    case .added(let blocks):
      liftDenials { denial in
        denial.slot == slot && denial.key.version == entry.version
          && blocks.contains(denial.key.index)
      }
      var isWhole = true
      update(slot, entry.version, keepingOld: true) { isWhole = $0.formUnion(blocks) }
      if !isWhole { clip(slot) }
    case .digest:
      // The root digest already shows that the view is out of date.
      break
    }
  }

  /// Updates a member's claim on a version, along with its digests and memory accounting.
  /// - Parameter keepingOld: whether to keep the old claim, instead of dropping it, if the new one
  ///   exceeds the member's limit. That is correct if blocks were only added.
  mutating func update(
    _ slot: Int, _ version: FileVersion, keepingOld: Bool = false,
    _ body: (inout BlockBitmap) -> Void
  ) {
    guard let view = views[slot] else { return }
    let bucket = DigestTree.bucket(of: version)
    let remainingBytes = limits.memberBytes - view.chargedBytes
    var (before, after) = (0 as UInt64, 0 as UInt64)
    var (growth, versions) = (0, 0)
    var isClipped = false
    claims.update(slot, version, in: bucket) { blocks in
      let old = blocks
      body(&blocks)
      if Self.chargedBytes(blocks) - Self.chargedBytes(old) > max(0, remainingBytes) {
        isClipped = true
        blocks = keepingOld ? old : BlockBitmap()
      }
      blocks.compact()
      blocks.trim()
      before = DigestTree.term(of: version, old)
      after = DigestTree.term(of: version, blocks)
      growth = Self.chargedBytes(blocks) - Self.chargedBytes(old)
      versions = (blocks.isEmpty ? 0 : 1) - (old.isEmpty ? 0 : 1)
    }
    views[slot]?.tree.replace(before, by: after, in: bucket)
    views[slot]?.chargedBytes += growth
    views[slot]?.versionCount += versions
    if isClipped { clip(slot) }
  }

  /// Returns the bytes charged to a member for a claim.
  static func chargedBytes(_ blocks: BlockBitmap) -> Int {
    guard !blocks.isEmpty else { return 0 }
    return ClaimTable.rowBytes + MemoryLayout<VersionClaims.Single>.stride + blocks.heapBytes
  }

  /// Records that one of the member's claims was dropped because of a limit.
  mutating func clip(_ slot: Int) {
    views[slot]?.isClipped = true
    clippedClaims += 1
  }

  /// Compares the view of a member with its latest summary and schedules a pull if they differ.
  mutating func compare(_ slot: Int, now: Duration) {
    guard let isExact = views[slot]?.isExact else { return }
    views[slot]?.schedule.compared(isExact: isExact, now: now)
  }
}

extension ContentsView {
  /// The table sizes (docs/design/state.md).
  public var tableSizes: [TableSize] {
    [
      TableSize("contents_members", slots.count),
      TableSize("contents_versions", versionCount),
      TableSize("contents_denials", denials.count),
      TableSize("contents_former_trust", formerTrust.count),
    ]
  }
}

import Support

/// This node's view of the blocks that other members have announced.
///
/// Each member reports only its own blocks, by deltas (``apply(_:from:now:)``) and by SYNC
/// (``beginPull(from:now:)``). Claims are stored exactly as announced, so that their digest can be
/// compared with the announcing member's. Disproved claims are tracked separately.
///
/// Deltas are applied in the order in which they arrive. That is wrong only if one is lost, or if
/// two that change the same block are reordered. Either makes the digests differ, and a pull
/// repairs the view.
///
/// A version takes 261 bytes, plus 128 for each further distinct bitmap. Each further run of a
/// bitmap, and each further 64 members that may share it, take 8 bytes. ``AvailabilityLimits``
/// bounds the total.
public struct AvailabilityView: Sendable {
  private struct Member: Sendable {
    let id: MemberID
    var schedule: PullSchedule
    /// The newest summary received in any message.
    var announced: AvailabilitySummary?
    /// The sequence number up to which a pull has made deltas obsolete.
    var pulledSequence: UInt64 = 0
    /// The digest of the member's stored claims.
    var digest: UInt64 = 0
    /// The bytes charged for its claims.
    var chargedBytes = 0
    /// Whether a limit caused one of its claims to be dropped since the last pull began.
    var isClipped = false
    /// Whether the newest payload only repeated the summary, so that nothing was left to announce.
    var isQuiet = false

    mutating func record(_ summary: AvailabilitySummary) {
      if let announced, announced.generation == summary.generation {
        if summary.sequence < announced.sequence { return }
      } else {
        pulledSequence = 0
      }
      announced = summary
    }

    /// Schedules a pull if the claims differ from the summary, and cancels it otherwise.
    mutating func compare(now: Instant) {
      schedule.compared(isExact: announced == nil || announced?.digest == digest, now: now)
    }
  }

  /// The average rate of SYNC pages above which no further pull is due. A pull may transfer a
  /// member's whole list, so a higher rate repairs views sooner and leaves less bandwidth to
  /// blocks.
  private static let syncBytesPerSecond = 1 << 20
  /// The maximum time for which pages that were received delay further pulls.
  private static let pauseCeiling = Duration.seconds(60)

  /// This node's ID. Payloads that claim to come from it are ignored.
  public let local: MemberID
  /// The memory limits.
  public let limits: AvailabilityLimits

  private(set) var claims = ClaimTable()
  private(set) var trust = TrustTable()
  /// Per-member state, indexed by slot. Nil marks a free slot.
  private var states: [Member?] = []
  private var slots: [MemberID: Int] = [:]
  /// The time before which no pull is due.
  private var pausedUntil = Instant.zero

  /// Creates an empty view for the node `local`.
  public init(local: MemberID, limits: AvailabilityLimits = AvailabilityLimits()) {
    self.local = local
    self.limits = limits
  }

  /// The known members, in ascending order.
  public var members: [MemberID] { slots.keys.sorted() }

  /// The number of versions with at least one claim.
  public var versionCount: Int { claims.versionCount }

  /// Returns the latest summary from `member`, or nil if the member is unknown.
  public func summary(of member: MemberID) -> AvailabilitySummary? {
    slots[member].flatMap { states[$0]?.announced }
  }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    [
      TableSize("availability_members", slots.count),
      TableSize("availability_versions", versionCount),
      TableSize("availability_denials", trust.denials.count),
      TableSize("availability_departed", trust.records.count(where: { slots[$0.key] == nil })),
    ]
  }

  // MARK: Holders

  /// Returns the members known to hold a block, excluding those that are distrusted or recently
  /// failed to deliver it. The order is arbitrary but deterministic.
  ///
  /// Costs one lookup of the version and one per distinct bitmap.
  public func holders(of key: BlockKey) -> [MemberID] {
    let matching = claims.claims(on: key.version).filter { $0.blocks.contains(key.index) }
    return trusted(matching.flatMap(\.members.slots).sorted()).filter { !trust.isDenied($0, key) }
  }

  /// Returns the holders of the blocks in `run`, with the same exclusions.
  /// - Parameter limit: the number of the version's holders after which the search ends.
  public func holders(of version: FileVersion, _ run: BlockRun, among limit: Int = .max)
    -> [BlockHolder]
  {
    var left = limit
    var holders: [BlockHolder] = []
    let denials = trust.denials.map(\.key).filter { $0.key.version == version }
    for claim in claims.claims(on: version) {
      guard left > 0 else { break }
      let found = claim.blocks.intersection(run)
      let slots = Array(claim.members.slots.prefix(left))
      left -= slots.count
      for member in trusted(slots) {
        var blocks = found
        for denial in denials where denial.member == member { blocks.remove(denial.key.index) }
        if !blocks.isEmpty { holders.append(BlockHolder(member: member, blocks: blocks)) }
      }
    }
    return holders
  }

  /// Returns whether a member's announcements are complete and include no block of a version.
  public func rulesOut(_ member: MemberID, holding version: FileVersion) -> Bool {
    guard let slot = slots[member], let state = states[slot] else { return false }
    return state.isQuiet && state.announced?.digest == state.digest
      && claims.blocks(of: version, claimedBy: slot).isEmpty
  }

  private func trusted(_ slots: [Int]) -> [MemberID] {
    slots.compactMap { states[$0]?.id }.filter { !trust.isDistrusted($0) }
  }

  /// Records that `member` failed to deliver a block that it claims.
  ///
  /// The block is not requested from it again for 30 seconds, or until it announces the block
  /// again. After too many claims that it did not correct, the member is distrusted. Does nothing
  /// if the block is not claimed or was already disproved.
  public mutating func disproved(_ member: MemberID, _ key: BlockKey, now: Instant) {
    advance(to: now)
    guard let slot = slots[member], !trust.isDenied(member, key),
      claims.blocks(of: key.version, claimedBy: slot).contains(key.index)
    else { return }
    trust.disprove(member, key)
  }

  /// Expires denials and distrust. Call it about once a second.
  public mutating func advance(to now: Instant) { trust.advance(to: now) }

  // MARK: Gossip

  /// Applies a gossip payload from ``Holdings``. Pass only live members, and call ``forget(_:)``
  /// when one dies. The claims of a restarted member remain until a pull replaces them.
  /// - Throws: ``AvailabilityError`` if the payload is malformed. The view is then unchanged.
  public mutating func apply(
    _ payload: [UInt8], from member: MemberID, now: Instant
  ) throws(AvailabilityError) {
    let delta = try AvailabilityDelta(decoding: payload)
    advance(to: now)
    guard let slot = slot(adding: member) else { return }
    states[slot]?.record(delta.summary)
    if states[slot]?.announced == delta.summary {
      states[slot]?.isQuiet = delta.added.isEmpty && delta.removed.isEmpty
    }
    trust.lift(by: delta, from: member)
    if let pulled = states[slot]?.pulledSequence, delta.summary.sequence > pulled {
      for entry in delta.removed { update(slot, entry.version) { $0.subtract(entry.blocks) } }
      for entry in delta.added { update(slot, entry.version) { $0.formUnion(entry.blocks) } }
    }
    states[slot]?.compare(now: now)
    evict(now: now)
  }

  /// Removes all claims of a member that died or left. If it returns, it keeps its trust record.
  public mutating func forget(_ member: MemberID) {
    guard let slot = slots.removeValue(forKey: member) else { return }
    for version in claims.versions(claimedBy: slot) {
      claims.set(BlockBitmap(), of: version, claimedBy: slot)
    }
    trust.forget(member)
    states[slot] = nil
  }

  // MARK: SYNC

  /// Returns up to `limit` members whose view is out of date and whose pull is due, longest waiting
  /// first.
  public func needsSync(now: Instant, limit: Int = .max) -> [MemberID] {
    guard pausedUntil <= now else { return [] }
    var due: [(since: Instant, member: MemberID)] = []
    for case let state? in states {
      if let time = state.schedule.due, time <= now { due.append((time, state.id)) }
    }
    due.sort { ($0.since, $0.member) < ($1.since, $1.member) }
    return due.prefix(max(0, limit)).map(\.member)
  }

  /// Starts a pull from `member`, even if no mismatch is known, which is useful for a member that
  /// just joined. Returns nil if the member limit is reached.
  public mutating func beginPull(from member: MemberID, now: Instant) -> SyncPull? {
    guard let slot = slot(adding: member), let digest = states[slot]?.digest else { return nil }
    states[slot]?.schedule.begin(now: now)
    states[slot]?.isClipped = false
    return SyncPull(
      member: member, deadline: now + SyncPull.timeLimit, request: SyncRequest(digest: digest))
  }

  /// Applies the response to ``SyncPull/request``.
  /// - Throws: ``AvailabilityError`` if the page does not match the request, which ends the pull.
  public mutating func receive(
    _ response: SyncResponse, in pull: inout SyncPull, now: Instant
  ) throws(AvailabilityError) {
    guard let slot = slots[pull.member], let start = pull.request?.start,
      pull.pageCount < SyncPull.pageLimit
    else { return end(&pull, now: now) }
    guard response.page?.isOrdered(from: start) != false else {
      end(&pull, now: now)
      throw .outOfOrder
    }
    states[slot]?.record(response.summary)
    let first = pull.firstSummary ?? response.summary
    pull.firstSummary = first
    if let page = response.page {
      pull.pageCount += 1
      let pause = Duration.seconds(1) * response.encoded.count / Self.syncBytesPerSecond
      pausedUntil = min(max(pausedUntil, now) + pause, now + Self.pauseCeiling)
      replaceClaims(of: slot, from: start, with: page)
      evict(now: now)
    }
    if let next = response.page?.next, let digest = states[slot]?.digest {
      guard now < pull.deadline else { return end(&pull, now: now) }
      pull.request?.digest = digest
      pull.request?.start = next
    } else {
      if first.generation == response.summary.generation {
        states[slot]?.pulledSequence = first.sequence
      }
      end(&pull, now: now)
    }
  }

  /// Ends a pull. Call it after a connection failure or a malformed response. The pull is retried
  /// later if the view is still out of date.
  public mutating func end(_ pull: inout SyncPull, now: Instant) {
    guard pull.request.take() != nil, let slot = slots[pull.member],
      let isClipped = states[slot]?.isClipped
    else { return }
    states[slot]?.compare(now: now)
    states[slot]?.schedule.end(isClipped: isClipped, now: now)
  }

  /// Replaces a member's claims within the range that a page covers.
  private mutating func replaceClaims(
    of slot: Int, from start: BlockKey, with page: SyncResponse.Page
  ) {
    let listed = Set(page.entries.map(\.version))
    let omitted = claims.versions(claimedBy: slot, from: start.version, before: page.next?.version)
      .filter { !listed.contains($0) }.map { VersionBlocks(version: $0, blocks: BlockBitmap()) }
    for entry in omitted + page.entries {
      let first = entry.version == start.version ? start.index : 0
      update(slot, entry.version) { blocks in
        blocks.subtract(BlockBitmap(BlockRun(first: first, last: .max)))
        blocks.formUnion(entry.blocks)
      }
    }
  }

  // MARK: Claims

  /// Returns a member's slot, assigning one if necessary. Returns nil if none is available.
  private mutating func slot(adding member: MemberID) -> Int? {
    if let slot = slots[member] { return slot }
    guard member != local, slots.count < limits.members else { return nil }
    let slot = states.firstIndex { $0 == nil } ?? states.count
    if slot == states.count { states.append(nil) }
    var random = SplitMix64(seed: local.rawValue &* 31 &+ member.rawValue)
    let schedule = PullSchedule(stagger: UInt8(truncatingIfNeeded: random.next()))
    states[slot] = Member(id: member, schedule: schedule)
    slots[member] = slot
    return slot
  }

  /// Updates a member's claim on a version, along with its digest and memory accounting.
  private mutating func update(
    _ slot: Int, _ version: FileVersion, _ body: (inout BlockBitmap) -> Void
  ) {
    let old = claims.blocks(of: version, claimedBy: slot)
    var new = old
    body(&new)
    guard new != old, var state = states[slot] else { return }
    state.chargedBytes -= ClaimTable.unsharedBytes(old)
    if new.runs.count > limits.runsPerClaim
      || ClaimTable.unsharedBytes(new) > limits.memberBytes - state.chargedBytes
    {
      state.isClipped = true
      // The old claim is still true if blocks were only added.
      new = old.subtracting(new).isEmpty ? old : BlockBitmap()
    }
    state.chargedBytes += ClaimTable.unsharedBytes(new)
    state.digest &-= VersionBlocks(version: version, blocks: old).digest
    state.digest &+= VersionBlocks(version: version, blocks: new).digest
    states[slot] = state
    claims.set(new, of: version, claimedBy: slot)
  }

  /// If the claims exceed ``AvailabilityLimits/totalBytes``, evicts versions until a sixteenth is
  /// free. Takes time proportional to all claims, but frees enough to run rarely.
  private mutating func evict(now: Instant) {
    guard claims.bytes > limits.totalBytes else { return }
    for version in claims.versionsByCost() {
      guard claims.bytes > limits.totalBytes - limits.totalBytes / 16 else { break }
      for slot in claims.claims(on: version).flatMap(\.members.slots) {
        update(slot, version) { $0 = BlockBitmap() }
        states[slot]?.isClipped = true
        states[slot]?.compare(now: now)
      }
    }
  }
}

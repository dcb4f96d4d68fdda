import Placement
import Support

/// Assigns parents and ranks. For each chunk that it is asked about, a tracker records the members
/// that have it or are fetching it, and `ParentPolicy` chooses among them.
///
/// The first requester becomes the *seeder*, which fetches the chunk from the next tier:
///
///     S: LOCATE ─▶ tracker: "nobody" ─▶ the MDS sends the chunk to S
///     A: LOCATE ─▶ tracker: "S"         S ─▶ A ─▶ B ─▶ …
public struct Tracker: Sendable {
  public struct Settings: Hashable, Sendable {
    /// The penalty per existing child when choosing a parent by cost, in block transfer times.
    public let fanoutCost = 20.0
    /// The penalty for a parent in another rack, in block transfer times. It is doubled for another
    /// zone.
    public let tierCost = 40.0
    /// The number of readers in a rack that take turns uploading to another rack; at least 1.
    public var turnLength = Policy.fields.turnLength.default
    /// The number of blocks per chunk. It must be the same on all members.
    public var chunkBlocks = Chunk.blockCount
    /// The maximum number of chunks that are tracked; the least recently requested is evicted. A
    /// tracker keeps the value that it was created with.
    public var chunkLimit = 8192
    /// The maximum number of members tracked per chunk. Further ones get a parent but are not
    /// recorded.
    public var memberLimit = 2048
    public var disabled: Set<Heuristic> = []

    public init() {}
  }

  /// A request for a parent.
  struct Query: Sendable {
    var token: ExchangeToken
    var requester: MemberID
    var request: LocateRequest
    var since: Instant
    var mayWait = false
  }

  typealias Reply = (query: Query, reply: LocateReply)

  /// A request whose reply waits for a chain to form. A parent assigned too early would get a
  /// second child a moment later, which halves the throughput of everything downstream.
  private struct Deferred: Sendable {
    var query: Query
    var chunk: Chunk
    var section: Section
    var until: Instant
  }

  /// The maximum number of deferred requests. Further ones get an immediate reply.
  private static let deferredLimit = 1024

  var settings: Settings
  var decisions = DecisionLog()
  private var chunks: BoundedCache<Chunk, ChunkMembers>
  private var deferred: [Deferred] = []

  init(settings: Settings = Settings()) {
    self.settings = settings
    chunks = BoundedCache(capacity: settings.chunkLimit)
  }

  /// When the next deferred reply is due.
  var nextDeadline: Instant? { deferred.lazy.map(\.until).min() }

  var tableSizes: [TableSize] {
    [TableSize("tracker_chunks", chunks.count), TableSize("deferred_locates", deferred.count)]
  }

  func chunk(of key: BlockKey) -> Chunk { Chunk(of: key, blockCount: settings.chunkBlocks) }

  func isDeferred(for member: MemberID) -> Bool {
    deferred.contains { $0.query.requester == member }
  }

  /// Handles a request.
  /// - Parameter holders: returns the members that have announced the block.
  /// - Returns: the reply unless it is deferred, and the deferred replies that are now possible.
  mutating func locate(
    _ query: Query, in neighborhood: inout Neighborhood, holders: () -> [MemberID]
  ) -> [Reply] {
    let chunk = chunk(of: query.request.key)
    neighborhood.findTiers()
    var query = query
    query.mayWait = !settings.disabled.contains(.chainWait) && deferred.count < Self.deferredLimit
    for member in overtaken(by: query, chunk, in: neighborhood).reversed() {
      var implied = query
      implied.requester = member
      record(implied, chunk, in: &neighborhood, holders: holders)
      _ = assign(implied, chunk, in: neighborhood, now: query.since)
    }
    record(query, chunk, in: &neighborhood, holders: holders)
    let section = neighborhood.sections[query.requester]
    return resolve(query, in: neighborhood, now: query.since)
      + resume(in: neighborhood, now: query.since) { $0.chunk == chunk && $0.section == section }
  }

  /// Returns the members that have just requested the previous chunk ahead of the requester, but
  /// not yet this one, nearest first. They keep their places, because some links carry two streams
  /// while a chain's order changes. A member that has stopped reading may therefore relay the rest
  /// of the chunk group.
  private func overtaken(by query: Query, _ chunk: Chunk, in neighborhood: Neighborhood)
    -> [MemberID]
  {
    guard chunk.number % Chunk.chunksPerGroup > 0, query.request.excluded.isEmpty,
      query.request.rank == .highest, chunks[chunk]?[query.requester] == nil,
      neighborhood.origin != neighborhood.local, !settings.disabled.contains(.stableOrder),
      let section = neighborhood.sections[query.requester]
    else { return [] }
    var previous = chunk
    previous.number -= 1
    guard let members = chunks[previous], let chain = members.chain(of: section)?.members,
      let place = chain.firstIndex(of: query.requester)
    else { return [] }
    return chain[..<place].reversed().prefix { chunks[chunk]?[$0] == nil }.filter {
      members[$0]?.askedAt.map { query.since - $0 < Timing.ratePeriod } == true
        && members[$0]?.strikes == 0 && neighborhood.canFeed($0)
    }
  }

  /// Adds the requester to the chunk's members, after its holders or a seeder.
  private mutating func record(
    _ query: Query, _ chunk: Chunk, in neighborhood: inout Neighborhood, holders: () -> [MemberID]
  ) {
    let requester = query.requester
    let isOrigin = neighborhood.origin == neighborhood.local
    let wider = isOrigin ? [] : neighborhood.trackers(of: chunk).dropFirst()
    // The record is removed so that it is modified in place. It may hold thousands of members.
    let empty = ChunkMembers(tier: isOrigin ? 0 : 1 + wider.count)
    var members = chunks.removeValue(forKey: chunk) ?? empty
    if !members.entries.contains(where: { neighborhood.isServing($0.member) }) { members = empty }
    for member in Set(query.request.excluded) { members[member]?.strikes += 1 }
    if query.request.excluded.contains(requester) {
      // The requester is slow. It has refused its children, and may move behind them.
      neighborhood.recordLocalSlowness(of: requester)
      members.assign(nil, rank: .highest, to: requester)
    }
    if members.entries.allSatisfy({ $0.member == requester || $0.strikes > 0 }) {
      // More distant holders are assigned by the next tier's tracker.
      for holder in holders()
      where holder != requester && members[holder] == nil
        && members.entries.count < settings.memberLimit / 2
        && wider.allSatisfy({ neighborhood.distance(to: holder) < $0.reach })
      { members[holder] = ChunkMembers.Entry(member: holder, rank: members.baseRank) }
    }
    if !isOrigin, members.entries.isEmpty, members.baseRank < query.request.rank {
      let seeder = seeder(of: chunk, for: query, in: neighborhood)
      join(seeder, &members, in: neighborhood, now: query.since)
      members.assign(nil, rank: members.baseRank, to: seeder)
    }
    join(requester, &members, in: neighborhood, now: query.since)
    chunks[chunk] = members
  }

  /// Returns the deferred replies that are due.
  mutating func tick(in neighborhood: Neighborhood, now: Instant) -> [Reply] {
    resume(in: neighborhood, now: now) { $0.until <= now }
  }

  /// Records that a member will not get a chunk after all.
  mutating func withdraw(_ member: MemberID, from chunk: Chunk) {
    chunks.update(chunk) { $0[member]?.strikes = ChunkMembers.Entry.strikeLimit }
  }

  /// Forgets all holders of a version.
  mutating func forget(_ version: FileVersion) { chunks.removeAll { $0.key.version == version } }

  /// Forgets the chunks whose transfers have ended and whose holders gossip has announced.
  mutating func expire(in neighborhood: Neighborhood, now: Instant) {
    let announced = Timing.announcementSpacing * neighborhood.members.count
    chunks.expire(unusedFor: max(Timing.memory, announced), now: now)
  }

  private func join(
    _ member: MemberID, _ members: inout ChunkMembers, in neighborhood: Neighborhood, now: Instant
  ) {
    guard members.entries.count < settings.memberLimit, neighborhood.isServing(member) else {
      return
    }
    let turnLength = settings.disabled.contains(.rackTree) ? nil : settings.turnLength
    members.join(member, in: neighborhood.sections, turnLength: turnLength, now: now)
  }

  /// Chooses the seeder of a new chunk, normally the requester. A seeder must be no farther from
  /// the MDS than the tracker is, or the data would cross the same link twice.
  ///
  /// A slow seeder would slow all members equally and so go undetected. If its link is unmeasured,
  /// it therefore seeds only a chunk group's first chunk. The next reader seeds the rest and
  /// becomes its parent, which shows whether it keeps up.
  private func seeder(of chunk: Chunk, for query: Query, in neighborhood: Neighborhood) -> MemberID
  {
    func canSeed(_ member: MemberID) -> Bool {
      neighborhood.canFeed(member) && neighborhood.isAsNearToOrigin(member)
        && !query.request.excluded.contains(member)
    }
    let offset = chunk.number % Chunk.chunksPerGroup
    var first = chunk
    first.number -= offset
    let readers = (chunks[first]?.entries ?? []).lazy.filter { entry in
      entry.askedAt.map { query.since - $0 < Timing.waitLimit } == true && canSeed(entry.member)
    }.map(\.member)
    let seeder = canSeed(query.requester) ? query.requester : readers.first ?? neighborhood.local
    guard offset > 0, seeder == readers.first, !neighborhood.hasUsualLink(seeder),
      !settings.disabled.contains(.seederTrial)
    else { return seeder }
    return readers.dropFirst().first { !neighborhood.areInOtherRacks($0, seeder) } ?? seeder
  }

  private mutating func resume(
    in neighborhood: Neighborhood, now: Instant, where matches: (Deferred) -> Bool
  ) -> [Reply] {
    let due = deferred.filter(matches)
    deferred.removeAll(where: matches)
    return due.flatMap { resolve($0.query, in: neighborhood, now: now) }
  }

  private mutating func resolve(_ query: Query, in neighborhood: Neighborhood, now: Instant)
    -> [Reply]
  {
    let chunk = chunk(of: query.request.key)
    switch assign(query, chunk, in: neighborhood, now: now) {
    case (.parent(let parent, _), let rank): return [(query, .parent(parent, rank))]
    case (.none, _): return [(query, .nobody)]
    case (.wait(let section, let until), _):
      deferred.append(Deferred(query: query, chunk: chunk, section: section, until: until))
      return []
    }
  }

  private mutating func assign(
    _ query: Query, _ chunk: Chunk, in neighborhood: Neighborhood, now: Instant
  ) -> (ParentPolicy.Choice, Rank) {
    let (choice, rank) = decide(query, chunk, in: neighborhood, now: now) ?? (.none, .lowest)
    let parent: MemberID? = if case .parent(let parent, _) = choice { parent } else { nil }
    chunks.update(chunk) { $0.assign(parent, rank: rank, to: query.requester) }
    return (choice, rank)
  }

  /// Chooses the requester's parent and rank. Returns nil if the tracker no longer has a record of
  /// the chunk.
  private mutating func decide(
    _ query: Query, _ chunk: Chunk, in neighborhood: Neighborhood, now: Instant
  ) -> (ParentPolicy.Choice, Rank)? {
    guard let members = chunks[chunk] else { return nil }
    // A rank never rises, because children may have been assigned whose requests are on their way.
    let limit = min(query.request.rank, members[query.requester]?.rank ?? .highest)
    let policy = ParentPolicy(
      query: query, members: members, neighborhood: neighborhood, settings: settings,
      rankLimit: limit, now: now)
    let choice = policy.choose()
    switch choice {
    case .none: return (choice, members.baseRank)
    case .wait: return (choice, min(limit, policy.chain?.rank ?? limit))
    case .parent(let parent, let rule):
      decisions.sample(query, parent: parent, rule: rule, now: now) { policy.candidates }
      let next = (members[parent]?.rank ?? .lowest) + 1
      return (choice, min(limit, max(next, policy.chain?.rank ?? .lowest)))
    }
  }
}

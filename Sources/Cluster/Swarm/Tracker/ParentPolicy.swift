import Support

/// Chooses the parent for one request. The choice is a pure function of these properties.
///
/// The readers of a section form a chain in request order, so each link carries one stream. The
/// order tends to persist, because a member that receives one chunk later also requests the next
/// one later, and the tracker preserves it within a chunk group. A requester with no chain to join
/// gets the member with the lowest cost, in block transfer times:
///
///     its slowness × (1 + fanoutCost × its children) + its queueing delay + tierCost × distance
struct ParentPolicy {
  enum Choice: Hashable {
    case parent(MemberID, Decision.Rule)
    /// The chain of this section, which will feed the requester, is still growing.
    case wait(for: Section, until: Instant)
    /// No member qualifies.
    case none
  }

  /// A chain is complete when no member has joined it for this many block transfer times.
  private static let quietBlocks = 4
  /// The cost of having been excluded by one requester.
  private static let strikeCost = 10.0

  let query: Tracker.Query
  let members: ChunkMembers
  let neighborhood: Neighborhood
  let settings: Tracker.Settings
  /// The highest rank that the requester may get. Its parent must have a lower rank, which rules
  /// out members that receive the chunk through the requester.
  let rankLimit: Rank
  let now: Instant

  private var requester: MemberID { query.requester }
  private var blockTime: Duration { neighborhood.time(toSend: query.request.file.blockBytes) }

  /// The chain that the requester belongs to.
  var chain: ChunkMembers.Chain? {
    neighborhood.sections[requester].flatMap { members.chain(of: $0) }
  }

  func choose() -> Choice {
    if let parent = members[requester]?.parent, members[parent].map(qualifies) == true,
      !neighborhood.isSlowPath(from: parent, to: requester)
    {
      return .parent(parent, .chain)
    }
    // An unrecorded requester cannot extend a chain, so all of them would get the same parent.
    let isRecorded = members[requester] != nil
    if isRecorded, let section = neighborhood.sections[requester],
      let parent = uploader(of: Sections.Feed(section: section, length: 1))
    {
      return .parent(parent, .chain)
    }
    let all = members.entries.filter(qualifies)
    // A chunk that is already in the requester's rack does not enter it again.
    let near = all.filter { isNear($0.member) && canFeed($0.member) }
    // A requester without a chain feeds no member here, so it shares the last stream.
    if isRecorded, let feed = chain.map(\.feed) ?? members.freeFeeds.last,
      let feeder = members.chain(of: feed.section),
      near.isEmpty || feeder.members.contains(where: isNear)
    {
      if !all.isEmpty, let wait = wait(for: feed.section, toReach: feed.end) { return wait }
      if let parent = uploader(of: feed) { return .parent(parent, .chain) }
    }
    let costs = (near.isEmpty ? all : near).map { (cost(of: $0), $0.member) }
    return costs.min(by: <).map { .parent($0.1, .cost) } ?? .none
  }

  /// The members that qualify, with their costs, for diagnostics.
  var candidates: [Decision.Candidate] {
    members.entries.filter(qualifies).map {
      Decision.Candidate(member: $0.member, seconds: cost(of: $0) * blockTime.inSeconds)
    }
  }

  /// Returns a decision to defer the reply if a chain has fewer than `count` members and is still
  /// growing.
  private func wait(for section: Section, toReach count: Int) -> Choice? {
    guard query.mayWait, let chain = members.chain(of: section), chain.members.count < count else {
      return nil
    }
    let until = min(chain.grewAt + blockTime * Self.quietBlocks, query.since + Timing.replyLimit)
    return now < until ? .wait(for: section, until: until) : nil
  }

  private func isNear(_ member: MemberID) -> Bool {
    !neighborhood.areInOtherRacks(member, requester)
  }

  private func canFeed(_ member: MemberID) -> Bool {
    neighborhood.canFeed(member) && !neighborhood.isSlowPath(from: member, to: requester)
  }

  private func isAvailable(_ entry: ChunkMembers.Entry) -> Bool {
    entry.member != requester && entry.strikes < ChunkMembers.Entry.strikeLimit
      && !query.request.excluded.contains(entry.member)
      && neighborhood.isServing(entry.member)
  }

  private func qualifies(_ entry: ChunkMembers.Entry) -> Bool {
    entry.rank < rankLimit && isAvailable(entry)
  }

  /// Returns whether a member can supply a whole stream. One that read the chunk long ago is left
  /// to the cost function, which spreads requesters over all holders. But a slow requester, which
  /// falls behind, stays at the end of the chain.
  private func isLink(_ member: MemberID) -> Bool {
    guard let entry = members[member], let askedAt = entry.askedAt else { return false }
    return (now - askedAt < Timing.waitLimit || neighborhood.isSlow(requester))
      && qualifies(entry) && canFeed(member)
  }

  /// Returns the member that uploads this chunk of a stream. If the last member of a chain already
  /// has a child, those before it take turns.
  private func uploader(of feed: Sections.Feed) -> MemberID? {
    let chain = members.chain(of: feed.section)?.members ?? []
    guard let last = chain.last(where: isLink) else { return nil }
    let takesOver = isNear(last) && neighborhood.takesOverExports(requester, settings.disabled)
    let isBusy = members[last]?.children.contains {
      members[$0].map(isAvailable) == true && canFeed($0) && (isNear($0) || !takesOver)
    }
    if feed.length == 1, isBusy != true { return last }
    let length = feed.length == 1 ? settings.turnLength : feed.length
    let rotation = chain.filter(isLink).prefix(feed.end).suffix(length)
    // Many concurrent uploaders would congest a slow link, so its turns last a whole chunk group.
    let turn = query.request.turn / (neighborhood.isSlow(requester) ? Chunk.chunksPerGroup : 1)
    // The rotation runs against the stream. A member that sends a chunk twice delays those behind
    // it; because the next one to do so is ahead of it, the delays overlap instead of adding up.
    return rotation[rotation.endIndex - 1 - Int(turn) % rotation.count]
  }

  private func cost(of entry: ChunkMembers.Entry) -> Double {
    guard let neighbor = neighborhood.members[entry.member] else { return .infinity }
    let distance = neighborhood.distance(from: entry.member, to: requester)
    let steps = distance <= .sameRack ? 0.0 : distance == .sameZone ? 1.0 : 2.0
    // A queue that is shorter than the age of a load report has drained by now.
    let queue = max(0, neighbor.queueSeconds - Timing.ratePeriod.inSeconds) / blockTime.inSeconds
    let load =
      settings.fanoutCost * Double(entry.children.count + entry.unrecordedChildren) + Self
      .strikeCost * Double(entry.strikes)
    // A pseudo-random fraction spreads requests over equal holders, except on the same node.
    let seed = mix64(requester.rawValue) &+ UInt64(query.request.turn)
    let spread = Double(mix64(mix64(seed) ^ entry.member.rawValue) >> 11) * 0x1p-53
    return neighborhood.slowness(of: neighbor) * (1 + load) + queue + settings.tierCost * steps
      + (distance < .sameRack ? 0 : spread)
  }
}

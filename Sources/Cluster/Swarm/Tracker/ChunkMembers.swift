import Support

/// A tracker's record of one chunk: the members that have it or are fetching it.
///
/// The MDS has tens of thousands, most with few members. Dictionaries would take half their memory.
struct ChunkMembers: Sendable {
  struct Entry: Sendable {
    static let strikeLimit = 2

    let member: MemberID
    /// An upper bound on the rank of the member's fetch.
    var rank: Rank
    /// When the member requested the chunk; nil if it is known only as a holder.
    var askedAt: Instant?
    var parent: MemberID?
    var children: [MemberID] = []
    /// The number of children that have no entry.
    var unrecordedChildren = 0
    /// The number of requests that excluded the member. At the limit it gets no more children.
    var strikes = 0
  }

  /// The readers of one section, in request order.
  struct Chain: Sendable {
    let section: Section
    var members: [MemberID] = []
    /// The stream that supplies the first member; nil for the chain of the seeder.
    let feed: Sections.Feed?
    /// The rank of the first member. It exceeds all ranks in earlier chains, so its children can
    /// be assigned before its own parent is known.
    let rank: Rank
    var grewAt = Instant.zero
  }

  /// The number of ranks reserved for a chain, and for a tier.
  private static let chainRanks = 1 << 12
  private static let tierRanks = 1 << 24
  /// The number of leading entries that are found by a search instead of `indices`.
  private static let searchedCount = 4

  /// The rank of seeders and holders. It exceeds all ranks that wider tiers assign.
  let baseRank: Rank
  private(set) var entries: [Entry] = []
  private var chains: [Chain] = []
  /// The streams that no chain uses yet.
  private(set) var freeFeeds: [Sections.Feed] = []
  /// The index of each later member in `entries`. In a boot storm, thousands request one chunk.
  private var indices: [MemberID: Int] = [:]

  /// - Parameter tier: the number of trackers between this one and the data, counting the MDS.
  init(tier: Int) { baseRank = Rank.lowest + tier * Self.tierRanks }

  /// A member's entry. Assigning nil has no effect.
  subscript(member: MemberID) -> Entry? {
    get { index(of: member).map { entries[$0] } }
    set {
      guard let newValue else { return }
      if let index = index(of: member) { return entries[index] = newValue }
      if entries.count >= Self.searchedCount { indices[member] = entries.count }
      entries.append(newValue)
    }
  }

  private func index(of member: MemberID) -> Int? {
    indices[member] ?? entries.prefix(Self.searchedCount).firstIndex { $0.member == member }
  }

  func chain(of section: Section) -> Chain? { chains.first { $0.section == section } }

  /// Appends a member to its section's chain. A new chain takes the free stream that is nearest to
  /// the seeder, preferably in its own rack.
  mutating func join(_ member: MemberID, in sections: Sections, turnLength: Int?, now: Instant) {
    let isNew = self[member]?.askedAt == nil
    if self[member] == nil { self[member] = Entry(member: member, rank: .highest) }
    self[member]?.askedAt = now
    guard isNew, let section = sections[member] else { return }
    let index = chains.firstIndex { $0.section == section } ?? chains.count
    if index == chains.count {
      let order = freeFeeds.map { ($0.section.isInOtherRack(than: section) ? 1 : 0, $0.hops) }
      let feed = order.indices.min { order[$0] < order[$1] }.map { freeFeeds.remove(at: $0) }
      chains.append(Chain(section: section, feed: feed, rank: baseRank + index * Self.chainRanks))
      freeFeeds += sections.feeds(of: section, hops: feed?.hops ?? 0, turnLength: turnLength)
    }
    chains[index].members.append(member)
    chains[index].grewAt = now
  }

  /// Records where a member fetches the chunk. Without a parent, it asks the next tier.
  mutating func assign(_ parent: MemberID?, rank: Rank, to member: MemberID) {
    guard var entry = self[member] else {
      if let parent { self[parent]?.unrecordedChildren += 1 }
      return
    }
    if let previous = entry.parent { self[previous]?.children.removeAll { $0 == member } }
    if let parent { self[parent]?.children.append(member) }
    entry.parent = parent
    entry.rank = rank
    entry.strikes = 0
    self[member] = entry
  }
}

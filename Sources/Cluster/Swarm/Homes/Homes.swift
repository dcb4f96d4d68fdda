import Support

/// Assigns each chunk a *home*: the peer that keeps it for the cluster, so that the caches add up.
///
/// Homes come from rendezvous hashing, weighted by the size of each cache. When a member joins or
/// leaves, only its own share changes. All versions of a file, and all bundles of a pack, have the
/// same homes, where they share their identical bytes.
public struct Homes: Sendable {
  /// The members by weight. A cluster has few sizes of cache, so a lookup needs few logarithms.
  private let groups: [(weight: Double, members: [MemberID])]

  /// - Parameter members: those that serve no blocks or have no cache are left out.
  public init(_ members: some Sequence<Neighbor>) {
    groups = Dictionary(
      grouping: members.filter { $0.isServing && $0.cacheMiB > 0 }, by: \.cacheMiB
    )
    .map { (Double($0.key), $0.value.map(\.id)) }
  }

  /// Returns whether a member is the home of any chunks.
  public func contains(_ member: MemberID) -> Bool {
    groups.contains { $0.members.contains(member) }
  }

  /// Returns a chunk's home; nil if there is no member. It hashes once for each member.
  public func home(of chunk: Chunk) -> MemberID? {
    let key = Self.key(of: chunk)
    return groups.compactMap { weight, members in
      members.lazy.map { (Rendezvous.draw(key, $0), $0) }.max(by: <)
        .map { (Rendezvous.score($0, weight: weight), $1) }
    }.max(by: <)?.1
  }

  /// Returns whether a member is among the first `count` in a chunk's order of homes.
  public func includes(_ member: MemberID, amongFirst count: Int, of chunk: Chunk) -> Bool {
    let key = Self.key(of: chunk)
    let scores = groups.flatMap { weight, members in
      members.map { (Rendezvous.score(Rendezvous.draw(key, $0), weight: weight), $0) }
    }
    guard let own = scores.first(where: { $0.1 == member }) else { return false }
    return scores.count { $0 > own } < count
  }

  private static func key(of chunk: Chunk) -> UInt64 {
    mix64(mix64(chunk.version.file.high) ^ UInt64(chunk.number))
  }
}

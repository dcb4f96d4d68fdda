import Support

/// The members that download many times more slowly than others, as observed locally or reported by
/// gossip. A single report is enough, because in a chain only a member's parent sees its
/// download speed. A wrong report merely moves the member to the end of the chain.
struct SlowDownloaders: Sendable {
  private(set) var slow: Set<MemberID> = []
  private var seen: Set<MemberID> = []
  private var reports: [MemberID: MemberID] = [:]

  /// Sets the members observed locally.
  /// - Returns: whether the set of slow members changed.
  mutating func set(seen members: Set<MemberID>) -> Bool {
    guard members != seen else { return false }
    seen = members
    return update()
  }

  /// Sets the slow downloader that `member` reports, and returns whether the set of slow members
  /// changed.
  mutating func set(_ downloader: MemberID?, saidBy member: MemberID) -> Bool {
    guard reports[member] != downloader else { return false }
    reports[member] = downloader
    return update()
  }

  /// Returns whether only `uploader` reports a member as slow. Either link may be the cause.
  func isSoleWitness(_ uploader: MemberID, against member: MemberID) -> Bool {
    reports[uploader] == member && !isReported(member, byOtherThan: uploader)
  }

  func isReported(_ member: MemberID, byOtherThan uploader: MemberID) -> Bool {
    reports.contains { $0.value == member && $0.key != uploader && $0.key != member }
  }

  private mutating func update() -> Bool {
    let latest = seen.union(reports.values)
    defer { slow = latest }
    return latest != slow
  }
}

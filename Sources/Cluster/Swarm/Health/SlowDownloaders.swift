import Support

/// The reports of slow uploads that the members gossip, at most one each, and what they show.
///
/// | reports | the likely cause |
/// |---|---|
/// | one by a peer | either end, so the downloader tries another parent |
/// | one that the downloader does not act on | the downloader, which is short of CPU time |
/// | several of one downloader, or one by the MDS or by itself | the downloader |
/// | of several members of one rack, from outside | the link to that rack, so no member |
///
/// A wrong conclusion merely moves a member to the end of its chain.
struct SlowDownloaders: Sendable {
  struct Report: Hashable, Sendable {
    var downloader: MemberID
    /// The downloader's rack, if the uploader is in another one.
    var rack: Section?
    /// Whether it needs no second witness.
    var isConclusive = false
    /// When `age` first saw it as the only report of its downloader.
    var soleSince: Instant?
  }

  /// The members that download slowly.
  private(set) var slow: Set<MemberID> = []
  /// The downloaders that only one uploader reports, by that uploader.
  private(set) var soleReports: [MemberID: MemberID] = [:]
  /// The racks behind a slow link. One stays here while any upload into it is reported.
  private(set) var slowRacks: Set<Section> = []
  private var reports: [MemberID: Report] = [:]

  /// Sets a member's report, and returns whether the set of slow members changed.
  mutating func set(_ report: Report?, by member: MemberID) -> Bool {
    guard reports[member]?.downloader != report?.downloader else { return false }
    reports[member] = report
    return update()
  }

  /// Makes a sole report conclusive after `limit`, and returns whether the set of slow members
  /// changed.
  /// - Parameter wasLeft: returns whether an uploader has announced that its downloader left.
  mutating func age(limit: Duration, now: Instant, wasLeft: (MemberID) -> Bool) -> Bool {
    var hasChanged = false
    for uploader in soleReports.keys {
      let since = wasLeft(uploader) ? now : reports[uploader]?.soleSince ?? now
      reports[uploader]?.soleSince = since
      guard now - since >= limit else { continue }
      reports[uploader]?.isConclusive = true
      hasChanged = true
    }
    return hasChanged && update()
  }

  private mutating func update() -> Bool {
    var importers: [Section: Set<MemberID>] = [:]
    for report in reports.values {
      if let rack = report.rack { importers[rack, default: []].insert(report.downloader) }
    }
    slowRacks = Set(importers.filter { $1.count > 1 || slowRacks.contains($0) }.keys)
    let personal = reports.filter { $0.value.rack.map(slowRacks.contains) != true }
    let weights = Dictionary(
      personal.values.map { ($0.downloader, $0.isConclusive ? 2 : 1) }, uniquingKeysWith: +)
    soleReports = personal.mapValues(\.downloader).filter { weights[$0.value] == 1 }
    return exchange(&slow, with: Set(weights.filter { $0.value > 1 }.keys)) != slow
  }

  /// Returns the members that report a downloader, other than itself.
  func witnesses(of member: MemberID) -> [MemberID] {
    reports.filter { $0.value.downloader == member && $0.key != member }.map(\.key)
  }

  /// Returns whether a member other than `uploader` reports a downloader.
  func isReported(_ member: MemberID, byOtherThan uploader: MemberID) -> Bool {
    reports.contains { $0.value.downloader == member && $0.key != uploader }
  }
}

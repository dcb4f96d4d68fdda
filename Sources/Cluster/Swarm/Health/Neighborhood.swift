import Membership
import Support

/// A member's location and load, as used to choose trackers and parents.
public struct Neighbor: Hashable, Sendable {
  public var id: MemberID
  public var locality: Locality
  /// Whether it serves blocks to other peers. False for the MDS and for a peer with `serve: false`.
  public var isServing: Bool
  /// The capacity of its disk cache in MiB; 0 if it keeps no blocks for the cluster.
  public var cacheMiB: UInt32
  /// Its link's best measured throughput; 0 if unknown.
  public var capacityBytesPerSecond: Double = 0
  /// Its highest recent download rate, measured over half a second.
  public var receivedBytesPerSecond: Double = 0
  /// The time needed to drain its upload queue.
  public var queueSeconds: Double = 0

  public init(id: MemberID, locality: Locality, isServing: Bool = true, cacheMiB: UInt32 = 0) {
    self.id = id
    self.cacheMiB = cacheMiB
    self.locality = locality
    self.isServing = isServing
  }

  /// Its capacity or, if it only sends slowly, its download rate. In a first storm, that member may
  /// be the only one with a known capacity.
  fileprivate var linkBytesPerSecond: Double {
    let sendsSlowly =
      capacityBytesPerSecond > 0 && receivedBytesPerSecond >= 4 * capacityBytesPerSecond
    return sendsSlowly ? receivedBytesPerSecond : capacityBytesPerSecond
  }
}

/// A chunk's tracker in one tier.
public struct TierTracker: Hashable, Sendable {
  public var trackerID: MemberID
  /// The maximum distance between members of the tier.
  public var reach: Distance
}

/// The cause of slow uploads from one member to another.
public enum SlowEnd: Hashable, Sendable {
  case uploader, downloader
  /// The link into the downloader's rack.
  case rack
}

/// One member's view of the cluster's topology, and the assignment of chunks to trackers.
///
/// A chunk has one tracker in each tier that the member belongs to: its zone and the whole cluster.
/// In the tier that contains the MDS, the tracker is one of the members nearest to the MDS, so that
/// no data crosses a low-bandwidth link twice.
public struct Neighborhood: Sendable {
  /// The maximum number of members. Further ones are ignored.
  public static let limit = 20_000

  public let local: MemberID
  public private(set) var locality: Locality
  public private(set) var members: [MemberID: Neighbor] = [:]
  /// The measured capacity of this member's link; 0 if unknown.
  var localBytesPerSecond = 0.0
  /// Each member's rack, in a form that is quick to compare.
  private var racks: [MemberID: Section] = [:]
  /// The metadata server.
  public private(set) var origin: MemberID?
  private var originLocality = Locality()
  /// The tracker candidates of each tier, narrowest first: its serving members or, in the MDS's
  /// tier, only those nearest to the MDS. They are sorted, so the order of joining does not matter.
  /// A membership change empties the array, and the next lookup rebuilds it.
  private var tiers: [(reach: Distance, members: [MemberID])] = []
  /// The sections of this member's zone, computed together with the tiers.
  private(set) var sections = Sections()
  /// The cached result of `homes()`.
  private var knownHomes: Homes?
  /// The cached result of `likelyParents`; nil if it must be recomputed.
  private var knownLikelyParents: [MemberID]?
  private(set) var medianCapacity = 0.0
  /// Whether the link capacity of at least half of the serving members is known.
  private var knowsMostLinks = false
  /// The highest recent download rate of any member.
  private var mostReceived = 0.0
  private var reportsSinceMedian = 0
  private(set) var downloaders = SlowDownloaders()
  private var trackerIDs = BoundedCache<Chunk, [MemberID]>(capacity: 4096)
  /// The maximum number of a tier's members per tracker candidate.
  private static let requesterLimit = 64
  /// The slowdown factor assumed for a slow member whose speed is unknown.
  private static let downloaderSlowness = 8.0

  public init(local: Neighbor) {
    self.local = local.id
    locality = local.locality
    members[local.id] = local
    racks[local.id] = Section(local.locality)
    arrange()
  }

  /// Identifies the member that is the MDS.
  public mutating func setOrigin(_ id: MemberID?, locality: Locality) {
    guard origin != id || originLocality != locality else { return }
    origin = id
    originLocality = locality
    arrange()
  }

  /// Adds or updates a member, keeping its last known load.
  public mutating func insert(_ member: Neighbor) {
    guard members.count < Self.limit || members[member.id] != nil else { return }
    var member = member
    if let known = members[member.id], member.capacityBytesPerSecond == 0 {
      member.capacityBytesPerSecond = known.capacityBytesPerSecond
      member.receivedBytesPerSecond = known.receivedBytesPerSecond
      member.queueSeconds = known.queueSeconds
    }
    let previous = members.updateValue(member, forKey: member.id)
    if member.id == local { locality = member.locality }
    if previous?.locality != member.locality {
      racks[member.id] = Section(member.locality)
    }
    if previous?.locality != member.locality || previous?.isServing != member.isServing
      || previous?.cacheMiB != member.cacheMiB
    {
      arrange()
    }
  }

  /// Removes a member.
  mutating func remove(_ id: MemberID) {
    guard id != local, members.removeValue(forKey: id) != nil else { return }
    racks[id] = nil
    setReport(of: nil, by: id)
    arrange()
  }

  /// Records a member's reported load.
  public mutating func setLoad(_ load: MemberLoad, of id: MemberID) {
    setLoad(
      id, capacity: Double(load.capacityBytesPerSecond),
      received: Double(load.receivedBytesPerSecond),
      queueSeconds: Double(load.queueMilliseconds) / 1000, slowDownloader: load.slowDownloader)
  }

  /// Records a member's load from individual values.
  /// - Parameters:
  ///   - received: its highest recent download rate over half a second, in bytes per second.
  ///   - slowDownloader: a member that it reports as downloading many times more slowly than
  ///     others.
  public mutating func setLoad(
    _ id: MemberID, capacity: Double, received: Double = 0, queueSeconds: Double,
    slowDownloader: MemberID? = nil
  ) {
    guard members[id] != nil || id == origin else { return }
    setReport(of: slowDownloader, by: id)
    guard var member = members[id] else { return }
    let previous = downloadsSlowly(member)
    let previousMost = mostReceived
    member.capacityBytesPerSecond = max(0, capacity)
    member.receivedBytesPerSecond = max(0, received)
    mostReceived = max(mostReceived, member.receivedBytesPerSecond)
    member.queueSeconds = min(60, max(0, queueSeconds))
    members[id] = member
    reportsSinceMedian += 1
    if medianCapacity == 0 && capacity > 0 || reportsSinceMedian > members.count / 4 {
      reportsSinceMedian = 0
      mostReceived = members.values.map(\.receivedBytesPerSecond).max() ?? 0
      let known = members.values.map(\.linkBytesPerSecond).filter { $0 > 0 }
      knowsMostLinks = 2 * known.count >= members.values.count { $0.isServing }
      medianCapacity = Self.median(known)
    }
    // Whether a member counts as slow depends on the other members' download rates.
    let isNews = mostReceived != previousMost && !downloaders.slow.isEmpty
    if isNews || downloadsSlowly(member) != previous { forgetTrackers() }
  }

  /// Counts a reported downloader as slow if it has not tried another parent in time.
  /// - Parameter slack: see ``Exchange/slack``.
  mutating func ageReports(slack: Duration, now: Instant) {
    guard !downloaders.soleReports.isEmpty else { return }
    let left = downloaders.soleReports.keys.filter(isSlow)
    let limit = Timing.ratePeriod * 2 + slack / 8
    if downloaders.age(limit: limit, now: now, wasLeft: left.contains) { forgetTrackers() }
  }

  private mutating func setReport(of downloader: MemberID?, by id: MemberID) {
    let report = downloader.map {
      SlowDownloaders.Report(
        downloader: $0, rack: areInOtherRacks($0, id) ? racks[$0] : nil,
        isConclusive: id == origin || id == $0)
    }
    if downloaders.set(report, by: id) { forgetTrackers() }
  }

  /// Records a member's statement that others report it as slow. This lasts until its next load
  /// report, which is long enough to assign it a new position; after that only the others' reports
  /// count.
  mutating func recordLocalSlowness(of id: MemberID) {
    if members[id] != nil { setReport(of: id, by: id) }
  }

  /// Returns the distance to a member. Unknown members are at the maximum distance.
  public func distance(to id: MemberID) -> Distance { distance(from: local, to: id) }

  /// Returns the distance between two members.
  public func distance(from one: MemberID, to other: MemberID) -> Distance {
    if one == other { return .sameAddress }
    guard let from = members[one], let to = members[other] else { return .elsewhere }
    return Distance(from: from.locality, to: to.locality)
  }

  /// Returns whether two members are known to be in different racks. Members without a rack label
  /// are assumed to share one.
  func areInOtherRacks(_ one: MemberID, _ other: MemberID) -> Bool {
    guard let one = racks[one], let other = racks[other] else { return false }
    return one.isInOtherRack(than: other)
  }

  /// Returns whether a member is known to be in another rack.
  public func isFar(_ id: MemberID) -> Bool { areInOtherRacks(local, id) }

  /// Returns the trackers to ask about a chunk, in order, before the MDS. A member that tracks it
  /// in several tiers appears once, with the widest.
  /// - Parameter avoided: unresponsive members. The next best candidate replaces them.
  public mutating func trackers(of chunk: Chunk, avoiding avoided: Set<MemberID> = [])
    -> [TierTracker]
  {
    var result: [TierTracker] = []
    for (tier, usual) in trackerIDs(of: chunk).enumerated() {
      let trackerID =
        avoided.contains(usual)
        ? best(tiers[tier].members, chunk.group) { !avoided.contains($0) } ?? local : usual
      result.removeAll { $0.trackerID == trackerID || trackerID == local }
      result.append(TierTracker(trackerID: trackerID, reach: tiers[tier].reach))
    }
    return result
  }

  /// Returns the homes in this member's zone. Each zone has its own, so that later reads stay in
  /// it.
  public mutating func homes() -> Homes {
    let homes =
      knownHomes
      ?? Homes(members.values.lazy.filter { [locality] in $0.locality.zone == locality.zone })
    knownHomes = homes
    return homes
  }

  /// Returns up to sixteen serving members, nearest first, that are worth keeping connections to.
  public mutating func likelyParents() -> [MemberID] {
    let likely =
      knownLikelyParents
      ?? members.values.filter { $0.isServing && $0.id != local }
      .map { (isFar($0.id) ? 1 : 0, local.rawValue &- $0.id.rawValue, $0.id) }.sorted(by: <)
      .prefix(16).map(\.2)
    knownLikelyParents = likely
    return likely
  }

  /// Returns whether a member is no farther from the MDS than this one is.
  func isAsNearToOrigin(_ id: MemberID) -> Bool {
    guard let member = members[id] else { return false }
    return Distance(from: originLocality, to: member.locality)
      <= max(.sameRack, Distance(from: originLocality, to: locality))
  }

  /// Returns an estimate of the time to send `bytes` over a typical link.
  func time(toSend bytes: Int) -> Duration {
    let rate = min(1e11, max(medianCapacity, localBytesPerSecond))
    return rate >= 1 ? .seconds(Double(bytes) / rate) : Timing.initialBlockTime
  }

  private mutating func trackerIDs(of chunk: Chunk) -> [MemberID] {
    let chunk = chunk.group
    if let known = trackerIDs[chunk] { return known }
    findTiers()
    let found = tiers.map { best($0.members, chunk) { _ in true } ?? local }
    trackerIDs[chunk] = found
    return found
  }

  /// Avoids slow downloaders, because requests to them wait behind their downloads.
  private func best(
    _ candidates: [MemberID], _ chunk: Chunk, where isEligible: (MemberID) -> Bool
  ) -> MemberID? {
    let eligible = candidates.filter(isEligible)
    let slow = downloaders.slow.filter(isSeenToBeSlow)
    return Rendezvous.best(of: eligible.lazy.filter { !slow.contains($0) }, for: chunk)
      ?? Rendezvous.best(of: eligible, for: chunk)
  }

  /// Returns whether a member is reported as a slow downloader and its own download rate does not
  /// contradict that. Individual transfers are also slow when many members send to it together, as
  /// at the start of a boot storm, but then its total rate is high.
  private func downloadsSlowly(_ member: Neighbor) -> Bool {
    downloaders.slow.contains(member.id)
      && (member.receivedBytesPerSecond == 0 || 2 * member.receivedBytesPerSecond < mostReceived)
  }

  /// Returns how many times slower a member's link is than the median. The result is 1 unless it is
  /// much slower, so measurement noise has no effect.
  func slowness(of member: Neighbor) -> Double {
    max(downloadsSlowly(member) ? Self.downloaderSlowness : 1, uplinkSlowness(of: member))
  }

  private func uplinkSlowness(of member: Neighbor) -> Double {
    let capacity = member.capacityBytesPerSecond
    return capacity > 0 && 2 * capacity < medianCapacity ? min(64, medianCapacity / capacity) : 1
  }

  /// Returns whether a member takes a whole stream from its parent and can pass on little of it.
  func sendsSlowly(_ id: MemberID) -> Bool { members[id].map(uplinkSlowness) ?? 1 >= 4 }

  /// Returns whether a download rate is much lower than the members' links should allow.
  func isLow(bytesPerSecond: Double) -> Bool {
    2 * bytesPerSecond <= max(mostReceived, medianCapacity)
  }

  /// Returns whether a member's link is known to be much slower than the median.
  func isSlow(_ id: MemberID) -> Bool { members[id].map { slowness(of: $0) > 1 } ?? false }

  /// Returns whether a member has been observed to download many times more slowly than others.
  func isSeenToBeSlow(_ id: MemberID) -> Bool { members[id].map(downloadsSlowly) ?? false }

  /// Returns whether uploads from one member to another are slow, and no other uploader has
  /// confirmed that the downloader is the cause.
  func isSlowPath(from uploader: MemberID, to member: MemberID) -> Bool {
    downloaders.soleReports[uploader] == member
  }

  /// Returns whether another uploader has found a member, or the link to its rack, to be slow.
  func isReportedByOthers(_ id: MemberID) -> Bool {
    downloaders.isReported(id, byOtherThan: local)
      || isFar(id) && racks[id].map(downloaders.slowRacks.contains) == true
  }

  /// Returns what gossip has shown to be the cause of slow uploads; nil if it may be either end.
  /// - Parameter usualBytesPerSecond: the rate that the uploader compared them with.
  public func slowEnd(from uploader: MemberID, to member: MemberID, usualBytesPerSecond: Double)
    -> SlowEnd?
  {
    if areInOtherRacks(uploader, member), racks[member].map(downloaders.slowRacks.contains) == true
    {
      return .rack
    }
    // A member that cannot leave its only source also calls itself slow, so that is no evidence.
    let witnesses: [MemberID] = downloaders.witnesses(of: member)
    if isSeenToBeSlow(member), witnesses.count > 1 { return .downloader }
    // An uploader withdraws its report once the downloader has proved to be fast elsewhere.
    let capacity: Double = members[uploader]?.capacityBytesPerSecond ?? 0
    let isLow: Bool = capacity > 0 && capacity * SlowRate.factor < usualBytesPerSecond
    return isLow && !witnesses.contains(uploader) ? .uploader : nil
  }

  func isServing(_ id: MemberID) -> Bool { members[id]?.isServing == true }

  /// Returns whether a member can be a parent: it serves blocks and is not slow.
  func canFeed(_ id: MemberID) -> Bool {
    members[id].map { $0.isServing && slowness(of: $0) == 1 } ?? false
  }

  /// Returns whether a member that joins a chain late should feed the next rack in place of its
  /// parent. In a tree, a member feeds both by design.
  func takesOverExports(_ id: MemberID, _ disabled: Set<Heuristic>) -> Bool {
    members.count < Sections.sizeLimit && canFeed(id) && !disabled.contains(.exportHandover)
  }

  /// Returns whether a member's link is known to be no slower than most.
  func hasUsualLink(_ id: MemberID) -> Bool {
    guard knowsMostLinks, let member = members[id], member.capacityBytesPerSecond > 0 else {
      return false
    }
    return slowness(of: member) == 1
  }

  /// Expires the cached assignments of chunk groups to trackers.
  mutating func expire(now: Instant) { trackerIDs.expire(now: now) }

  /// Invalidates the derived state after a member joined, left or moved.
  private mutating func arrange() {
    forgetTrackers()
    tiers = []
    knownLikelyParents = nil
    knownHomes = nil
  }

  /// Invalidates the cached trackers after their candidates changed.
  private mutating func forgetTrackers() { trackerIDs.removeAll() }

  /// Recomputes the tiers and sections if the membership has changed.
  mutating func findTiers() {
    guard tiers.isEmpty else { return }
    let serving = members.values.filter(\.isServing)
    sections = Sections(
      racks.filter { $0.value.zone == racks[local]?.zone && members[$0.key]?.isServing == true })
    let toOrigin = Distance(from: locality, to: originLocality)
    let reaches: [Distance] = locality.zone == nil ? [.elsewhere] : [.sameZone, .elsewhere]
    tiers = reaches.map { reach in
      let inTier = serving.filter { Distance(from: locality, to: $0.locality) <= reach }
      guard toOrigin <= reach else { return (reach, inTier.map(\.id).sorted()) }
      // In the MDS's tier, use the members nearest to the MDS, unless they are too few to handle
      // all LOCATE requests.
      let near = [Distance.sameRack, .sameZone].map { limit in
        inTier.filter { Distance(from: originLocality, to: $0.locality) <= limit }
      }.first { inTier.count <= Self.requesterLimit * $0.count }
      return (reach, (near ?? inTier).map(\.id).sorted())
    }
  }

  private static func median(_ values: [Double]) -> Double {
    guard !values.isEmpty else { return 0 }
    let sorted = values.sorted()
    // Round down, so that the median does not change with every report.
    return sorted[sorted.count / 2].powerOfTwoBelow
  }
}

extension Double {
  /// The value rounded down to a power of two; 0 if it is not positive.
  var powerOfTwoBelow: Double {
    guard self > 0, isFinite else { return 0 }
    return Double(sign: .plus, exponent: exponent, significand: 1)
  }
}

extension Neighborhood {
  var tableSizes: [TableSize] {
    [
      TableSize("neighbors", members.count),
      TableSize("region_trackers", trackerIDs.count),
    ]
  }
}

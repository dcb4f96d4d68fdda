import AdminAPI
import Placement
import Support
import Swarm

/// Lists the nodes and racks that the block exchange has found to be slow.
///
/// Uploaders find slow uploads, and gossip shows which end is the cause (see `DownloaderSpeeds`).
/// Peers act on that within a second and soon forget it, because a wrong conclusion costs them
/// little. This list adds up the delays behind each conclusion, leaves out those that one pause
/// can cause, and keeps the rest until the culprit is fast again.
struct CulpritList: Sendable {
  /// What a delay is attributed to.
  enum Part: Hashable, Comparable, Sendable {
    case sender(MemberID)
    case rack(String)
    case receiver(MemberID)

    /// The member that it belongs to; nil for the link of a rack.
    var member: MemberID? {
      switch self {
      case .sender(let id), .receiver(let id): id
      case .rack: nil
      }
    }
  }

  /// What an uploader's own counters say about a delay.
  enum Reason: Hashable, Comparable, Sendable { case cpu, disk, loss }

  struct Finding: Sendable {
    var part: Part
    /// The downloader, if it may be the slow end instead.
    var alternative: MemberID?
    var reason: Reason?
    var lossPercent: UInt8
    var bytesPerSecond: Double
    var usualBytesPerSecond: Double
    var delaySeconds: Double
    var delayedNodes: Int
    /// When the first delay began, and when the last one was reported.
    var since: Instant
    var time: Instant
  }

  /// A reported `SlowUpload`.
  private struct Delay: Sendable {
    let time: Instant
    let from, to: MemberID
    /// The downloader's rack, if the uploader is in another one.
    let rack: String?
    let bytes, seconds, linkRate: Double
    var reason: Reason?
    var lossPercent: UInt8 = 0
    /// The cause according to gossip; nil if it has shown none.
    var cause: Part?
    /// Whether the downloader's link was in use for other transfers.
    var wasShared: Bool = false
    /// What it is listed under.
    var part: Part

    var isHostLimited: Bool { reason == .cpu || reason == .disk }

    var usualRate: Double {
      let isLink: Bool = cause != nil && (from == mds || !isHostLimited)
      return isLink ? linkRate : min(linkRate, hostRateLimit)
    }

    var counts: Bool {
      (cause != nil || !wasShared) && bytes * SlowRate.factor < usualRate * seconds
    }
  }

  /// Stands for the MDS, which has no entry among the peers.
  static let mds: MemberID = MemberID(.max)
  /// How long a culprit is listed unless it recovers.
  static let memory: Duration = .seconds(600)
  /// How long after a report gossip may still show the cause.
  private static let gossipTime: Duration = .seconds(5)
  /// How long a processor or a disk cannot be cleared. Blocks in memory make both seem fast.
  private static let hostMemory: Duration = .seconds(120)
  /// The bytes at a normal rate, which is at least half of the usual one, that clear a culprit.
  /// Buffers and bursts can pass fewer quickly.
  private static let proofBytes: UInt64 = 1 << 20
  /// Unless a link is known to be the limit, a peer's higher rates count as this, because blocks
  /// that come from a working disk are slower than those in memory.
  private static let hostRateLimit: Double = 100e6
  /// The delay from which a cause that gossip has shown is named.
  private static let leastSeconds: Double = 1
  /// The delay from which uploads are listed without one. TCP alone can pause a transfer for a
  /// second, and can starve one of several on a link.
  private static let certainSeconds: Double = 2.5
  /// The longest time that one report can cover.
  private static let reportSeconds: Double = 100
  private static let delayLimit: Int = 4096

  private var delays: [Delay] = []
  /// The best rate of a large transfer through each part since the last update.
  private var rates: [Part: Double] = [:]
  /// The peers that have just uploaded, and whether their processors or disks were busy.
  private var uploaders: [MemberID: (isHostLimited: Bool, time: Instant)] = [:]
  /// The culprits, the worst first.
  private(set) var findings: [Finding] = []

  /// Records a member's summary, which is untrusted.
  /// - Parameter rack: returns a member's rack, or nil if the member is unknown.
  mutating func add(
    _ summary: UploadSummary, by member: MemberID, now: Instant, rack: (MemberID) -> String?
  ) {
    guard let home = rack(member) else { return }
    func farRack(of other: MemberID) -> String? {
      rack(other).flatMap { $0 != home && $0 != "-" && home != "-" ? $0 : nil }
    }
    let transfers: [UploadSummary.Transfer] = summary.transfers.prefix(UploadSummary.transferLimit)
      .filter { rack($0.to) != nil }
    let hostSeconds: Double = Double(max(summary.cpuMs, summary.diskMs)) / 1000
    let hostReason: Reason = summary.cpuMs > summary.diskMs ? .cpu : .disk
    func add(_ upload: SlowUpload, cause: Part?) {
      guard rack(upload.to) != nil, upload.seconds > 0 else { return }
      var delay: Delay = Delay(
        time: now, from: member, to: upload.to, rack: farRack(of: upload.to),
        bytes: Double(max(0, upload.bytes)), seconds: min(Self.reportSeconds, upload.seconds),
        linkRate: min(SlowRate.linkLimit, upload.usualBytesPerSecond), cause: cause,
        part: .sender(member))
      if 2 * hostSeconds >= delay.seconds {
        delay.reason = hostReason
      } else if let loss = transfers.first(where: { $0.to == upload.to })?.lossPercent {
        delay.reason = .loss
        delay.lossPercent = min(100, loss)
      }
      if delays.count == Self.delayLimit { delays.removeFirst() }
      delays.append(delay)
    }
    for upload in summary.slow.prefix(SlowUpload.limit) { add(upload, cause: nil) }
    if member == Self.mds {
      for upload in Self.uploads(of: transfers, heldUpFor: hostSeconds) {
        add(upload, cause: .sender(member))
      }
    } else {
      uploaders[member] = (hostSeconds > 0, now)
    }
    for transfer in transfers where transfer.bytes >= Self.proofBytes {
      let rate: Double = Double(transfer.bytes) * 1000 / Double(max(1, transfer.busyMs))
      var parts: [Part] = [.receiver(transfer.to)]
      if let rack = farRack(of: transfer.to) { parts.append(.rack(rack)) }
      if hostSeconds == 0 { parts.append(.sender(member)) }
      for part in parts { rates[part] = max(rate, rates[part] ?? 0) }
    }
  }

  /// Describes the time for which the MDS's own processors or storage held up its transfers, if
  /// its link could have carried them far sooner. No other member can measure that.
  private static func uploads(of transfers: [UploadSummary.Transfer], heldUpFor seconds: Double)
    -> [SlowUpload]
  {
    let bytes: Double = transfers.reduce(0) { $0 + Double($1.bytes) }
    let busySeconds: Double = transfers.reduce(0) { $0 + Double(max(1, $1.busyMs)) / 1000 }
    guard bytes > 0 else { return [] }
    let linkRate: Double = min(SlowRate.linkLimit, bytes / busySeconds)
    guard bytes * SlowRate.factor < linkRate * seconds else { return [] }
    return transfers.map {
      SlowUpload(
        to: $0.to, bytes: Int(clamping: $0.bytes), seconds: seconds, usualBytesPerSecond: linkRate)
    }
  }

  /// Takes the causes of recent delays from gossip, and updates `findings`.
  mutating func update(from neighborhood: Neighborhood, now: Instant) {
    uploaders = uploaders.filter { now - $0.value.time <= Self.gossipTime }
    // No peer is slower than the others if most are short of CPU time or wait for their disks.
    let limitedCount: Int = uploaders.values.count { $0.isHostLimited }
    let areMostLimited: Bool = limitedCount > 1 && 2 * limitedCount > uploaders.count
    delays = delays.compactMap { known in
      guard now - known.time <= Self.gossipTime else {
        return now - known.time <= Self.memory && known.counts ? known : nil
      }
      if areMostLimited, known.isHostLimited, known.from != Self.mds { return nil }
      return Self.explained(known, by: neighborhood)
    }
    assignParts()
    delays.removeAll { [rates] delay in
      let isHeld: Bool =
        delay.isHostLimited && delay.part == .sender(delay.from)
        && now - delay.time < Self.hostMemory
      return !isHeld && 2 * (rates[delay.part] ?? 0) >= delay.usualRate
    }
    rates = [:]
    findings = Dictionary(grouping: delays.filter(\.counts), by: \.part)
      .compactMap { Self.finding($0.key, $0.value) }
      .sorted { ($1.delaySeconds, $0.part) < ($0.delaySeconds, $1.part) }
  }

  private static func explained(_ known: Delay, by neighborhood: Neighborhood) -> Delay {
    guard known.cause != .sender(mds) else { return known }
    var delay: Delay = known
    let from: MemberID = delay.from == mds ? neighborhood.local : delay.from
    switch neighborhood.slowEnd(from: from, to: delay.to, usualBytesPerSecond: delay.linkRate) {
    case .uploader?: delay.cause = .sender(delay.from)
    case .downloader?: delay.cause = .receiver(delay.to)
    case .rack?: delay.cause = delay.rack.map(Part.rack)
    case nil:
      let received: Double = neighborhood.members[delay.to]?.receivedBytesPerSecond ?? 0
      // A period can end with a block partly sent, so that it seems to have had no bytes.
      let bytes: Double = max(delay.bytes, Double(proofBytes) / 4)
      if received * delay.seconds > SlowRate.factor * bytes { delay.wasShared = true }
    }
    return delay
  }

  /// Lists each delay under its cause. One without a cause goes to a culprit on its path, or else
  /// to what it has in common with other delays.
  private mutating func assignParts() {
    let counted: [Delay] = delays.filter(\.counts)
    let named: Set<Part?> = Set(
      Dictionary(grouping: counted, by: \.cause)
        .filter { Self.total(of: $0.value).lostSeconds >= Self.leastSeconds }.keys)
    let senders: [MemberID: Set<MemberID>] = Dictionary(grouping: counted, by: \.to)
      .mapValues { Set($0.map(\.from)) }
    for (index, delay) in delays.enumerated() {
      let rack: Part? = delay.rack.map(Part.rack)
      let ends: [Part] = [.sender(delay.from), .receiver(delay.to)]
      // Gossip blames a rack's first importer until it has found the second to be slow too.
      if let rack, named.contains(rack), delay.cause != ends[0] {
        delays[index].part = rack
      } else if let culprit = delay.cause ?? ends.first(where: { named.contains($0) }) {
        delays[index].part = culprit
      } else if delay.isHostLimited {
        delays[index].part = ends[0]
      } else {
        delays[index].part = rack ?? ends[senders[delay.to]?.count ?? 0 > 1 ? 1 : 0]
      }
    }
  }

  /// Adds up delays, which are in the order of their reports. Those that overlap count once.
  private static func total(of delays: [Delay]) -> (seconds: Double, lostSeconds: Double) {
    var seconds: Double = 0
    var coveredFrom: Double = .infinity
    for delay in delays.reversed() {
      let end: Double = delay.time.sinceOrigin.inSeconds
      seconds += max(0, min(end, coveredFrom) - (end - delay.seconds))
      coveredFrom = min(coveredFrom, end - delay.seconds)
    }
    let usualSeconds: Double = delays.reduce(0) { $0 + $1.bytes / $1.usualRate }
    return (seconds, seconds - usualSeconds)
  }

  private static func finding(_ part: Part, _ delays: [Delay]) -> Finding? {
    let (seconds, lostSeconds): (Double, Double) = total(of: delays)
    let shown: [Delay] = delays.filter { $0.cause == part }
    guard let first = delays.first, let last = delays.last, lostSeconds >= leastSeconds,
      lostSeconds >= certainSeconds || total(of: shown).lostSeconds >= leastSeconds
    else { return nil }
    let isSender: Bool = part == .sender(last.from)
    let reason: Reason? = [Reason.cpu, .disk, .loss].first { reason in
      (isSender || reason == .loss)
        && 2 * total(of: delays.filter { $0.reason == reason }).seconds > seconds
    }
    let downloaders: Set<MemberID> = Set(delays.map(\.to))
    let isEitherEnd: Bool =
      isSender && shown.isEmpty && downloaders.count == 1 && reason != .cpu && reason != .disk
    return Finding(
      part: part, alternative: isEitherEnd ? last.to : nil, reason: reason,
      lossPercent: delays.map(\.lossPercent).max() ?? 0,
      bytesPerSecond: delays.reduce(0) { $0 + $1.bytes } / seconds,
      usualBytesPerSecond: last.usualRate, delaySeconds: lostSeconds,
      delayedNodes: downloaders.count, since: first.time - .seconds(first.seconds), time: last.time)
  }

  /// The table sizes (docs/internals/code.md).
  var tableSizes: [TableSize] {
    [
      TableSize("measured_parts", uploaders.count + rates.count),
      TableSize("slow_transfers", delays.count),
    ]
  }
}

import AdminAPI
import Support
import Telemetry

extension Problem.Kind {
  static let nodeSlow = Self(
    "node_slow", summary: "a node is far slower than the others, and delays them",
    remedy: "run p2pnfs status on the MDS")
  static let readsSlow = Self(
    "reads_slow", summary: "READs through peers take seconds",
    remedy: "see what limited them in p2pnfs status, and their sources in p2pnfs top")
}

extension PeerReportTable {
  /// A finding in the operator's terms.
  struct Culprit: Sendable {
    /// Its `uptimeSeconds` are those of the MDS.
    var entry: Bottleneck
    var member: MemberID?
    var time: Instant
  }

  /// Replaces the culprits. Those that have left or stopped reporting delay no other node.
  mutating func list(_ findings: [CulpritFinder.Finding], now: Instant) {
    let names = findings.isEmpty ? [:] : distinctNames
    func name(_ part: CulpritFinder.Part) -> String? {
      switch part {
      case .intoRack(let rack), .outOfRack(let rack): return rack
      case .cpu(let id), .disk(let id), .uplink(let id), .downlink(let id):
        if id == CulpritFinder.mds { return "mds" }
        return entries[id].flatMap { now - $0.heard <= silence ? names[id] : nil }
      }
    }
    culprits = findings.compactMap { finding in
      let other = finding.alternative.flatMap(name)
      guard let node = name(finding.part), finding.alternative == nil || other != nil else {
        return nil
      }
      let entry = finding.entry(for: node, or: other, uptime: finding.time - start)
      return Culprit(entry: entry, member: finding.part.member, time: finding.time)
    }
    if !culprits.isEmpty { hadCulpritAt = now }
    if culprits.contains(where: { $0.member != CulpritFinder.mds }) { slowReads = nil }
  }

  /// Asks peers to test links. Each test's other end is a peer that is not under suspicion, if
  /// possible in the same rack, so that the test crosses no other suspect.
  mutating func test(
    _ links: [CulpritFinder.Part], suspects: Set<CulpritFinder.Part>, now: Instant
  ) {
    let number = Int((now - start).inSeconds)
    linkTests = linkTests.filter { .seconds(number - $0.value.number) < silence }
    guard !links.isEmpty else { return }
    let suspected = Set(suspects.compactMap(\.member))
    let helpers = entries.filter { !suspected.contains($0.key) && now - $0.value.heard <= silence }
      .map { (id: $0.key, rack: $0.value.report.rackName) }.shuffled()
    func helper(where matches: (_ rack: String) -> Bool) -> MemberID? {
      helpers.first { matches($0.rack) && linkTests[$0.id]?.number != number }?.id
    }
    func neighbor(of id: MemberID) -> MemberID? {
      helper { $0 == entries[id]?.report.rackName } ?? helper { _ in true }
    }
    for link in links {
      let (from, to): (MemberID?, MemberID?) =
        switch link {
        case .uplink(let id): (id, neighbor(of: id) ?? CulpritFinder.mds)
        case .downlink(let id): (neighbor(of: id), id)
        case .intoRack(let rack): (helper { $0 != rack }, helper { $0 == rack })
        case .outOfRack(let rack): (helper { $0 == rack }, helper { $0 != rack })
        case .cpu, .disk: (nil, nil)
        }
      guard let from, let to, entries[from] != nil else { continue }
      linkTests[from] = ReportReply.LinkTest(to: to, number: number)
    }
  }

  /// The nodes and racks that have recently delayed others, the worst first.
  package func listedCulprits(now: Instant) -> [Bottleneck] {
    culprits.map {
      $0.entry.listed(for: $0.entry.node, uptimeSeconds: Int((now - start).inSeconds))
    }
  }

  /// Says why culprits may be missing; nil if they are not.
  package func culpritGap(now: Instant) -> String? {
    guard let uploadsDroppedAt, now - uploadsDroppedAt < CulpritFinder.memory else { return nil }
    return "slow nodes may not be named, because there were too many transfers to judge"
  }

  /// The worst culprits for a peer's own status, dated by its uptime. Only a peer that is involved
  /// gets them, because a new reply would make every idle peer send a full report.
  func culprits(for peer: MemberID) -> [Bottleneck]? {
    guard !culprits.isEmpty, let known = entries[peer] else { return nil }
    let hasWaited = known.report.bottleneck != nil
    let listed = culprits.enumerated().filter { $1.member == peer || hasWaited && $0 < 3 }
    guard !listed.isEmpty else { return nil }
    return listed.map { _, culprit in
      var entry = culprit.entry
      entry.uptimeSeconds = known.uptime.seconds &- Int((known.uptime.at - culprit.time).inSeconds)
      return entry
    }
  }

  /// The problems that slow nodes and slow reads cause. A server that is slower than the peers is
  /// not one, because peers exist to relieve it. Nor is a link between racks, often slow by design.
  func slownessProblems(now: Instant) -> [Problem] {
    let problems = culprits.filter { $0.entry.culprit?.kind == .peer }.map { culprit in
      var problem = Problem(.nodeSlow, subject: culprit.entry.node, detail: culprit.entry.detail)
      problem.remedy = culprit.entry.remedy
      return problem
    }
    let isExplained = culprits.contains { $0.member != CulpritFinder.mds }
    guard !isExplained, let slowReads, now - slowReads.time < .seconds(60) else {
      return problems
    }
    let detail = "the p99 was \(tenths(slowReads.p99Seconds)) s within the last minute"
    return [Problem(.readsSlow, subject: "READ latency", detail: detail)]
  }
}

extension CulpritFinder.Finding {
  fileprivate func entry(for node: String, or other: String?, uptime: Duration) -> Bottleneck {
    let rates = "\(megabits(bytesPerSecond)) instead of \(megabits(usualBytesPerSecond)) Mbit/s"
    var (limit, detail, remedy) = (self.limit, "its \(part.noun) delivered \(rates)", self.remedy)
    if let other, let alternative {
      limit = "link"
      detail = "either its \(part.noun) or the \(alternative.noun) of \(other) delivered \(rates)"
      remedy = "measure the links of both against a third node, as with iperf3"
    } else if let loss {
      limit = "packet_loss"
      detail =
        "its \(part.noun) lost \(Int(min(1, loss) * 100))% of the data and delivered \(rates)"
      remedy = "check the cable, the switch port and the error counters (ip -s link, ethtool -S)"
    }
    let nodes = delayedNodes == 1 ? "1 node" : "\(delayedNodes) nodes"
    var entry = Bottleneck(
      limit: limit, detail: "\(detail), which delayed \(nodes) by \(tenths(delaySeconds)) s",
      remedy: remedy, bytesPerSecond: Int(bytesPerSecond), uptimeSeconds: Int(uptime.inSeconds))
    entry.node = node
    entry.culprit = Bottleneck.Culprit(
      kind: isMDS ? .mds : part.member == nil ? .rack : .peer,
      usualBytesPerSecond: Int(usualBytesPerSecond),
      delaySeconds: (delaySeconds * 10).rounded() / 10, delayedNodes: delayedNodes)
    return entry
  }

  private var isMDS: Bool { part.member == CulpritFinder.mds }

  private var limit: String {
    switch part {
    case .cpu: "cpu"
    case .disk: isMDS ? "storage" : "cache_disk"
    case .uplink: "uplink"
    case .downlink: "downlink"
    case .intoRack, .outOfRack: "rack_link"
    }
  }

  private var remedy: String {
    let warm = "run 'p2pnfs warm' before the job"
    let drain = "; until then, run 'p2pnfs drain' on that node"
    let link = "check the link's speed (ethtool), its traffic shaping and its other traffic"
    return switch part {
    case .cpu where isMDS: "\(warm), or give the MDS more processors"
    case .disk where isMDS: "\(warm), or make the exported storage faster"
    case .uplink where isMDS, .downlink where isMDS: "\(warm), or give the MDS a faster link"
    case .cpu: "check the jobs on the node, and the peer's CPU weight and limit" + drain
    case .disk: "check the disk of cache.path, or move the cache to a faster one" + drain
    case .uplink, .downlink: link + drain
    case .intoRack, .outOfRack: "check the link between the rack and the others, or \(warm)"
    }
  }
}

extension CulpritFinder.Part {
  fileprivate var noun: String {
    switch self {
    case .cpu: "CPU"
    case .disk(let id): id == CulpritFinder.mds ? "storage" : "cache disk"
    case .uplink: "uplink"
    case .downlink: "downlink"
    case .intoRack: "link from other racks"
    case .outOfRack: "link to other racks"
    }
  }
}

private func tenths(_ value: Double) -> String { "\((value * 10).rounded() / 10)" }

private func megabits(_ bytesPerSecond: Double) -> String {
  let rate = bytesPerSecond * 8e-6
  return rate < 10 ? tenths(rate) : "\(Int(rate.rounded()))"
}

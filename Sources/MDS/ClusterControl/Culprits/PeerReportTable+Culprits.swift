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
  mutating func list(_ findings: [CulpritList.Finding], now: Instant) {
    let names = findings.isEmpty ? [:] : distinctNames
    func name(_ id: MemberID) -> String? {
      if id == CulpritList.mds { return "mds" }
      return entries[id].flatMap { now - $0.heard <= silence ? names[id] : nil }
    }
    culprits = findings.compactMap { finding in
      var finding = finding
      let node: String? =
        switch finding.part {
        case .rack(let rack): rack
        case .sender(let id), .receiver(let id): name(id)
        }
      let other = finding.alternative.flatMap(name)
      guard let node, finding.alternative == nil || other != nil else { return nil }
      if case .receiver(let id) = finding.part {
        finding.reason = ownReason(of: id, since: finding.since) ?? finding.reason
      }
      let entry = finding.entry(for: node, or: other, uptime: finding.time - start)
      return Culprit(entry: entry, member: finding.part.member, time: finding.time)
    }
    if !culprits.isEmpty { hadCulpritAt = now }
    if culprits.contains(where: { $0.member != CulpritList.mds }) { slowReads = nil }
  }

  /// Returns whether a peer's processors or disk have limited its own clients since some time.
  private func ownReason(of peer: MemberID, since: Instant) -> CulpritList.Reason? {
    guard let known = entries[peer], let own = known.report.bottleneck else { return nil }
    let age: Int = known.uptime.seconds.growth(since: own.uptimeSeconds)
    guard known.uptime.at - .seconds(age) >= since else { return nil }
    return ["cpu": .cpu, "cache_disk": .disk][own.limit]
  }

  /// The nodes and racks that have recently delayed others, the worst first.
  package func listedCulprits(now: Instant) -> [Bottleneck] {
    culprits.map {
      $0.entry.listed(for: $0.entry.node, uptimeSeconds: Int((now - start).inSeconds))
    }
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
    let isExplained = culprits.contains { $0.member != CulpritList.mds }
    guard !isExplained, let slowReads, now - slowReads.time < .seconds(60) else {
      return problems
    }
    let detail = "the p99 was \(tenths(slowReads.p99Seconds)) s within the last minute"
    return [Problem(.readsSlow, subject: "READ latency", detail: detail)]
  }
}

extension CulpritList.Finding {
  fileprivate func entry(for node: String, or other: String?, uptime: Duration) -> Bottleneck {
    let rates = "\(megabits(bytesPerSecond)) instead of \(megabits(usualBytesPerSecond)) Mbit/s"
    var (limit, detail, remedy) = (self.limit, "its \(noun) delivered \(rates)", self.remedy)
    if let other {
      limit = "link"
      detail = "either its \(noun) or the downlink of \(other) delivered \(rates)"
      remedy = "measure the links of both against a third node, as with iperf3"
    } else if reason == .loss {
      limit = "packet_loss"
      detail = "its \(noun) lost \(lossPercent)% of the data and delivered \(rates)"
      remedy = "check the cable, the switch port and the error counters (ip -s link, ethtool -S)"
    }
    let nodes = delayedNodes == 1 ? "1 node" : "\(delayedNodes) nodes"
    let span: Int = Int(max(delaySeconds, (time - since).inSeconds).rounded(.up))
    detail += ", which delayed \(nodes) by \(tenths(delaySeconds)) s within \(span) s"
    var entry = Bottleneck(
      limit: limit, detail: detail, remedy: remedy, bytesPerSecond: Int(bytesPerSecond),
      uptimeSeconds: Int(uptime.inSeconds))
    entry.node = node
    entry.culprit = Bottleneck.Culprit(
      kind: isMDS ? .mds : part.member == nil ? .rack : .peer,
      usualBytesPerSecond: Int(usualBytesPerSecond),
      delaySeconds: (delaySeconds * 10).rounded() / 10, delayedNodes: delayedNodes)
    return entry
  }

  private var isMDS: Bool { part.member == CulpritList.mds }

  private var limit: String {
    switch (reason, part) {
    case (.cpu?, _): "cpu"
    case (.disk?, _): isMDS ? "storage" : "cache_disk"
    case (_, .sender): "uplink"
    case (_, .receiver): "downlink"
    case (_, .rack): "rack_link"
    }
  }

  private var remedy: String {
    let warm = "run 'p2pnfs warm' before the job"
    let drain = "; until then, run 'p2pnfs drain' on that node"
    let link = "check the link's speed (ethtool), its traffic shaping and its other traffic"
    return switch (reason, part) {
    case (.cpu?, _) where isMDS: "\(warm), or give the MDS more processors"
    case (.disk?, _) where isMDS: "\(warm), or make the exported storage faster"
    case _ where isMDS: "\(warm), or give the MDS a faster link"
    case (.cpu?, _): "check the jobs on the node, and the peer's CPU weight and limit" + drain
    case (.disk?, _): "check the disk of cache.path, or move the cache to a faster one" + drain
    case (_, .sender), (_, .receiver): link + drain
    case (_, .rack): "check the link between the rack and the others, or \(warm)"
    }
  }

  private var noun: String {
    switch (reason, part) {
    case (.cpu?, _): "CPU"
    case (.disk?, _): isMDS ? "storage" : "cache disk"
    case (_, .sender): "uplink"
    case (_, .receiver): "downlink"
    case (_, .rack): "link from other racks"
    }
  }
}

private func tenths(_ value: Double) -> String { "\((value * 10).rounded() / 10)" }

private func megabits(_ bytesPerSecond: Double) -> String {
  let rate = bytesPerSecond * 8e-6
  return rate < 10 ? tenths(rate) : "\(Int(rate.rounded()))"
}

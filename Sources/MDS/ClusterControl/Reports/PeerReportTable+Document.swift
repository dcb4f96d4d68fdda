import AdminAPI
import Support
import Telemetry

extension Problem.Kind {
  static let peerUnresponsive = Self(
    "peer_unresponsive", summary: "a peer has stopped reporting to the MDS",
    remedy: "check that p2pnfsd runs on that node and that the node can reach the MDS")
}

extension PeerReportTable {
  /// The problems that peers reported, and one for each peer that stopped reporting. At most
  /// `ProblemTracker.subjectLimit` of each kind are returned, ordered by kind and node.
  package func problems(now: Instant) -> [Problem] {
    let all = entries.values.flatMap { entry -> [Problem] in
      let report = entry.report
      guard now - entry.heard > silence else { return report.problems }
      return [Problem(.peerUnresponsive, subject: report.address, detail: report.name)]
    }
    let kinds = Dictionary(grouping: all + slownessProblems(now: now), by: \.kind)
    return kinds.sorted { $0.key < $1.key }.flatMap { _, problems in
      problems.sorted { ($0.node ?? "", $0.subject) < ($1.node ?? "", $1.subject) }
        .prefix(ProblemTracker.subjectLimit)
    }
  }

  /// Whether the MDS currently directs clients to a peer.
  enum Standing: Sendable {
    /// The peer is in use as a data server.
    case used
    /// The peer is in use, but some of its addresses failed their probes for the given reasons.
    case partlyUnreachable([String])
    /// The first probes of the peer's addresses have not finished.
    case probing
    /// All of the peer's addresses failed their probes for the given reasons.
    case unreachable([String])
    /// The peer is registered, but the MDS does not direct clients to it.
    case notUsed
    /// The peer is not registered.
    case unregistered
  }

  /// Returns the cluster overview for the CLI and the dashboard.
  /// - Parameters:
  ///   - time: seconds since 1970.
  ///   - standing: returns the status of a peer, given its member ID.
  ///   - path: returns the path of a file, given its filehandle in base64.
  func document(
    time: Double, now: Instant, standing: (MemberID) -> Standing = { _ in .used },
    path: (String) -> String?
  ) -> ClusterDocument {
    var document = ClusterDocument()
    document.time = time
    document.mds = mds
    document.history = history
    document.culprits = listedCulprits(now: now)
    document.bytesBySource = bytesBySource
    var latencies: [String: Latencies] = [:]
    var flows: [RackPair: Double] = [:]
    for (id, entry) in entries {
      let isUnresponsive = now - entry.heard > silence
      var peer = Self.peer(entry, isUnresponsive: isUnresponsive, now: now)
      if peer.state == "serving" {
        switch standing(id) {
        case .used: break
        case .partlyUnreachable(let failures):
          peer.warnings += failures.map { "unreachable at \($0)" }
        case .probing: peer.state = "probing"
        case .unreachable(let failures):
          peer.state = "unreachable"
          peer.warnings = failures + peer.warnings
        case .notUsed:
          peer.warnings.append(
            "not used for clients: its connection is down or gossip cannot reach it "
              + "(check its cluster key and the network path to gossip.listen)")
        // The peer has unregistered or lost its connection since its last report.
        case .unregistered: peer.state = PeerReport.State.unregistered.rawValue
        }
      }
      for culprit in culprits where culprit.member == id {
        peer.warnings.append("delays others (\(culprit.entry.limit))")
      }
      document.peers.append(peer)
      guard !isUnresponsive else { continue }
      document.rates.add(entry.rates)
      latencies.merge(entry.readLatencies) { $0 + $1 }
      let rack = entry.report.rackName
      for (from, rate) in entry.flows { flows[RackPair(from: from, to: rack), default: 0] += rate }
      flows[RackPair(from: "mds", to: rack), default: 0] += entry.rates.fetched
    }
    document.peers.sort { ($0.rackName, $0.name, $0.address) < ($1.rackName, $1.name, $1.address) }
    document.readLatencies = latencies.mapValues(ClusterDocument.LatencySummary.init)
    document.flows = flowBytes.map { way, bytes in
      ClusterDocument.Flow(
        from: way.from, to: way.to, bytes: bytes, bytesPerSecond: flows[way] ?? 0)
    }
    document.flows.sort { ($0.from, $0.to) < ($1.from, $1.to) }
    document.files = hottestFiles(now: now, path: path)
    return document
  }

  private static func peer(
    _ entry: Entry, isUnresponsive: Bool, now: Instant
  ) -> ClusterDocument.Peer {
    let report = entry.report
    var seen = Set<String>()
    let warnings = report.problems.map(\.summary).filter { seen.insert($0).inserted }
    return ClusterDocument.Peer(
      name: report.name, address: report.address, admin: report.admin, version: report.version,
      zone: report.zone, rack: report.rack, node: report.node,
      state: isUnresponsive ? "unresponsive" : report.state.rawValue,
      secondsSinceReport: Int((now - entry.heard) / .seconds(1)),
      uptimeSeconds: report.uptimeSeconds,
      warnings: warnings, clients: report.clients,
      grants: report.grants,
      rates: isUnresponsive ? ClusterDocument.Rates() : entry.rates,
      readLatency: ClusterDocument.LatencySummary(
        entry.readLatencies.values.reduce(Latencies(), +)),
      cache: report.cache, refused: report.counts.refused, policy: report.policy)
  }

  private func hottestFiles(
    now: Instant, path: (String) -> String?
  ) -> [ClusterDocument.File] {
    var uses = directFileRates.mapValues { (rate: $0, peers: 0) }
    for entry in entries.values where now - entry.heard <= silence {
      for file in entry.files {
        let use = uses[file.handle] ?? (0, 0)
        uses[file.handle] = (use.rate + Double(max(0, file.bytes)) / entry.seconds, use.peers + 1)
      }
    }
    return uses.sorted { ($1.value.rate, $0.key) < ($0.value.rate, $1.key) }
      .prefix(Self.fileLimit)
      .map { handle, use in
        ClusterDocument.File(
          path: path(handle), bytesPerSecond: use.rate, peers: use.peers,
          isReadAtMds: directFileRates[handle] != nil)
      }
  }
}

extension ClusterDocument.Rates {
  mutating func add(_ other: ClusterDocument.Rates) {
    reads += other.reads
    bySource.merge(other.bySource) { $0 + $1 }
    sent += other.sent
    downloaded += other.downloaded
    fetched += other.fetched
    mountCalls += other.mountCalls
    forwardedCalls += other.forwardedCalls
  }
}

extension PeerReportTable {
  /// Returns a snapshot of every node's counters.
  func counts(
    time: Double, now: Instant, zone: String? = nil, rack: String? = nil
  ) -> CountsDocument {
    let peers = entries.map { id, entry in
      CountsDocument.Peer(
        entry.report, id: id.rawValue, isUnresponsive: now - entry.heard > silence)
    }
    return CountsDocument(
      time: time,
      mds: CountsDocument.MetadataServer(
        address: mds.address, zone: zone, rack: rack, egressBytes: mds.egressBytes,
        readBytes: mds.readBytes),
      peers: peers.sorted { ($0.rackName, $0.name, $0.id) < ($1.rackName, $1.name, $1.id) })
  }
}

import AdminAPI
import ClusterWire
import Support
import Telemetry

/// The MDS's table of the latest report from each peer.
///
///     report ─▶ reporting ── no report for `silence` ─▶ unresponsive ── `memory` ─▶ forgotten
///                   ▲                                        │
///                   └──────────────── report ◀───────────────┘
///
/// Byte totals accumulate the differences between reports, so they survive when a peer restarts or
/// leaves.
package struct PeerReportTable: Sendable {
  /// The maximum number of peers in the table. Reports from further peers are rejected.
  static let peerLimit = 16_384
  /// The target rate of reports at the MDS. Peers in a large cluster report less often.
  static let reportsPerSecond = 200.0
  static let leastInterval = 2.0
  static let leastJobInterval = 0.5
  static let leastPartInterval = 0.05
  /// How long an unresponsive peer stays listed.
  static let memory = Duration.seconds(900)
  /// The number of hot files that are listed.
  static let fileLimit = 20
  /// The interval between history samples, and the number of samples kept (half an hour).
  static let pointSeconds = 5
  static let pointLimit = 360
  /// The p99 of READ latency from which the cluster is not healthy.
  static let slowReadSeconds = 2.5
  /// The number of READs that must take that long. In a quiet cluster, one READ sets the p99.
  static let slowReadCount = 10
  /// The valid sources of the data that a peer sends to clients.
  static let sources: Set<String> = ["ram", "disk", "peer", "mds"]

  struct Entry: Sendable {
    var report: PeerReport
    var heard: Instant
    var rates = ClusterDocument.Rates()
    var readLatencies: [String: Latencies] = [:]
    var flows: [String: Double] = [:]
    var files: [PeerReport.FileUse] = []
    /// The growth of the exports' counters since the previous report.
    var exports: [PeerReport.ExportCounts] = []
    var seconds = 0.0
    /// The uptime in the peer's last full report, and the time at which that report arrived.
    var uptime: (seconds: Int, at: Instant) = (0, .zero)
    var answer: Answer?
  }

  /// The reply to a peer's last full report.
  struct Answer: Sendable {
    var reply: ReportReply
    var json: [UInt8]
    /// The peer's data server ID when the reply was made, cached to avoid searching for it.
    var server: UInt64?
  }

  /// The source and destination racks of a traffic flow.
  struct RackPair: Hashable, Sendable {
    var from: String
    var to: String
  }

  private struct Process: Hashable {
    let peer: MemberID
    let boot: UInt64
  }

  let start: Instant
  var entries: [MemberID: Entry] = [:]
  /// The boot verifier of each peer that has left, and until when its reports are ignored.
  private var departures = BoundedCache<MemberID, (boot: UInt64, until: Instant)>(
    capacity: Self.peerLimit)
  /// What the totals include of each process. It outlasts the entry, so that a delayed report, or
  /// the first after a long partition, is not counted twice.
  private var counted = BoundedCache<Process, (calls: Int, bytesBySource: [String: Int])>(
    capacity: 2 * Self.peerLimit)
  private var sparedCalls = 0
  var bytesBySource: [String: Int] = [:]
  var flowBytes = BoundedCache<RackPair, Int>(capacity: Self.peerLimit)
  package var spared: Savings? { mds.spared }
  var mds = ClusterDocument.MetadataServer()
  /// The highest version of the protocol that the MDS and all peers speak, except for peers that
  /// have no version in common with the MDS.
  package private(set) var protocolVersion = BlockProtocol.versions.lowerBound
  var culprits: [Culprit] = []
  /// When there last was one.
  var hadCulpritAt: Instant?
  /// The latency of all READs since the last sample of `history`.
  private var recentReads = Latencies()
  /// The last such latency whose p99 reached `slowReadSeconds`.
  var slowReads: (p99Seconds: Double, time: Instant)?
  var history: [ClusterDocument.Point] = []
  /// Bytes per second that clients read at the MDS, by filehandle in base64.
  private(set) var directFileRates: [String: Double] = [:]
  private var directFilesAt: Instant
  private var pointAt: (now: Instant, egress: Int, withoutPeers: Int, read: Int)

  /// Creates an empty table when the MDS starts.
  /// - Parameter address: the NFS address of the MDS.
  init(address: String, now: Instant) {
    start = now
    mds.address = address
    directFilesAt = now
    pointAt = (now, 0, 0, 0)
  }

  /// The interval between a peer's reports.
  var intervalSeconds: Double {
    max(Self.leastInterval, Double(entries.count) / Self.reportsPerSecond)
  }

  /// The shortest report interval, for a peer that was just sent some of a job's files. A reply
  /// holds only a few hundred, so a longer interval would limit the rate for small files.
  var partIntervalSeconds: Double {
    max(Self.leastPartInterval, Double(entries.count) / Self.reportsPerSecond)
  }

  /// The shorter report interval for a peer with a job, so that the MDS sees its progress.
  var jobIntervalSeconds: Double {
    max(Self.leastJobInterval, Double(entries.count) / Self.reportsPerSecond)
  }

  /// How long a peer may go without reporting before it is considered unresponsive.
  var silence: Duration { .seconds(3 * intervalSeconds + 4) }

  /// Records a report.
  /// - Returns: false if the table is full or the peer has just left.
  mutating func reported(_ report: PeerReport, by peer: MemberID, now: Instant) -> Bool {
    // Do not count traffic from before the MDS started.
    let isOlder = Duration.seconds(report.uptimeSeconds) > now - start
    countServed(report.counts, by: Process(peer: peer, boot: report.boot), isOlder: isOlder)
    if let departure = departures[peer], departure.boot == report.boot, now < departure.until {
      return false
    }
    guard entries.count < Self.peerLimit || entries[peer] != nil else { return false }
    let known = entries[peer]
    var before = known?.report.counts ?? PeerReport.Counts()
    var latencies = known?.report.latencies ?? [:]
    var heard = known?.heard ?? now
    if known?.report.boot != report.boot {
      before = isOlder ? report.counts : PeerReport.Counts()
      latencies = isOlder ? report.latencies : [:]
      heard = now - .seconds(min(report.uptimeSeconds, Int(intervalSeconds) + 1))
    }
    var entry = Entry(report: report, heard: now)
    entry.seconds = max(Self.leastPartInterval, (now - heard) / .seconds(1))
    let delta = Self.difference(report.counts, before)
    entry.rates.reads = Double(delta.reads) / entry.seconds
    entry.rates.bySource = delta.bytesBySource.mapValues { Double($0) / entry.seconds }
    entry.rates.sent = Double(delta.sentBytes) / entry.seconds
    entry.rates.downloaded = Double(delta.downloadedBytes.values.reduce(0, +)) / entry.seconds
    entry.rates.fetched = Double(delta.fetchedBytes) / entry.seconds
    entry.rates.mountCalls = Double(delta.mountCalls ?? 0) / entry.seconds
    entry.rates.forwardedCalls = Double(delta.forwardedCalls ?? 0) / entry.seconds
    entry.flows = delta.downloadedBytes.mapValues { Double($0) / entry.seconds }
    entry.readLatencies = report.latencies.reduce(into: [:]) { readLatencies, tier in
      readLatencies[tier.key] = tier.value - (latencies[tier.key] ?? Latencies())
    }
    recentReads = entry.readLatencies.values.reduce(recentReads, +)
    entry.files = report.files
    entry.exports = delta.exports ?? []
    entry.uptime = (report.uptimeSeconds, now)
    entries[peer] = entry
    count(delta, to: report.rackName)
    return true
  }

  /// Records that a peer's status is unchanged, which means that its traffic rates are zero.
  mutating func reportedUnchanged(by peer: MemberID, now: Instant) {
    guard let known = entries[peer] else { return }
    var entry = Entry(report: known.report, heard: now, uptime: known.uptime, answer: known.answer)
    // Files whose READs are still waiting are reported without bytes.
    entry.files = known.files.filter { $0.bytes == 0 }
    entry.seconds = known.seconds
    entry.report.uptimeSeconds = Self.sum(
      known.uptime.seconds, Int((now - known.uptime.at) / .seconds(1)))
    entries[peer] = entry
  }

  /// Forgets a peer that has announced its shutdown. It keeps reporting until its process exits,
  /// and such a report must not add it again, or it would be listed as unresponsive.
  mutating func left(_ peer: MemberID, now: Instant) {
    guard let entry = entries.removeValue(forKey: peer) else { return }
    departures[peer] = (entry.report.boot, now + .seconds(10))
  }

  /// Records the files that clients have read at the MDS since the last call.
  mutating func servedDirectly(_ files: [PeerReport.FileUse], now: Instant) {
    let seconds = max(0.2, (now - directFilesAt) / .seconds(1))
    directFileRates = Dictionary(files.map { ($0.handle, Double($0.bytes) / seconds) }) { $0 + $1 }
    directFilesAt = now
  }

  /// Updates the origin egress statistics. Call it about once per second.
  /// - Parameters:
  ///   - readBytes: the total bytes that clients have read directly from the MDS.
  ///   - blockBytes: the total compressed bytes that the MDS has sent to peers.
  ///   - overheadCalls: the total calls that the MDS has received only because there are peers.
  ///   - time: seconds since 1970.
  mutating func tick(
    readBytes: Int, blockBytes: Int, overheadCalls: Int = 0, time: Double, now: Instant
  ) {
    mds.uptimeSeconds = Int((now - start) / .seconds(1))
    mds.readBytes = readBytes
    mds.egressBytes = Self.sum(readBytes, blockBytes)
    mds.withoutPeersBytes = bytesBySource.values.reduce(readBytes, Self.sum)
    var spared = Savings()
    spared.requests = .init(served: sparedCalls, cost: overheadCalls)
    spared.bytes = .init(served: bytesBySource.values.reduce(0, Self.sum), cost: blockBytes)
    mds.spared = spared
    forgetUnresponsive(now: now)
    // After a start, wait until all peers have had time to report.
    if now - start > silence {
      let versions = BlockProtocol.versions
      let silence = silence
      protocolVersion =
        entries.values.lazy.filter { now - $0.heard <= silence }
        .compactMap { $0.report.protocolVersion }.filter(versions.contains)
        .min()
        ?? versions.upperBound
    }
    let seconds = (now - pointAt.now) / .seconds(1)
    guard seconds >= Double(Self.pointSeconds) else { return }
    mds.egressBytesPerSecond = Double(mds.egressBytes - pointAt.egress) / seconds
    mds.withoutPeersBytesPerSecond =
      Double(max(0, mds.withoutPeersBytes - pointAt.withoutPeers)) / seconds
    mds.readBytesPerSecond = Double(readBytes.growth(since: pointAt.read)) / seconds
    let fastBuckets = Latencies.boundSeconds.count { $0 <= Self.slowReadSeconds }
    let slow = Latencies(counts: Array(recentReads.counts.dropFirst(fastBuckets)))
    if slow.count >= Self.slowReadCount, let p99 = recentReads.quantile(0.99),
      p99 >= Self.slowReadSeconds
    {
      slowReads = (p99, now)
    }
    recentReads = Latencies()
    pointAt = (now, mds.egressBytes, mds.withoutPeersBytes, readBytes)
    history.append(
      ClusterDocument.Point(
        time: time, egress: mds.egressBytesPerSecond,
        withoutPeers: mds.withoutPeersBytesPerSecond))
    if history.count > Self.pointLimit { history.removeFirst(history.count - Self.pointLimit) }
  }

  /// Removes unresponsive peers that have expired or whose address another peer now uses. A
  /// reinstalled node is a new member at the same address.
  mutating func forgetUnresponsive(now: Instant) {
    let silence = silence
    guard entries.values.contains(where: { now - $0.heard > silence }) else { return }
    let reporting = Set(
      entries.values.lazy.filter { now - $0.heard <= silence }.map(\.report.address))
    entries = entries.filter { _, entry in
      let quiet = now - entry.heard
      return quiet <= silence || quiet < Self.memory && !reporting.contains(entry.report.address)
    }
  }

  /// Returns a peer's name and address and whether it is unresponsive, or nil if it is unknown.
  func name(of peer: MemberID, now: Instant) -> JobTable.Known? {
    entries[peer].map { ($0.report.name, $0.report.address, now - $0.heard > silence) }
  }

  /// Returns the peers that are reporting, by address.
  func reporting(now: Instant) -> [String: MemberID] {
    let alive = entries.lazy.filter { now - $0.value.heard <= silence }
    return Dictionary(alive.map { ($0.value.report.address, $0.key) }) { first, _ in first }
  }

  /// The number of peers by the version of their program and the protocol that it speaks.
  package var versions: [String: Int] {
    let names = entries.values.map {
      "\($0.report.version) (protocol \($0.report.protocolVersion ?? 0))"
    }
    return Dictionary(names.map { ($0, 1) }, uniquingKeysWith: +)
  }

  /// The smallest size of ordinary blocks on any peer; 0 if one is not known.
  var leastBlockBytes: Int { entries.values.lazy.map { $0.report.blockBytes ?? 0 }.min() ?? 0 }

  /// The culprits, and then what has recently limited the reads through each peer, slowest first.
  package func bottlenecks(now: Instant) -> [Bottleneck] {
    let names = distinctNames
    let limits = entries.compactMap { peer, entry in
      entry.report.bottleneck?.listed(
        for: names[peer] ?? entry.report.name,
        uptimeSeconds: Self.sum(entry.uptime.seconds, Int((now - entry.uptime.at) / .seconds(1))))
    }.sorted { ($0.bytesPerSecond, $0.node) < ($1.bytesPerSecond, $1.node) }
    // The victims of a culprit stay omitted after it has recovered.
    let clearSeconds = hadCulpritAt.map { Int((now - $0).inSeconds) } ?? .max
    let own = limits.filter { $0.limit != "link" || $0.secondsAgo ?? 0 < clearSeconds }
    return Bottleneck.list(culprits: listedCulprits(now: now), limits: own)
  }

  /// A unique display name for each peer.
  var distinctNames: [MemberID: String] {
    let distinct = DistinctNames(entries.values.lazy.map(\.report.name))
    return entries.mapValues { distinct($0.report.name, at: $0.report.address) }
  }

  /// Selects the peers whose name, address, host, node, rack, `zone/rack` or member ID (as printed
  /// in logs) is in `names`. An empty list selects all peers.
  /// - Parameter includingUnresponsive: whether to include unresponsive peers.
  /// - Returns: the selected peers, and the names that matched no peer.
  func peers(
    named names: [String], includingUnresponsive: Bool = false, now: Instant
  ) -> (peers: [MemberID], unknown: [String]) {
    let known = entries.filter { includingUnresponsive || now - $0.value.heard <= silence }
    guard !names.isEmpty else { return (known.keys.sorted(), []) }
    var chosen: Set<MemberID> = []
    var unknown: [String] = []
    for name in names {
      let member = name.count == 16 ? UInt64(name, radix: 16).map { MemberID($0) } : nil
      // A clone on another host has the node label of its original, but another name.
      let host = known.values.first { $0.report.name == name }.map { Self.host(of: $0.report) }
      let found = known.filter { id, entry in
        let isClone =
          entry.report.node == name && host != nil && host != Self.host(of: entry.report)
        return id == member || !isClone && Self.names(of: entry.report).contains(name)
      }.keys
      if found.isEmpty { unknown.append(name) }
      chosen.formUnion(found)
    }
    return (chosen.sorted(), unknown)
  }

  private static func host(of report: PeerReport) -> String {
    String(report.address[..<(report.address.lastIndex(of: ":") ?? report.address.endIndex)])
  }

  private static func names(of report: PeerReport) -> Set<String> {
    Set(
      [
        report.name, report.address, report.rackName, report.node, report.rack, report.zone,
        host(of: report),
      ]
      .compactMap { $0 })
  }

  // MARK: Differences

  private mutating func countServed(_ counts: PeerReport.Counts, by process: Process, isOlder: Bool)
  {
    let calls = counts.sparedCalls ?? 0
    // These are running totals, so unknown sources are ignored instead of displacing them.
    let served = counts.bytesBySource.filter { Self.sources.contains($0.key) }
    let (knownCalls, known) = counted[process] ?? (isOlder ? (calls, served) : (0, [:]))
    sparedCalls = Self.sum(sparedCalls, calls.growth(since: knownCalls))
    for (source, bytes) in served {
      bytesBySource[source] = Self.sum(
        bytesBySource[source] ?? 0, bytes.growth(since: known[source] ?? 0))
    }
    counted[process] = (max(calls, knownCalls), known.merging(served, uniquingKeysWith: max))
  }

  private mutating func count(_ delta: PeerReport.Counts, to rack: String) {
    for (from, bytes) in delta.downloadedBytes { count(bytes, on: RackPair(from: from, to: rack)) }
    count(delta.fetchedBytes, on: RackPair(from: "mds", to: rack))
  }

  private mutating func count(_ bytes: Int, on way: RackPair) {
    flowBytes[way] = Self.sum(flowBytes[way] ?? 0, bytes)
  }

  /// Adds with saturation, because values reported by peers must not crash the MDS.
  private static func sum(_ one: Int, _ other: Int) -> Int {
    let (sum, isTooLarge) = one.addingReportingOverflow(other)
    return isTooLarge ? .max : sum
  }

  private static func difference(
    _ now: PeerReport.Counts, _ before: PeerReport.Counts
  ) -> PeerReport.Counts {
    func growth(_ now: [String: Int], _ before: [String: Int]) -> [String: Int] {
      var grown: [String: Int] = [:]
      for (name, count) in now.prefix(1024) {
        grown[name] = count.growth(since: before[name] ?? 0)
      }
      return grown
    }
    var delta = PeerReport.Counts()
    delta.reads = now.reads.growth(since: before.reads)
    delta.bytesBySource = growth(now.bytesBySource, before.bytesBySource)
    delta.sentBytes = now.sentBytes.growth(since: before.sentBytes)
    delta.downloadedBytes = growth(now.downloadedBytes, before.downloadedBytes)
    delta.fetchedBytes = now.fetchedBytes.growth(since: before.fetchedBytes)
    delta.mountCalls = now.mountCalls?.growth(since: before.mountCalls ?? 0)
    delta.forwardedCalls = now.forwardedCalls?.growth(since: before.forwardedCalls ?? 0)
    delta.exports = now.exports?.prefix(PeerReport.ExportCounts.limit).map { export in
      var grown = before.exports?.first { $0.id == export.id } ?? .init(id: export.id)
      grown.calls = export.calls.growth(since: grown.calls)
      grown.readBytes = export.readBytes.growth(since: grown.readBytes)
      grown.relayed = growth(export.relayed, grown.relayed)
      return grown
    }
    return delta
  }
}

extension PeerReportTable {
  /// The table sizes (docs/internals/code.md).
  var tableSizes: [TableSize] {
    [
      TableSize("peer_reports", entries.count),
      TableSize("peer_totals", counted.count),
      TableSize("rack_flows", flowBytes.count),
    ]
  }
}

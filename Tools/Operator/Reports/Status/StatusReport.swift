import AdminAPI
import Telemetry
import Terminal

/// Formats the output of `p2pnfs status`.
public struct StatusReport: Sendable {
  /// A node's condition in one word. The raw value appears in the JSON.
  public enum Condition: String, Sendable {
    /// The node serves clients or is a standby, and lists no problems.
    case healthy
    /// The node serves clients or is a standby, and lists problems.
    case degraded
    /// The node does not serve clients.
    case notReady = "not_ready"
  }

  /// The maximum number of problems of one kind that the summary shows.
  private static let problemLimit = 5

  private let document: StatusDocument
  private let notReadyReason: String?

  /// Creates a report for `document`.
  /// - Parameter notReadyReason: why `/readyz` fails; nil if it succeeds.
  public init(_ document: StatusDocument, notReadyReason: String? = nil) {
    self.document = document
    self.notReadyReason = document.role == "standby" ? nil : notReadyReason
  }

  /// The node's condition.
  public var health: Condition {
    notReadyReason != nil ? .notReady : document.problems.isEmpty ? .healthy : .degraded
  }

  /// The status document with the additional key `health`.
  /// - Parameters:
  ///   - adoption: the value of the key `adoption`; nil to omit it.
  ///   - isBypassed: whether to add the key `bypassed`, for an MDS that all nodes bypass.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json(adoption: (any Encodable)? = nil, isBypassed: Bool = false) throws -> [UInt8] {
    let bytes = try document.json()
    guard case .object(var members)? = JSONText.value(bytes) else { return bytes }
    members["health"] = .string(health.rawValue)
    if isBypassed { members["bypassed"] = .bool(true) }
    if let adoption { members["adoption"] = JSONText.value(try JSONText.encoded(adoption)) }
    return try JSONText.encoded(members, isPretty: true)
  }

  private var healthLine: String {
    let node = "\(document.role) \(document.name ?? document.nfs)"
    if let notReadyReason { return "NOT READY: \(node): \(notReadyReason)" }
    let count = document.problems.count
    return count == 0
      ? "HEALTHY: \(node) lists no problems"
      : "DEGRADED: \(node) lists \(count) \(count == 1 ? "problem" : "problems")"
  }

  /// The problems, grouped by kind so that each remedy appears once.
  private var problemLines: [String] {
    var lines: [String] = []
    var kinds = Dictionary(grouping: document.problems, by: \.kind)
    // The culprits are listed separately, each with its own remedy.
    kinds["node_slow"] = nil
    for problem in document.problems {
      guard let group = kinds.removeValue(forKey: problem.kind) else { continue }
      lines += ["", problem.kind]
      lines += group.prefix(Self.problemLimit).map { "  \($0.headline)" }
      if group.count > Self.problemLimit {
        lines.append("  and \(group.count - Self.problemLimit) more, which --json lists")
      }
      lines.append("    remedy: \(problem.remedy)")
    }
    return lines
  }

  /// The limits of recent reads, grouped so that each remedy appears once.
  private var bottleneckLines: [String] {
    let names = [
      "link": "the link", "cache_disk": "the cache disk", "cpu": "the CPU",
      "connection": "one connection",
    ]
    let limits = (document.bottlenecks ?? []).filter { $0.culprit == nil }
    let groups = Dictionary(grouping: limits, by: \.limit)
    return groups.sorted { $0.key < $1.key }.flatMap { limit, group in
      var lines = ["", "reads were limited by \(names[limit] ?? limit)"]
      lines += group.prefix(Self.problemLimit).map {
        "  \($0.node), \(Quantity.duration($0.secondsAgo ?? 0)) ago, at "
          + "\(Quantity.rate(Double($0.bytesPerSecond))): \($0.detail)"
      }
      if group.count > Self.problemLimit {
        lines.append("  and \(group.count - Self.problemLimit) more, which --json lists")
      }
      return lines + ["    remedy: \(group[0].remedy)"]
    }
  }

  /// The health line, the problems with their remedies, and the node's main figures.
  public var summary: String {
    var lines = [healthLine] + CulpritReport.lines(document.bottlenecks)
    lines += problemLines + bottleneckLines
    let uptime = Quantity.duration(document.uptimeSeconds)
    lines += ["", "listening on \(document.nfs), up \(uptime), version \(document.version)"]
    if case .object(let detail) = document.detail, detail["trial"] == .bool(true) {
      lines.append("read-only trial; 'p2pnfs init --take-over' replaces the kernel's NFS server")
    }
    if let version = document.protocolVersion {
      let peers = (document.peerVersions ?? [:]).sorted { $0.key < $1.key }
      let list = peers.map { "\($0.value) of version \($0.key)" }.joined(separator: ", ")
      lines.append("protocol \(version) is in use" + (peers.isEmpty ? "" : "; peers: \(list)"))
    }
    if let failover = document.failover {
      let standbys = failover.standbys.isEmpty ? "none" : failover.standbys.joined(separator: ", ")
      lines += [
        "failover: \(failover.name) is \(failover.role) in cluster \(failover.cluster)",
        "leader: \(failover.leader ?? "unknown"), epoch \(failover.epoch); standbys: \(standbys)",
      ]
    }
    if case .object(let policy)? = document.detail["policy"] {
      let values = policy.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value.plainText)" }
      lines.append("placement policy override: " + values.joined(separator: ", "))
    }
    if case .string(let mds)? = document.detail["mds"] {
      var line = "metadata server: \(mds)"
      if case .double(let seconds)? = document.detail["mds_round_trip_seconds"] {
        line += ", round trip \(Quantity.latency(seconds))"
      }
      lines.append(line)
    }
    if let cache = document.detail["cache"], case .int(let used)? = cache["bytes"],
      case .int(let quota)? = cache["quota_bytes"]
    {
      var line = "cache: \(Quantity.bytes(used)) of \(Quantity.bytes(quota)) used"
      if case .int(let saved)? = cache["saved_bytes"], saved > 0 {
        line += "; storing identical bytes once saves \(Quantity.bytes(saved))"
      }
      lines.append(line)
    }
    if document.role == "mds" {
      let states = Dictionary(grouping: document.peers, by: \.state).sorted { $0.key < $1.key }
        .map { "\($0.value.count) \($0.key)" }.joined(separator: ", ")
      lines.append(states.isEmpty ? "peers: none" : "peers: \(states) (p2pnfs peers lists them)")
    }
    if let spared = document.spared, spared != Savings() { lines += Self.lines(of: spared) }
    if let calls = document.counters["spared_calls"] {
      lines.append(
        "requests answered in place of the server: \(calls) (its status has the net gain)")
    }
    let known = ["ram", "disk", "peer", "mds"]
    let sources = document.bytesBySource.sorted { left, right in
      let (a, b) = (known.firstIndex(of: left.key) ?? 4, known.firstIndex(of: right.key) ?? 4)
      return (a, left.key) < (b, right.key)
    }
    if sources.contains(where: { $0.value > 0 }) {
      let total = sources.reduce(0.0) { $0 + Double($1.value) }
      lines += ["", "file data served, by source"]
      lines += TextTable.lines(
        sources.map { name, bytes in
          let share = total > 0 ? Int((1000 * Double(bytes) / total).rounded()) : 0
          return ["  \(name)", Quantity.bytes(bytes), "\(share / 10).\(share % 10)%"]
        }, alignedRight: [1, 2])
    }
    if let shares = document.hostShares {
      let rows = shares.map { share -> [String] in
        let text = { (count: Int) in
          share.name.hasSuffix("_bytes") ? Quantity.bytes(count) : "\(count)"
        }
        let name = share.name.split(separator: "_").filter { $0 != "bytes" }.joined(separator: " ")
        return ["  " + name, text(share.used), share.limit.map { "of " + text($0) } ?? ""]
      }
      lines += ["", "use of this host"] + TextTable.lines(rows, alignedRight: [1])
    }
    lines += (document.filers ?? []).flatMap(Self.lines)
    lines += (document.sharing ?? []).flatMap(Self.lines)
    return lines.map(TextTable.printable).joined(separator: "\n")
  }

  private static func lines(of spared: Savings) -> [String] {
    func row(_ name: String, _ part: (Savings.Balance) -> Int) -> [String] {
      let bytes = part(spared.bytes)
      let size = Quantity.bytes(Int(clamping: bytes.magnitude))
      return ["  " + name, "\(part(spared.requests))", (bytes < 0 ? "-" : "") + size]
    }
    let rows = [
      ["since this server started", "REQUESTS", "DATA"], row("peers served", \.served),
      row("peers cost it", \.cost), row("it was spared", \.net),
    ]
    return [""] + TextTable.lines(rows, alignedRight: [1, 2])
  }

  private static func lines(of export: FilerDocument) -> [String] {
    let rows = [
      ["", "REQUESTS", "READ", "WRITTEN"],
      [
        "  served to nodes", "\(export.servedRequests)", Quantity.bytes(export.servedReadBytes),
        "-",
      ],
      [
        "  at the filer", "\(export.filerRequests)", Quantity.bytes(export.filerReadBytes),
        Quantity.bytes(export.filerWrittenBytes),
      ],
    ]
    return ["", "\(export.path) from \(export.source), since the export started"]
      + TextTable.lines(rows, alignedRight: [1, 2, 3]) + distanceLines(of: export)
  }

  private static func distanceLines(of export: FilerDocument) -> [String] {
    guard let age = export.maxStateAgeSeconds else { return [] }
    var state = "at most \(Quantity.duration(age)) old"
    if let outage = export.outageSeconds, let left = export.cachedSecondsLeft {
      state =
        "the filer has not replied for \(Quantity.duration(outage)); "
        + (left > 0
          ? "cached state is served for at most \(Quantity.duration(left)) more"
          : "cached state has expired, so calls wait")
    }
    let rate = export.bytesPerSecond.map { Quantity.rate(Double($0)) + " at the recent peak" }
    let wait = export.waitSeconds ?? 0
    let rows = [
      ["  round trip", Quantity.latency(export.roundTripSeconds)],
      ["  rate", rate ?? "not measured yet"],
      [
        "  jobs waited",
        wait < 60 ? Quantity.latency(wait) : Quantity.duration(Int(min(wait, 1e18))),
      ],
      ["  served state", state],
    ]
    return [""] + TextTable.lines(rows, alignedRight: [])
  }

  private static func lines(of export: SharingDocument) -> [String] {
    var rows = export.reasons.map {
      ["  " + $0.name, Quantity.percent($0.bytes), Quantity.percent($0.calls), $0.advice]
    }
    let title =
      "\(export.path) in the last 5 minutes: \(Quantity.bytes(export.readBytes)) read, "
      + "\(export.calls) calls, of which \(Quantity.percent(export.changes)) are changes"
    if !rows.isEmpty { rows.insert(["  NOT SHARED", "BYTES", "CALLS", ""], at: 0) }
    return ["", title] + (rows.isEmpty ? [] : TextTable.lines(rows, alignedRight: [1, 2]))
      + lines(of: export.paths ?? [])
  }

  /// Returns a table of the paths that peers have left to the MDS; no lines if there are none.
  public static func lines(of paths: [SharingDocument.Path]) -> [String] {
    guard !paths.isEmpty else { return [] }
    let rows = paths.map {
      ["  " + $0.path, Quantity.bytes($0.bytes), "\($0.calls)", $0.reason, $0.advice]
        .map(TextTable.printable)
    }
    let heading = ["  RECENTLY AT THE MDS, ALL CLIENTS", "BYTES", "CALLS", "REASON", ""]
    return [""] + TextTable.lines([heading] + rows, alignedRight: [1, 2])
  }

  /// A table of the raw counters.
  public var counters: String {
    let rows = document.counters.sorted { $0.key < $1.key }.map { ["  \($0.key)", "\($0.value)"] }
    return (["counters"] + TextTable.lines(rows, alignedRight: [1])).joined(separator: "\n")
  }

  /// A table with one row per peer.
  public var peers: String {
    if document.role == "standby" {
      return "This MDS is a standby. Query the leader, which p2pnfs status names."
    }
    guard !document.peers.isEmpty else {
      return document.role == "mds"
        ? "No peer is registered. 'p2pnfs init' prints the command that joins a node."
        : "This node has no peer list. Query the metadata server: p2pnfs peers --admin HOST:PORT"
    }
    let rows = document.peers.map { peer in
      [
        peer.address, peer.state, peer.zone ?? "-", peer.rack ?? "-", peer.node ?? "-",
        Quantity.duration(peer.registeredSeconds), "\(peer.grants)", "\(peer.layouts)",
      ]
    }
    let headings = ["ADDRESS", "STATE", "ZONE", "RACK", "NODE", "SINCE", "GRANTS", "LAYOUTS"]
    return TextTable.lines([headings] + rows, alignedRight: [6, 7]).joined(separator: "\n")
  }
}

import AdminAPI
import Terminal

/// Formats the output of `p2pnfs peers` and `p2pnfs top`.
public struct ClusterReport: Sendable {
  private let document: ClusterDocument

  /// Creates a report for `document`.
  public init(_ document: ClusterDocument) { self.document = document }

  /// The maximum width of the STATE column.
  private static let stateWidth = 40

  /// Returns a table of the peers: those with problems first, then the busiest. States that are
  /// truncated in the table are printed in full below it.
  public func peers() -> String {
    let states = Dictionary(grouping: document.peers) { Self.state($0) }
    let long = states.filter { $0.key.count > Self.stateWidth }.sorted { $0.key < $1.key }
    let notes = long.map { state, peers in
      let names = peers.prefix(3).map(\.name).joined(separator: ", ")
      let more = peers.count > 3 ? " and \(peers.count - 3) more" : ""
      return TextTable.printable("\(names)\(more): \(state)")
    }
    let lines = [table(limit: .max)] + (notes.isEmpty ? [] : [""]) + notes
    return (lines + CulpritReport.lines(document.culprits)).joined(separator: "\n")
  }

  /// - Parameter limit: the maximum number of peers to show.
  private func table(limit: Int) -> String {
    guard !document.peers.isEmpty else {
      return "No peer has reported. 'p2pnfs init' prints the command that joins a node."
    }
    let sorted = document.peers.sorted { one, other in
      (Self.urgency(other), other.rates.read + other.rates.sent, one.name)
        < (Self.urgency(one), one.rates.read + one.rates.sent, other.name)
    }
    var rows = [
      [
        "NAME", "ADDRESS", "RACK", "STATE", "TO CLIENTS", "TO PEERS", "FROM PEERS", "FROM MDS",
        "P99", "CACHE",
      ]
    ]
    rows += sorted.prefix(limit).map { peer in
      let state = Self.state(peer)
      return [
        peer.name, peer.address, peer.rackName,
        state.count > Self.stateWidth ? state.prefix(Self.stateWidth - 1) + "…" : state,
        Quantity.rate(peer.rates.read),
        Quantity.rate(peer.rates.sent), Quantity.rate(peer.rates.downloaded),
        Quantity.rate(peer.rates.fetched), Quantity.latency(peer.readLatency.p99Seconds),
        Quantity.bytes(peer.cache.bytes),
      ]
    }
    var lines = TextTable.lines(rows, alignedRight: [4, 5, 6, 7, 8, 9])
    if sorted.count > limit { lines.append("and \(sorted.count - limit) more") }
    return lines.joined(separator: "\n")
  }

  private static func urgency(_ peer: ClusterDocument.Peer) -> Int {
    if peer.state == "unresponsive" || peer.state == "unreachable" { return 3 }
    if !peer.warnings.isEmpty || peer.state == "unregistered" { return 2 }
    return peer.state == "serving" ? 0 : 1
  }

  private static func state(_ peer: ClusterDocument.Peer) -> String {
    if peer.state == "unresponsive" {
      return "unresponsive for \(Quantity.duration(peer.secondsSinceReport))"
    }
    return ([peer.state] + peer.warnings).joined(separator: "; ")
  }

  /// Returns the `top` view, with the peer table shortened to fit in `lineCount` lines.
  public func top(lineCount: Int = .max) -> String {
    let serving = document.peers.count { $0.state == "serving" }
    let mds = document.mds
    var lines = [
      "mds \(mds.address), up \(Quantity.duration(mds.uptimeSeconds)), "
        + "\(serving) of \(document.peers.count) peers serving",
      saving,
    ]
    lines += metadata + [""] + sources
    if !document.files.isEmpty {
      lines += ["", "Hot files"]
      lines += TextTable.lines(
        document.files.prefix(5).map { file in
          [
            "  " + (file.path ?? "(no name)"), Self.servers(of: file),
            Quantity.rate(file.bytesPerSecond),
          ]
        }, alignedRight: [1, 2])
    }
    lines.append("")
    lines.append(table(limit: max(1, min(document.peers.count, lineCount - lines.count - 3))))
    return lines.joined(separator: "\n")
  }

  private static func servers(of file: ClusterDocument.File) -> String {
    let peers = file.peers == 1 ? "1 peer" : "\(file.peers) peers"
    return !file.isReadAtMds ? peers : file.peers == 0 ? "mds" : peers + ", mds"
  }

  private var saving: String {
    let mds = document.mds
    let isBusy = mds.withoutPeersBytesPerSecond >= 1024
    let (sent, would) =
      isBusy
      ? (mds.egressBytesPerSecond, mds.withoutPeersBytesPerSecond)
      : (Double(mds.egressBytes), Double(mds.withoutPeersBytes))
    guard would >= 1 else {
      // The peers' rates are available a few seconds before the totals.
      return document.peers.contains { $0.rates.read > 0 }
        ? "Origin egress reduction is not known yet" : "No reads yet"
    }
    let text = { (count: Double) in
      isBusy ? Quantity.rate(count) : Quantity.bytes(Int(min(count, 1e18)))
    }
    return "Origin egress reduced by \(Quantity.percent(1 - sent / would)): "
      + "\(text(sent)) instead of \(text(would))" + (isBusy ? "" : " since the MDS started")
  }

  /// A line with the call rates of clients that mount peers; omitted if there are no calls.
  private var metadata: [String] {
    let rates = document.rates
    guard rates.mountCalls > 0 else { return [] }
    let calls = rates.mountCalls.rounded(.up)
    let forwarded = rates.forwardedCalls.rounded(.up)
    return [
      "Metadata on peers: \(Int(min(calls, 1e18))) calls/s, "
        + "\(Int(min(forwarded, 1e18))) calls/s forwarded to the MDS"
    ]
  }

  private var sources: [String] {
    let direct = Double(document.mds.readBytes)
    let total = document.bytesBySource.values.reduce(direct) { $0 + Double($1) }
    let known = [
      ("ram", "Cache hit (memory)"), ("disk", "Cache hit (disk)"),
      ("peer", "Cache miss (fetched from a peer)"), ("mds", "Cache miss (fetched from the origin)"),
    ]
    let rows = known.map { source, name in
      [
        "  " + name, Quantity.rate(document.rates.bySource[source] ?? 0),
        total > 0 ? Quantity.percent(Double(document.bytesBySource[source] ?? 0) / total) : "-",
        Quantity.latency(document.readLatencies[source]?.medianSeconds),
        Quantity.latency(document.readLatencies[source]?.p99Seconds),
      ]
    }
    let directRow = [
      "  Direct read from the MDS", Quantity.rate(document.mds.readBytesPerSecond),
      total > 0 ? Quantity.percent(direct / total) : "-", "-", "-",
    ]
    let saved = Int(min(1e18, document.peers.reduce(0) { $0 + Double($1.cache.savedBytes ?? 0) }))
    return TextTable.lines(
      [["Client reads by source", "RATE", "SHARE", "P50", "P99"]] + rows + [directRow],
      alignedRight: [1, 2, 3, 4])
      + (saved > 0 ? ["Storing identical bytes once saves \(Quantity.bytes(saved)) of cache."] : [])
  }
}

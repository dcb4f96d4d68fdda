import AdminAPI
import Terminal

/// Formats the output of `p2pnfs status`.
public struct StatusReport: Sendable {
  private let document: StatusDocument

  /// Creates a report for `document`.
  public init(_ document: StatusDocument) {
    self.document = document
  }

  /// The role, address, uptime, problems, bytes by source and counters.
  public var summary: String {
    var lines = [
      "\(document.role) \(document.nfs), up \(Quantity.duration(document.uptimeSeconds)), "
        + "version \(document.version)"
    ]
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
    if !document.problems.isEmpty { lines += ["", "problems"] }
    for problem in document.problems {
      lines += ["  \(problem.headline)", "    remedy: \(problem.remedy)"]
    }
    let known = ["ram", "disk", "peer", "mds"]
    let sources = document.bytesBySource.sorted { left, right in
      let (a, b) = (known.firstIndex(of: left.key) ?? 4, known.firstIndex(of: right.key) ?? 4)
      return (a, left.key) < (b, right.key)
    }
    if !sources.isEmpty {
      let total = sources.reduce(0.0) { $0 + Double($1.value) }
      lines += ["", "file data served, by source"]
      lines += TextTable.lines(
        sources.map { name, bytes in
          let share = total > 0 ? Int((1000 * Double(bytes) / total).rounded()) : 0
          return ["  \(name)", Quantity.bytes(bytes), "\(share / 10).\(share % 10)%"]
        }, alignedRight: [1, 2])
    }
    if !document.counters.isEmpty {
      lines += ["", "counters"]
      lines += TextTable.lines(
        document.counters.sorted { $0.key < $1.key }.map { ["  \($0.key)", "\($0.value)"] },
        alignedRight: [1])
    }
    if !document.peers.isEmpty {
      lines += ["", "\(document.peers.count) peers (p2pnfs peers lists them)"]
      let unreachable = document.peers.filter { $0.state == "unreachable" }.map(\.address)
      if !unreachable.isEmpty {
        lines.append(
          "\(unreachable.count) unreachable: " + unreachable.prefix(8).joined(separator: ", ")
            + (unreachable.count > 8 ? ", …" : ""))
      }
    }
    return lines.joined(separator: "\n")
  }

  /// A table with one row per peer.
  public var peers: String {
    if document.role == "standby" {
      return "This MDS is a standby. Query the leader, which p2pnfs status names."
    }
    guard !document.peers.isEmpty else {
      return document.role == "mds"
        ? "No peer is registered. Start one with: p2pnfsd --config peer.yml"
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

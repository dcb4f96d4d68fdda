import ClusterRPC
import Membership
import NIOCore
import Telemetry

extension Problem.Kind {
  static let gossipBlocked = Problem.Kind(
    "gossip_udp_blocked", summary: "UDP gossip is dropped, so membership uses TCP instead",
    remedy: "allow UDP to this port between all nodes in both directions; behind NAT, forward "
      + "the port and set advertise")

  package static let portTaken = Problem.Kind(
    "port_taken", summary: "another program has a configured port, so this daemon uses a free one",
    remedy: "find the program with 'ss -tulpn', stop it, and restart the daemon")

  static let networkDegraded = Problem.Kind(
    "network_degraded",
    summary: "a peer is unreachable at its first address, so blocks take another network",
    remedy: "check that network's links, routes, MTU and firewalls, or reorder 'advertise'")

  static let peerConnectionsFail = Problem.Kind(
    .addressUnreachable,
    summary: "TCP connections to a live peer fail, so blocks come from the metadata server")
}

/// Turns the state of UDP paths and TCP connections into listed problems.
struct NetworkProblems: Sendable {
  /// Maximum number of members that get a problem of their own. With more, the cause is probably on
  /// this node or everywhere, and they are reported as one problem.
  static let separateLimit = 4
  /// Longer than the interval between updates, so that a late update does not clear a problem.
  static let lifetime = Duration.seconds(30)

  private struct Listed: Hashable {
    var kind: Problem.Kind
    var subject: String
  }

  private var listed: Set<Listed> = []

  /// Reports the current network faults to `tracker`, and resolves the earlier ones that have
  /// ended.
  /// - Parameters:
  ///   - withoutUDP: live members that reply over TCP only.
  ///   - withoutTCP: live peers to which connections keep failing.
  ///   - diverted: peers that are reached only at a later address.
  mutating func update(
    local: MemberRecord, withoutUDP: [MemberRecord],
    withoutTCP: [(member: MemberRecord, fault: ConnectionFault)],
    diverted: [(MemberRecord, BlockLinks.Diversion)], tracker: ProblemTracker
  ) {
    var current: Set<Listed> = []
    func list(_ kind: Problem.Kind, _ entries: [(subject: String, detail: String)], all: String) {
      var entries = entries.sorted { $0 < $1 }
      if entries.count > Self.separateLimit {
        let first = entries.prefix(3).map { "\($0.subject): \($0.detail)" }.joined(separator: "; ")
        entries = [(all, "\(entries.count) members are affected, such as \(first)")]
      }
      for (subject, detail) in entries {
        current.insert(Listed(kind: kind, subject: subject))
        tracker.report(Problem(kind, subject: subject, detail: detail), for: Self.lifetime)
      }
    }
    list(
      .gossipBlocked,
      withoutUDP.map {
        ("UDP \($0.gossip)", "no round trip between \(local.gossip) and \($0.name)")
      },
      all: "UDP \(local.gossip)")
    list(
      .peerConnectionsFail,
      withoutTCP.map { ("TCP \($0.member.service)", "\($0.member.name), \($0.fault.text)") },
      all: "TCP from \(local.service.host)")
    list(
      .networkDegraded,
      diverted.map { ("TCP \($1.preferred)", "\($0.name), \($1.fault); using \($1.current)") },
      all: "TCP from \(local.service.host)")
    for gone in listed.subtracting(current) { tracker.resolve(gone.kind, subject: gone.subject) }
    listed = current
  }
}

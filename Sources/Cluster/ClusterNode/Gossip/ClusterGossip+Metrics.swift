import ClusterRPC
import GossipCipher
import Membership
import Telemetry

/// The gossip metrics.
extension ClusterGossip {
  /// Metrics for members, gossip traffic and rejected messages.
  public var metrics: [MetricFamily] {
    let members = members
    var families: [MetricFamily] = [
      .family(
        "gossip_members", "Other members of the cluster, by state.", .gauge,
        "state",
        [
          ("alive", UInt64(members.count { $0.state == .alive })),
          ("suspect", UInt64(members.count { $0.state == .suspect })),
        ]),
      .family(
        "gossip_members_gone_total", "Members that failed or left since this process started.",
        .counter, "how", [("failed", gone.failed), ("left", gone.left)]),
    ]
    guard let node else { return families }
    let statistics = node.statistics
    let cipher = statistics.cipher
    let swim = statistics.swim
    families += [
      .family(
        "gossip_datagrams_total", "UDP gossip datagrams.", .counter, "direction",
        [("in", statistics.datagramsIn), ("out", statistics.datagramsOut)]),
      .family(
        "gossip_bytes_total", "Gossip payload bytes over UDP.", .counter, "direction",
        [("in", statistics.bytesIn), ("out", statistics.bytesOut)]),
      .family(
        "gossip_tcp_datagrams_total", "Datagrams carried over TCP because UDP seemed blocked.",
        .counter, "direction",
        [("in", statistics.tcpDatagramsIn), ("out", statistics.tcpDatagramsOut)]),
      .single(
        "gossip_members_without_udp", "Live members that reply over TCP but not by UDP.", .gauge,
        node.membersWithoutUDP.count),
      .family(
        "gossip_probes_total", "Liveness probes sent, and those that got no reply.", .counter,
        "result", [("sent", swim.probes), ("failed", swim.probesFailed)]),
      .single(
        "gossip_refutations_total",
        "Times this member refuted a suspicion that it had failed.", .counter,
        swim.refutations),
      .single(
        "gossip_late_total", "Times the gossip timer ran late because the process stalled.",
        .counter,
        swim.lateCalls),
      .family(
        "gossip_news_total",
        "Broadcasts received, and updates dropped before being fully retransmitted.", .counter,
        "what", [("delivered", swim.delivered), ("dropped", swim.queueDropped)]),
    ]
    let refused: [(String, UInt64)] =
      DatagramRejection.allCases.map { ("\($0)", cipher.refused[$0] ?? 0) } + [
        ("malformed", swim.malformed), ("otherFormat", swim.otherFormat),
        ("flood", swim.workRefused + swim.broadcastsRefused),
        ("implausible", swim.implausible), ("stranger", swim.broadcastsFromUnknownMembers),
      ]
    families.append(
      .family(
        "gossip_refused_total", "Rejected gossip datagrams and broadcasts, by reason.", .counter,
        "reason", refused))
    return families
  }

  /// The number of failed TCP connections to live members since the start.
  public var connectionFailureCount: Int { links.failures.totals.values.reduce(0, +) }

  /// Failed TCP connections by cause, and by address for the 32 members that failed last.
  public var connectionMetrics: [MetricFamily] {
    let failures = links.failures
    let recent = Array(failures.entries).suffix(32).map { ($0.value.address, $0.value.count) }
    return [
      .family(
        "member_connection_failures_total", "Failed TCP connections to members, by cause.",
        .counter, "reason",
        ConnectionFault.allCases.map { ($0.rawValue, failures.totals[$0] ?? 0) }),
      .family(
        "peer_connection_failures_total",
        "Failed TCP connections to each of the 32 members that failed last.", .counter, "peer",
        Dictionary(recent, uniquingKeysWith: +).sorted { $0.key < $1.key }
          .map { ($0.key, $0.value) }),
      .single(
        "member_connection_failure_entries", "Members with recorded connection failures.",
        .gauge, failures.entries.count),
    ]
  }
}

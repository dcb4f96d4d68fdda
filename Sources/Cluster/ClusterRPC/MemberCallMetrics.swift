import ClusterWire
import NFSv4
import RPC
import Telemetry

extension MetricFamily {
  /// The calls that this process has sent to members and received from them, by procedure.
  public static var memberCalls: [MetricFamily] {
    let counts = MemberCallCounts.current
    func samples(isSent: Bool) -> [(String, Int)] {
      var totals: [String: Int] = [:]
      for (key, count) in counts where key.isSent == isSent {
        totals[key.name, default: 0] += count
      }
      return totals.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
    return [
      .family(
        "member_calls_sent_total", "RPCs sent to cluster members, by procedure.", .counter,
        "procedure", samples(isSent: true)),
      .family(
        "member_calls_received_total", "RPCs received from cluster members, by procedure.",
        .counter, "procedure", samples(isSent: false)),
    ]
  }
}

extension MemberCallCounts.Key {
  fileprivate var name: String {
    if program == BlockProtocol.program {
      return BlockProtocol.Procedure(rawValue: procedure).map { "\($0)" } ?? "other"
    }
    guard [NFS4.PROC_COMPOUND, RelayStatement1.procedure].contains(procedure) else {
      return "other"
    }
    // Each NFS client chooses the number of its callback program.
    return program == NFS4.program ? "COMPOUND" : "CB_COMPOUND"
  }
}

import NFSv4
import Telemetry

extension SessionService {
  /// The metrics of an NFS server, which are the same in both roles.
  /// - Parameters:
  ///   - role: `mds` or `peer`.
  ///   - paths: the exports by ID, which have samples even before their first use.
  public func metrics(role: String, paths: [UInt32: String] = [:]) -> [MetricFamily] {
    let (clients, sessions) = withTable { ($0.clientCount, $0.sessionCount) }
    let totals = traffic.totals(paths: paths)
    let operations = totals.operations.entries
    let compounds = totals.operations.latencies(OperationTable.compounds)
    var statuses: [(String, Int)] = totals.failures.map { ("\($0.key)", $0.value) }
    statuses.append(("NFS4_OK", compounds.count - totals.failures.values.reduce(0, +)))
    statuses.sort { $0.0 < $1.0 }
    var readCount = 0
    var durations: [(value: String, Latencies)] = []
    for entry in operations {
      if ["READ", "READ_PLUS"].contains(entry.name) { readCount += entry.count - entry.errors }
      if let latencies = entry.latencies { durations.append((entry.name, latencies)) }
    }
    func byOperation(_ value: (TrafficDocument.Operation) -> Int) -> [(String, Int)] {
      operations.map { ($0.name, value($0)) }
    }
    func byExport(_ value: (TrafficDocument.Usage) -> Int) -> [(String, Int)] {
      totals.exports.map { ("\($0.id)", value($0.usage)) }
    }
    return [
      .single(
        "clients", "NFS clients of this node. Peers are clients of the MDS.", .gauge, clients),
      .single("sessions", "NFS sessions at this node.", .gauge, sessions),
      .single(
        "reads_total", "READ and READ_PLUS operations that succeeded at this node.", .counter,
        readCount),
      .family(
        "compounds_total", "NFS requests completed, by status.", .counter, "status", statuses),
      MetricFamily(
        name: "p2pnfs_compound_duration_seconds",
        help: "NFS request latency, including waits for threads, recalls and blocks.",
        label: "role", [(role, compounds)]),
      .family(
        "nfs_operations_total", "NFS operations completed, whatever their status.", .counter,
        "operation", byOperation(\.count)),
      .family(
        "nfs_operation_errors_total",
        "NFS operations with a status other than NFS4_OK, such as a LOOKUP of a missing name.",
        .counter, "operation", byOperation(\.errors)),
      MetricFamily(
        name: "p2pnfs_nfs_operation_duration_seconds",
        help: "NFS operation latency, including waits and the preceding SEQUENCE and PUTFH.",
        label: "operation", durations),
      .family(
        "export_operations_total", "NFS operations in the requests for an export.", .counter,
        "export_id", byExport(\.operations)),
      .family(
        "export_read_bytes_total", "Bytes of an export that READ and READ_PLUS returned.",
        .counter, "export_id", byExport(\.readBytes)),
      .family(
        "export_written_bytes_total", "Bytes that WRITE stored in an export.", .counter,
        "export_id", byExport(\.writtenBytes)),
    ]
  }
}

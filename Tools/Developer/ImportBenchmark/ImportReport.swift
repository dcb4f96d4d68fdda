import Foundation
import Terminal

/// The load that one node puts on the MDS from mount to unmount, averaged if several nodes run.
public struct ImportRun: Codable, Sendable {
  /// Which node runs the workload, and what the peers have cached by then.
  public enum Stage: String, CaseIterable, Codable, Sendable {
    /// The first node runs while all caches are empty.
    case first
    /// The first node runs again. Its peer now fetches the small files that the MDS served before.
    case again
    /// An additional node runs while its own peer's cache is empty.
    case cold
    /// The additional node runs again, with a warm cache.
    case warm
    /// The additional node runs again, with latency added to the MDS's link.
    case distant
    /// All nodes run at once while all caches are empty. It needs a cluster of its own.
    case together

    /// Returns the indices of the nodes that run this stage.
    public func nodes(of count: Int, firstCount: Int = 1) -> Range<Int> {
      switch self {
      case .first, .again: 0..<firstCount
      case .cold, .warm, .distant: firstCount..<count
      case .together: 0..<count
      }
    }

    /// Whether this stage is worth running in `mode`, because it measures something new there.
    public func applies(to mode: ImportMode) -> Bool {
      switch self {
      case .first, .cold, .together: true
      case .again: mode == .layouts
      case .warm: mode.hasCache
      case .distant: mode.hasMDS && !mode.isImage
      }
    }
  }

  /// The RPCs and the bytes on the MDS's link, in both directions.
  public struct Cost: Codable, Sendable {
    public var rpcs = 0.0
    public var bytes = 0.0
  }

  public var workload: String
  public var mode: ImportMode
  public var stage: Stage
  /// The time from the start of the mount to the end of the work, on the slowest node.
  public var seconds = 0.0
  /// All RPCs to and from the MDS: NFS calls, callbacks and the calls of members.
  public var rpcs = 0.0
  /// The same RPCs, by operation.
  public var operations: [String: Double] = [:]
  /// The gossip datagrams to and from the MDS.
  public var datagrams = 0.0
  /// The CPU time of the MDS, or nil with the kernel's server.
  public var cpuSeconds: Double?
  /// The bytes on the MDS's link, including headers.
  public var sentBytes = 0
  public var receivedBytes = 0
  /// The number of distinct files that were read at the MDS with NFS.
  public var filesRead = 0
  /// The bytes that NFS READs asked of the MDS, other than through a peer.
  public var readBytes = 0
  /// The bytes that the node received from the MDS and from other nodes, including headers. If
  /// several nodes run, this is the last one's.
  public var drawnBytes = 0
  /// The peak resident memory of the MDS and of the node's peer, since they started.
  public var peakBytes: Int?
  public var peerPeakBytes: Int?
  /// What the workload's log and results cost with plain NFS. The other figures include it.
  public var writes: Cost?
  /// The RPCs that an additional node's peer sent to other members, including the MDS.
  public var peerRequests: Int?
  /// The CPU time of the node's peer. If several nodes run, this is the last one's.
  public var peerCPUSeconds: Double?
  /// What the node's peer served and fetched. If several nodes run, this is the last one's.
  public var peer: PeerTraffic?

  /// The cost without ``writes``.
  var cost: Cost {
    Cost(
      rpcs: rpcs - (writes?.rpcs ?? 0),
      bytes: Double(sentBytes + receivedBytes) - (writes?.bytes ?? 0))
  }

  /// One line of progress.
  public var summary: String {
    "\(workload), \(mode), \(stage): \(Int(rpcs.rounded())) RPCs at the server, "
      + Quantity.latency(seconds)
  }
}

/// The results of the benchmark.
public struct ImportReport: Encodable, Sendable {
  /// A run's costs divided by those of plain NFS. RPCs and bytes leave out ``ImportRun/writes``.
  struct Ratios: Encodable {
    var workload: String
    var mode: ImportMode
    var stage: ImportRun.Stage
    var rpcs, bytes, cpu, time: Double
  }

  /// The kind of client that ran.
  public var client: String
  /// The operating system and release of the ``KernelServer``, if it ran.
  public var kernelServer: String?
  public var roundTripSeconds: Double
  public var runs: [ImportRun] = [] {
    didSet { ratios = runs.compactMap(compare) }
  }
  private var ratios: [Ratios] = []
  /// The modes that did not run or gave wrong output.
  public var failures: [String] = []

  public init(client: String, roundTrip: Duration) {
    self.client = client
    roundTripSeconds = roundTrip / .seconds(1)
  }

  private var workloads: [String] {
    runs.reduce(into: []) { if $0.last != $1.workload { $0.append($1.workload) } }
  }

  /// Returns the run in a mode without caches to compare a run with.
  private func baseline(of run: ImportRun, in mode: ImportMode = .plain) -> ImportRun? {
    let stage = run.stage == .again || run.stage == .warm ? .cold : run.stage
    return runs.first { $0.workload == run.workload && $0.mode == mode && $0.stage == stage }
  }

  private func compare(_ run: ImportRun) -> Ratios? {
    guard run.mode != .plain, let plain = baseline(of: run), let cpu = run.cpuSeconds,
      let plainCPU = plain.cpuSeconds
    else { return nil }
    return Ratios(
      workload: run.workload, mode: run.mode, stage: run.stage,
      rpcs: run.cost.rpcs / plain.cost.rpcs, bytes: run.cost.bytes / plain.cost.bytes,
      cpu: cpu / plainCPU, time: run.seconds / plain.seconds)
  }

  /// Formats the costs and the RPCs by operation, as two tables per workload, and then a summary.
  public var lines: [String] {
    workloads.flatMap { workload -> [String] in
      let runs = runs.filter { $0.workload == workload }
      let files = runs.first { $0.mode == .plain }.map { ", \($0.filesRead) files read" } ?? ""
      let heading = ["", "\(workload) (\(client)\(files)): cost per node, and ratio to plain NFS"]
      return heading + costs(runs) + [""] + operations(runs)
    } + summary + control + failures.map { "FAILED: " + $0 }
  }

  /// One row for each run that the kernel's server has made too.
  private var control: [String] {
    guard let kernelServer else { return [] }
    let rows = runs.compactMap { run -> [String]? in
      guard run.mode != .kernel, let kernel = baseline(of: run, in: .kernel) else { return nil }
      return [
        "\(run.workload), \(run.mode), \(run.stage)", Quantity.ratio(run.rpcs / kernel.rpcs),
        Quantity.ratio(Double(run.sentBytes) / Double(kernel.sentBytes)),
      ]
    }
    let header = ["Ratios to the kernel's server", "RPCs", "bytes sent"]
    return ["", KernelServer.note(on: kernelServer)]
      + (rows.isEmpty ? [] : TextTable.lines([header] + rows))
  }

  /// One row for each workload in the mode `metadata`.
  private var summary: [String] {
    let rows = workloads.compactMap { workload -> [String]? in
      let runs = runs.filter { $0.workload == workload && $0.mode == .metadata }
      guard let cold = runs.first(where: { $0.stage == .cold }), let further = compare(cold)
      else { return nil }
      let first = runs.first { $0.stage == .first }.flatMap(compare)
      let ratios = [further.rpcs, further.bytes, further.time, first?.bytes, first?.cpu]
      let sizes = [
        cold.drawnBytes, baseline(of: cold)?.readBytes, runs.compactMap(\.peakBytes).max(),
        runs.compactMap(\.peerPeakBytes).max(),
      ]
      return [workload] + ratios.map { $0.map(Quantity.ratio) ?? "" }
        + sizes.map { Quantity.bytes($0 ?? 0) }
    }
    guard !rows.isEmpty else { return [] }
    let header = [
      ["", "further node:", "", "", "first node:", "", "further node:", "", "peak RSS:", ""],
      ["", "MDS RPCs", "MDS bytes", "time", "MDS bytes", "MDS CPU", "drew", "read", "MDS", "peer"],
    ]
    return ["", "Metadata on peers: ratios to plain NFS, without a job's log and results"]
      + TextTable.lines(header + rows)
  }

  private func costs(_ runs: [ImportRun]) -> [String] {
    let rows = runs.map { run -> [String] in
      func ratio(_ value: (ImportRun) -> Double?) -> String {
        guard let own = value(run), let plain = baseline(of: run).flatMap(value) else { return "" }
        return Quantity.ratio(own / plain)
      }
      let amplification = run.peer?.amplification.map { Text.fixed($0, digits: 2) } ?? ""
      return [
        "\(run.mode), \(run.stage)", "\(Int(run.rpcs.rounded()))", ratio(\.rpcs),
        run.cpuSeconds.map(Quantity.latency) ?? "", ratio(\.cpuSeconds),
        Quantity.bytes(run.sentBytes),
        Quantity.latency(run.seconds), run.mode.hasMDS ? ratio(\.seconds) : "",
        run.peerRequests.map { "\($0)" } ?? "",
        run.peerCPUSeconds.map(Quantity.latency) ?? "", amplification,
      ]
    }
    let header = [
      "", "server RPCs", "", "MDS CPU", "", "server sent", "time", "", "peer's requests",
      "peer's CPU",
      "fetched/asked",
    ]
    return TextTable.lines([header] + rows)
  }

  private func operations(_ runs: [ImportRun]) -> [String] {
    let runs = runs.filter { $0.stage == .cold || $0.stage == .warm && !$0.mode.isImage }
    let totals = runs.reduce(into: [String: Double]()) {
      $0.merge($1.operations, uniquingKeysWith: +)
    }
    func cell(_ count: Double?) -> String { count.map { "\(Int($0.rounded()))" } ?? "" }
    var rows = [
      ["RPCs at the server"] + runs.map(\.mode.rawValue), [""] + runs.map(\.stage.rawValue),
    ]
    for (name, _) in totals.sorted(by: { ($1.value, $0.key) < ($0.value, $1.key) }) {
      rows.append([name] + runs.map { cell($0.operations[name]) })
    }
    rows.append(["(gossip datagrams)"] + runs.map { cell($0.datagrams) })
    return TextTable.lines(rows)
      + ["Clients' RPCs are counted on the link. Members' RPCs use TLS, so the daemons count them."]
  }
}

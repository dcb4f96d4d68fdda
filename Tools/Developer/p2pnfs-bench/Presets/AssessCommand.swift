import ArgumentParser
import Commands
import Foundation
import Lab
import Terminal

/// Compares the predictions of `p2pnfs-tune assess` with the same jobs through peers.
struct AssessCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "assess",
    abstract: "Compare the savings that 'p2pnfs-tune assess' predicts with those of real peers.",
    discussion: """
      All nodes run each workload at once, on the kernel's server and through empty peers. The \
      prediction sees only a capture of the former. Tools/bench also accepts --kernel VERSION.
      """)

  @Option(parsing: .upToNextOption, help: "The workloads, as for 'import'.")
  var workloads = ["python", "model", "images", "build", "unshared"]

  @Option(parsing: .upToNextOption, help: "The versions of NFS at the kernel's server: 3 or 4.2.")
  var versions = Filer.Version.allCases

  @Option(help: "The number of nodes.")
  var nodes = 4

  @Option(help: "Keep the captures in this directory.")
  var captures: String?

  @OptionGroup var output: OutputOptions

  struct Shares: Codable {
    var bytes: Double
    var requests: Double
  }

  /// The RPCs and the bytes on the server's link, as sums over all nodes and epochs.
  struct Cost: Encodable {
    let rpcs: Double
    let bytes: Double

    init(of runs: [Run]) {
      rpcs = runs.map { $0.rpcs * $0.nodeCount }.reduce(0, +)
      bytes = runs.map { $0.linkBytes * $0.nodeCount }.reduce(0, +)
    }
  }

  struct Row: Encodable, TableEntry {
    var workload: String
    var version: String
    /// The fractions by which the MDS's load is lower than that of the kernel's server.
    var predicted: Shares
    var measured: Shares
    var withoutPeers: Cost
    var withPeers: Cost
    /// The MDS's RPCs with peers, by operation.
    var operations: Counts

    var label: String { "\(workload), NFSv\(version)" }
  }

  func validate() throws { try check("nodes", nodes, 2...16) }

  func measure(_ progress: ProgressLine) async throws -> [Row] {
    try OutputFile.check(captures.map { $0 + "/capture" })
    let all: [Workload] = try workloads.map(Workload.init(named:))
    return try await TestBed.temporary(.init(nodeCount: nodes)) { bed in
      var rows: [Row] = []
      for var workload in all {
        if workload.options.contains(.epochs) {
          workload.epochs = Array(repeating: Workload.Epoch(), count: 3)
        }
        rows += try await compare(workload, on: bed, progress)
      }
      return rows
    }
  }

  /// Runs a workload through empty peers, and then with each version on the kernel's server.
  private func compare(_ workload: Workload, on bed: TestBed, _ progress: ProgressLine)
    async throws -> [Row]
  {
    var plan: LocalPlan = LocalPlan(
      bed: bed, servers: [Server(mode: .metadata)], stages: [.together], progress: progress)
    let peers: Report = try await plan.run([workload])
    let after: Cost = Cost(of: peers.runs)
    let operations: Counts = peers.runs.reduce([:]) { sums, run in
      sums.merging(run.operations.mapValues { $0 * run.nodeCount }, uniquingKeysWith: +)
    }
    var rows: [Row] = []
    for version in versions {
      plan.servers = [Server(mode: .kernel, capturedVersion: version)]
      let kernel: Report = try await plan.run([workload])
      let before: Cost = Cost(of: kernel.runs)
      guard let capture = kernel.capturePath else { throw LabError("nothing was captured") }
      if let captures {
        let copy: String = "\(captures)/\(workload.name)-\(version.rawValue).pcapng"
        _ = try await ChildProcess.check(["cp", capture, copy])
      }
      rows.append(
        Row(
          workload: workload.name, version: version.rawValue,
          predicted: try await predict(from: capture),
          measured: Shares(
            bytes: 1 - after.bytes / before.bytes, requests: 1 - after.rpcs / before.rpcs),
          withoutPeers: before, withPeers: after, operations: operations))
    }
    return rows
  }

  func lines(of rows: [Row]) -> [String] {
    rows.table([
      .median("bytes saved: predicted", .share, \.predicted.bytes),
      .median("measured", .share, \.measured.bytes),
      .median("requests: predicted", .share, \.predicted.requests),
      .median("measured", .share, \.measured.requests),
    ])
  }

  private func predict(from capture: String) async throws -> Shares {
    struct Prediction: Decodable { var saved: Shares }
    let output = try await ChildProcess.check(
      [try Daemon.program("p2pnfs-tune"), "assess", "--json", capture], within: .seconds(600))
    return try JSONDecoder().decode(Prediction.self, from: Data(output.utf8)).saved
  }
}

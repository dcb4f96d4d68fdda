import ArgumentParser
import Assessment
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
      All nodes run each workload at once: on the kernel's server, and through empty peers with an \
      MDS in its place and in front of it. The prediction sees only a capture of the run on the \
      kernel's server. Tools/bench also accepts --kernel VERSION.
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

  /// The RPCs and the bytes on a server's link, as sums over all nodes and epochs.
  struct Cost: Encodable {
    var rpcs: Double = 0
    var bytes: Double = 0
    var seconds: Double = 0
    /// The RPCs by operation. For a filer, these are all operations of each COMPOUND.
    var operations: Counts = [:]

    /// Counts at the filer, if the runs have one behind their MDS.
    init(of runs: [Run]) {
      for run in runs {
        let counts: Counts =
          run.filer?.operations.mapValues(Double.init)
          ?? run.operations.mapValues { $0 * run.nodeCount }
        rpcs += run.filer.map { Double($0.requests) } ?? counts.sum()
        bytes +=
          run.filer.map { Double($0.bytes + $0.receivedBytes) } ?? run.linkBytes * run.nodeCount
        seconds += run.seconds
        operations.merge(counts, uniquingKeysWith: +)
      }
    }
  }

  struct Row: Encodable, TableEntry {
    var workload: String
    var version: String
    var predicted: Outlook
    /// The fractions by which the load is lower than that of the kernel's server without peers.
    var measured: [String: Double]
    var withoutPeers: Cost
    var withPeers: Cost

    var label: String { "\(workload), NFSv\(version), \(predicted.deployment)" }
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

  /// Runs a workload in each deployment, and then with each version on the kernel's server.
  private func compare(_ workload: Workload, on bed: TestBed, _ progress: ProgressLine)
    async throws -> [Row]
  {
    func run(on server: Server) async throws -> Report {
      try await LocalPlan(bed: bed, servers: [server], stages: [.together], progress: progress)
        .run([workload])
    }
    var costs: [Deployment: Cost] = [:]
    for deployment in Deployment.allCases {
      let server: Server = Server(mode: .metadata, isInFrontOfFiler: deployment == .filer)
      costs[deployment] = Cost(of: try await run(on: server).runs)
    }
    var rows: [Row] = []
    for version in versions {
      let kernel: Report = try await run(on: Server(mode: .kernel, capturedVersion: version))
      let before: Cost = Cost(of: kernel.runs)
      guard let capture = kernel.capturePath else { throw LabError("nothing was captured") }
      if let captures {
        let copy: String = "\(captures)/\(workload.name)-\(version.rawValue).pcapng"
        _ = try await ChildProcess.check(["cp", capture, copy])
      }
      for outlook in try await predict(from: capture)
      where outlook.servesPrivate == workload.options.contains(.private) {
        guard let after = costs[outlook.deployment] else { continue }
        rows.append(
          Row(
            workload: workload.name, version: version.rawValue, predicted: outlook,
            measured: [
              "bytes": 1 - after.bytes / before.bytes, "requests": 1 - after.rpcs / before.rpcs,
            ], withoutPeers: before, withPeers: after))
      }
    }
    return rows
  }

  func lines(of rows: [Row]) -> [String] {
    rows.table([
      .median("bytes saved: from", .share, \.predicted.savedAtLeast.bytes),
      .median("to", .share, \.predicted.savedAtMost.bytes),
      .median("measured", .share) { $0.measured["bytes"] },
      .median("requests: from", .share, \.predicted.savedAtLeast.requests),
      .median("to", .share, \.predicted.savedAtMost.requests),
      .median("measured", .share) { $0.measured["requests"] },
    ])
  }

  private func predict(from capture: String) async throws -> [Outlook] {
    struct Prediction: Decodable { var outlooks: [Outlook] }
    let output = try await ChildProcess.check(
      [try Daemon.program("p2pnfs-tune"), "assess", "--json", capture], within: .seconds(600))
    let outlooks: [Outlook] = try JSONDecoder().decode(Prediction.self, from: Data(output.utf8))
      .outlooks
    guard !outlooks.isEmpty else { throw LabError("assess predicts nothing", logTail: output) }
    return outlooks
  }
}

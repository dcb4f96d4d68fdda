import ArgumentParser
import Commands
import Foundation
import ImportBenchmark
import Lab
import Terminal

/// Compares the predictions of `p2pnfs-tune assess` with the same jobs through peers.
struct AssessCommand: AsyncParsableCommand {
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
  var versions = Filer.Version.allCases.map(\.rawValue)

  @Option(help: "The number of nodes.")
  var nodes = 4

  @Option(help: "Keep the captures in this directory.")
  var captures: String?

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  private struct Shares: Codable {
    var bytes: Double
    var requests: Double
  }

  private struct Row: Encodable {
    var workload: String
    var version: String
    /// The fractions by which the MDS's load is lower than that of the kernel's server.
    var predicted: Shares
    var measured: Shares
    var withoutPeers: ImportRun.Cost
    var withPeers: ImportRun.Cost
    var operations: [String: Double]

    var cells: [String] {
      [workload, version]
        + [predicted.bytes, measured.bytes, predicted.requests, measured.requests].map {
          Text.fixed(100 * $0, digits: 0) + "%"
        }
    }
  }

  func validate() throws {
    try check("nodes", nodes, 2...16)
    guard versions.allSatisfy({ Filer.Version(rawValue: $0) != nil }) else {
      throw ValidationError("--versions: expected 3 or 4.2")
    }
  }

  func run() async throws {
    try OutputFile.check(json, captures.map { $0 + "/capture" })
    let rows = try await interruptible { try await measure() }
    let header = [
      "", "NFS", "bytes saved: predicted", "measured", "requests: predicted", "measured",
    ]
    print(TextTable.lines([header] + rows.map(\.cells)).joined(separator: "\n"))
    try writeJSON(rows, to: json)
  }

  private func measure() async throws -> [Row] {
    var plan = ImportPlan(workloads: try workloads.map(ImportWorkload.init(named:)), modes: [])
    plan.nodeCount = nodes
    var rows: [Row] = []
    try await plan.capture(versions: versions.compactMap(Filer.Version.init), ProgressLine()) {
      let (before, after) = ($0.withoutPeers, $0.withPeers)
      if let captures {
        let copy = "\(captures)/\($0.name)-\($0.version.rawValue).pcapng"
        _ = try await ChildProcess.check(["cp", $0.capturePath, copy])
      }
      rows.append(
        Row(
          workload: $0.name, version: $0.version.rawValue,
          predicted: try await predict(from: $0.capturePath),
          measured: Shares(
            bytes: 1 - after.bytes / before.bytes, requests: 1 - after.rpcs / before.rpcs),
          withoutPeers: before, withPeers: after, operations: $0.operations))
    }
    return rows
  }

  private func predict(from capture: String) async throws -> Shares {
    struct Prediction: Decodable { var saved: Shares }
    let output = try await ChildProcess.check(
      [try Daemon.program("p2pnfs-tune"), "assess", "--json", capture], within: .seconds(600))
    return try JSONDecoder().decode(Prediction.self, from: Data(output.utf8)).saved
  }
}

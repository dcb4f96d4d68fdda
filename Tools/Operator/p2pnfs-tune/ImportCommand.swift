import ArgumentParser
import Commands
import Foundation
import LoadGenerator
import Settings
import Simulation
import Terminal

/// Simulates the start of a recorded program on all nodes of a cluster.
struct ImportCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "import",
    abstract: "Simulate a recorded program that starts on all nodes, with metadata on peers.",
    discussion: """
      Each node's cold peer loads the directory objects, bundles and blocks that the recorded \
      client needs. The trace takes the place of the scenario's files and readers. The result is \
      compared with one node alone. docs/reference/benchmarks.md explains the model.
      """)

  @Argument(help: "A file from 'Tools/bench import --record'.", completion: .file())
  var trace: String

  @Argument(help: "The scenario that describes the cluster.", completion: .file())
  var scenario: String

  @Option(help: "Use only this many of the scenario's peers, and none of its faults.")
  var nodes: Int?

  @Option(
    help: """
      The total time that each client spends computing between NFS calls, in seconds. \
      (default: as recorded)
      """)
  var think: Double?

  @Option(help: "The compression ratio of the files.")
  var compression = 2.16

  @Option(help: "The random seed.")
  var seed: UInt64 = 1

  @Flag(help: "Print the results as JSON.")
  var json = false

  func validate() throws {
    guard nodes ?? 1 >= 1 else { throw ValidationError("--nodes: expected at least 1") }
    try check("think", think, 0...3600)
    try check("compression", compression, 1...1000)
  }

  func run() throws {
    var cluster = try configured(Scenario.load(file: scenario))
    if let nodes { cluster = cluster.reduced(toPeers: nodes) }
    let data = try Data(contentsOf: URL(filePath: trace))
    guard let recorded = try? JSONDecoder().decode(ImportTrace.self, from: data),
      let replay = ImportReplay(
        recorded, blockBytes: cluster.files.blockBytes, compressionRatio: compression,
        thinkTime: think.map { .seconds($0) })
    else { throw ValidationError("\(trace): expected a file from 'Tools/bench import --record'") }
    let progress = ProgressLine()
    let report = ImportStormReport(replay, in: cluster, policy: cluster.policy, seed: seed) {
      progress.show("\(Int(100 * $0)) % done")
    }
    progress.clear()
    if json { try printJSON(report) } else { show(report) }
    if report.slowestOverAlone == nil { throw Exit.failed }
  }

  private func show(_ report: ImportStormReport) {
    func number(_ value: Double?) -> String { value.map { String(format: "%.2f", $0) } ?? "-" }
    func row(_ name: String, _ cell: (ImportStormReport.Run) -> String) {
      let cells = [name.padding(toLength: 28, withPad: " ", startingAt: 0)]
      let values = [report.alone, report.together].map(cell).map {
        String(repeating: " ", count: max(1, 14 - $0.count)) + $0
      }
      print((cells + values).joined())
    }
    let seconds = number(report.thinkSeconds)
    print("Each client reads \(report.fileCount) files and computes for \(seconds) s.")
    row("nodes finished") { "\($0.storm.finishedCount) of \($0.nodeCount)" }
    row("p50 time, s") { number($0.storm.p50FinishSeconds) }
    row("slowest node, s") { number($0.slowestSeconds) }
    row("MDS requests per node") { number($0.mdsRequestsPerNode) }
    row("KiB from the MDS per node") { number($0.mdsBytesPerNode / 1024) }
    row("requests per file") { number($0.requestsPerFile) }
    print("slowest node / one node alone: \(number(report.slowestOverAlone))")
  }
}

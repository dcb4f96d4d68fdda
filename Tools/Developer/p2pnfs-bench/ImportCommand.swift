import ArgumentParser
import Commands
import Foundation
import ImportBenchmark
import Lab
import LoadGenerator
import Terminal

extension ImportMode: ExpressibleByArgument {}
extension ImportRun.Stage: ExpressibleByArgument {}

/// Measures the load on the MDS when a node starts a program from an export.
struct ImportCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "import",
    abstract: "Count the MDS's RPCs, bytes and CPU when Linux clients start real programs.",
    discussion: """
      Each run mounts the export, runs a program, checks its output and unmounts. Tools/bench also \
      accepts --kernel VERSION. docs/reference/benchmarks.md explains the results.
      """)

  @Option(
    parsing: .upToNextOption,
    help: """
      The workloads to run, each as NAME[=COUNT][+writes]. To Tools/bench, 'sites' means all that \
      model project and home directories, 'jobs' all that lock, log or open for writing, and \
      'programs' those of various fields that run with their defaults.
      """)
  var workloads = ["python", "libraries", "walk", "compiler"]

  @Option(help: "A shell command to run in --directory, instead of the workloads.")
  var command: String?

  @Option(help: "The directory to export for --command. It must be readable by all users.")
  var directory: String?

  @Option(parsing: .upToNextOption, help: "The ways to serve the files.")
  var modes = ImportMode.allCases

  @Option(parsing: .upToNextOption, help: "The runs to make. Each finds what earlier ones cached.")
  var stages = ImportRun.Stage.allCases.filter { $0 != .together }

  @Option(help: "The number of nodes. The stages after 'again' run on all but the first at once.")
  var nodes = 2

  @Option(help: "Additional NFS mount options, such as noatime,nocto.")
  var mountOptions: String?

  @Flag(help: "In the mode metadata, mount the node's peer without a referral from the MDS.")
  var direct = false

  @Option(help: "The round-trip time to the MDS in the stage 'distant', in milliseconds.")
  var roundTrip = 2

  @Option(help: "Save the operations of one workload's plain NFS run in this file.")
  var record: String?

  @Option(help: "Replay a recorded file from userspace clients, instead of the workloads.")
  var replay: String?

  @Option(help: "The number of further nodes that replay at once.")
  var clients = 4

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  func validate() throws {
    try check("round-trip", roundTrip, 1...1000)
    try check("nodes", nodes, 2...16)
    try check("clients", clients, 1...200)
    if record != nil {
      guard command != nil || workloads.count == 1, replay == nil, modes.contains(.plain),
        stages.contains(.cold)
      else { throw ValidationError("--record needs one workload, mode plain and stage cold") }
    }
    guard (command == nil) == (directory == nil) else {
      throw ValidationError("--command and --directory must be given together")
    }
  }

  func run() async throws {
    try OutputFile.check(json, record)
    let report = try await interruptible { try await measure(ProgressLine()) }
    print(report.lines.joined(separator: "\n"))
    try writeJSON(report, to: json)
    guard report.failures.isEmpty else { throw ExitCode(1) }
  }

  private func measure(_ progress: ProgressLine) async throws -> ImportReport {
    var plan = ImportPlan(workloads: [], modes: ImportMode.allCases.filter(modes.contains))
    plan.stages = plan.stages.filter(stages.contains)
    plan.nodeCount = nodes
    plan.isDirect = direct
    plan.mountOptions = mountOptions
    plan.roundTrip = .milliseconds(roundTrip)
    if let replay {
      return try await plan.replay(ImportTrace(path: replay), clientCount: clients, progress)
    }
    if let command, let directory {
      plan.workloads = [ImportWorkload(name: "command", root: directory, command: command)]
    } else {
      plan.workloads = try workloads.map { try ImportWorkload(named: $0) }
    }
    return try await plan.run(progress) { [root = plan.workloads[0].exported] run, calls, mds in
      guard record != nil, run.mode == .plain, run.stage == .cold else { return }
      try writeJSON(try await ImportTrace(calls, root: root, mds: mds), to: record)
    }
  }
}

import ArgumentParser
import Commands
import Foundation
import ImportBenchmark
import Lab
import Terminal

extension Floor: ExpressibleByArgument {}

/// Times everyday jobs in stock Linux clients, beside plain NFS.
struct JobsCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "jobs",
    abstract: "Time everyday jobs and count their requests, beside the kernel's server.",
    discussion: """
      Each job runs on a new mount as an ordinary user, and its result is verified. Tools/bench \
      also accepts --kernel VERSION. docs/reference/benchmarks.md explains the results.
      """)

  @Option(
    parsing: .upToNextOption,
    help: "The jobs. There are also ranks, imports, make, faults, preads and heads.")
  var jobs = [
    "import", "read", "write", "extract", "clone", "du", "reopen", "passes", "neighbours", "remove",
    "append", "readback",
  ]

  @Option(parsing: .upToNextOption, help: "The modes to compare with this build's plain NFS.")
  var modes: [ImportMode] = [.kernel, .layouts, .metadata]

  @Option(
    help: """
      Also measure the least that a program on the node can cost: a server that checks nothing, \
      for jobs that only read, or a relay that reads nothing.
      """)
  var floor: Floor?

  @Option(parsing: .upToNextOption, help: "The runs to make. Each finds what earlier ones cached.")
  var stages: [ImportRun.Stage] = [.first, .cold, .warm, .together]

  @Option(help: "The round-trip time between any two machines in milliseconds; 0 adds no delay.")
  var roundTrip = 0.0

  @Option(help: "The number of nodes in the stage 'together'.")
  var nodes = 3

  @Option(help: "The clients' read_ahead_kb in every mode. By default it is the kernel's.")
  var readAhead: Int?

  @Option(help: "The p2pnfsd of another build, which is measured in turn with this one.")
  var otherDaemon: String?

  @Option(help: "The number of rounds. Medians are reported.")
  var rounds = 3

  @Option(help: "Write every run as JSON to this file.")
  var json: String?

  func validate() throws {
    try check("nodes", nodes, 2...16)
    try check("round-trip", roundTrip, 0...50)
    try check("rounds", rounds, 1...100)
    try check("read-ahead", readAhead ?? 0, 0...65_536)
    try checkOtherDaemon(otherDaemon)
    let writers = ["write", "extract", "clone", "neighbours", "remove", "append", "readback"]
    if floor == .server, let job = jobs.first(where: writers.contains) {
      throw ValidationError("--floor server cannot run \(job), which writes; use --floor relay")
    }
    guard !modes.contains(where: \.isImage), !modes.contains(.fscache), !stages.contains(.distant)
    else {
      throw ValidationError("only 'import' has images, fscache and the stage distant")
    }
    guard stages.contains(.first) || !stages.contains(.again) && !stages.contains(.cold),
      stages.contains(.cold) || !stages.contains(.warm)
    else { throw ValidationError("--stages: again and cold need first, and warm needs cold") }
  }

  func run() async throws {
    try OutputFile.check(json)
    let report = try await interruptible {
      try await Network.temporary { try await measure(on: $0) }
    }
    print(report.lines.joined(separator: "\n"))
    try writeJSON(report, to: json)
  }

  private func measure(on network: Network) async throws -> JobsReport {
    var report = JobsReport(readAheadKiB: readAhead)
    let progress = ProgressLine()
    progress.note("Starting the clients")
    let testBed = try await JobsTestBed(
      on: network, jobs: jobs, nodeCount: stages.contains(.together) ? nodes : 2,
      roundTripMilliseconds: roundTrip, readAheadKiB: readAhead,
      hasKernelServer: modes.contains(.kernel))
    report.pingMilliseconds = testBed.pingMilliseconds
    report.kernelServer = testBed.kernelServer
    report.client = testBed.client
    var servers: [(mode: ImportMode, program: String?, floor: Floor?)] =
      ([.plain] + modes.filter { $0 != .plain }).map { ($0, nil, nil) }
    if let otherDaemon { servers += modes.filter(\.hasMDS).map { ($0, otherDaemon, nil) } }
    if let floor { servers.append((.plain, nil, floor)) }
    let inTurn = [.first, .again, .cold, .warm].filter(stages.contains)
    for round in 1...rounds {
      for series in [inTurn, [.together].filter(stages.contains)] where !series.isEmpty {
        for (mode, program, floor) in servers {
          try await testBed.measure(series, mode, program: program, floor: floor) { run in
            progress.show("Round \(round) of \(rounds): \(run.job), \(run.server), \(run.stage)")
            report.runs.append(run)
          }
        }
      }
      // What a server has left in the file system can slow the next one, so each takes each place.
      servers.append(servers.removeFirst())
    }
    progress.clear()
    return report
  }
}

import ArgumentParser
import Commands
import Foundation
import Lab
import LoadGenerator
import Terminal

/// Measures the load on the MDS when a node starts a program from an export.
struct ImportCommand: Preset {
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
      The workloads to run, each as NAME[=COUNT]. To Tools/bench, 'sites' means all that \
      model project and home directories, 'jobs' all that lock, log or open for writing, and \
      'programs' those of various fields that run with their defaults.
      """)
  var workloads = ["python", "libraries", "walk", "compiler"]

  @Option(help: "A shell command to run in --directory, instead of the workloads.")
  var command: String?

  @Option(help: "The directory to export for --command. It must be readable by all users.")
  var directory: String?

  @Option(parsing: .upToNextOption, help: "The ways to serve the files.")
  var modes = Mode.allCases

  @Option(parsing: .upToNextOption, help: "The runs to make. Each finds what earlier ones cached.")
  var stages = Stage.allCases.filter { $0 != .together }

  @Option(help: "The number of nodes. The stages after 'again' run on all but the first at once.")
  var nodes = 2

  @Option(help: "Additional NFS mount options, such as noatime,nocto.")
  var mountOptions: String?

  @Flag(help: "In the mode metadata, mount the node's peer without a referral from the MDS.")
  var direct = false

  @Option(help: "Save the operations of one workload's run without peers in this file.")
  var record: String?

  @Option(help: "Replay a recorded file from userspace clients, instead of the workloads.")
  var replay: String?

  @Option(help: "The number of further nodes that replay at once.")
  var clients = 4

  @OptionGroup var output: OutputOptions

  func validate() throws {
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

  func measure(_ progress: ProgressLine) async throws -> Report {
    try OutputFile.check(record)
    if let replay { return try await measure(ImportTrace(path: replay), progress) }
    let workloads: [Workload] = try loadWorkloads()
    var machines: TestBed.Configuration = TestBed.Configuration(nodeCount: nodes)
    machines.modules = servers.map(\.mode).filter(\.isImage).map(\.rawValue)
    if modes.contains(.fscache) { machines.modules.append("cachefiles") }
    return try await TestBed.temporary(machines) { bed in
      for guest in bed.guests where modes.contains(.fscache) { try await guest.startFSCache() }
      var plan: LocalPlan = makePlan(on: bed, progress)
      plan.observer = { run, calls in
        guard let record, run.mode == .plain, run.stage == .cold else { return }
        let root: String = workloads[0].exported
        let trace: ImportTrace = try await ImportTrace(calls, root: root, mds: bed.origin)
        try trace.jsonLine().write(to: URL(filePath: record))
      }
      return try await plan.run(workloads)
    }
  }

  /// Replays a trace on one node, and then on the further nodes at once.
  private func measure(_ trace: ImportTrace, _ progress: ProgressLine) async throws -> Report {
    try await TestBed.temporary(.init(nodeCount: 1 + clients, guestMemoryMiB: nil)) { bed in
      var plan: LocalPlan = makePlan(on: bed, progress)
      plan.servers.removeAll { !$0.mode.hasMDS || $0.mode.isImage }
      return try await plan.run([trace.workload(named: "replay", on: bed)])
    }
  }

  private func loadWorkloads() throws -> [Workload] {
    var all: [Workload]
    if let command, let directory {
      all = [Workload(name: "command", root: directory, command: command)]
    } else {
      all = try workloads.map(Workload.init(named:))
    }
    for index in all.indices { all[index].mountOptions = mountOptions }
    return all
  }

  private var servers: [Server] {
    Mode.allCases.filter(modes.contains).map { Server(mode: $0, isDirect: direct) }
  }

  private func makePlan(on bed: TestBed, _ progress: ProgressLine) -> LocalPlan {
    LocalPlan(
      bed: bed, servers: servers, stages: stages, continuesAfterFailure: true, progress: progress)
  }

  func tables(of runs: [Run]) -> [[String]] {
    let server: [Column<Run>] = [
      .median("server RPCs", .number) { $0.rpcs.rounded() }, .over("plain", \.rpcs),
      .over("kernel", \.rpcs), .median("sent", .bytes, \.sentBytes), .over("kernel", \.sentBytes),
      .median("both ways", .bytes, \.linkBytes),
      .over("plain", \.linkBytes), .median("MDS CPU", .seconds, \.mdsCPUSeconds),
      .over("plain", \.mdsCPUSeconds), .median("MDS peak RSS", .bytes, \.peakBytes),
    ]
    let node: [Column<Run>] = [
      .median("files read", .number) { Double($0.filesRead) },
      .median("READs asked", .bytes, \.readBytes), .median("node drew", .bytes, \.drawnBytes),
      .amplification, .median("peer's requests", .number, \.peerRequests),
      .median("peers' CPU", .seconds, \.peerCPUSeconds),
      .median("peer's peak RSS", .bytes, \.peerPeakBytes),
    ]
    return [runs.table(server), runs.table(Column.time + node), operations(of: runs)]
  }

  /// Lists the RPCs of an additional node by operation, with the most frequent one first.
  private func operations(of all: [Run]) -> [String] {
    let runs: [Run] = all.filter { $0.stage == .cold || $0.stage == .warm && !$0.mode.isImage }
    guard !runs.isEmpty else { return [] }
    let totals: Counts = runs.reduce([:]) { $0.merging($1.operations, uniquingKeysWith: +) }
    func cell(_ count: Double?) -> String { count.map { Text.fixed($0, digits: 0) } ?? "" }
    var rows: [[String]] = [
      ["RPCs at the server"] + runs.map(\.server), [""] + runs.map(\.stage.rawValue),
    ]
    for (name, _) in totals.sorted(by: { ($1.value, $0.key) < ($0.value, $1.key) }) {
      rows.append([name] + runs.map { cell($0.operations[name]) })
    }
    rows.append(["(gossip datagrams)"] + runs.map { cell($0.datagrams) })
    return TextTable.lines(rows)
  }
}

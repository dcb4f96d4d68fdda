import ArgumentParser
import Commands
import Lab
import Terminal

/// Times everyday jobs in stock Linux clients, beside the MDS without peers.
struct JobsCommand: Preset {
  static let configuration = CommandConfiguration(
    commandName: "jobs",
    abstract: "Time everyday jobs and count their requests, beside the kernel's server.",
    discussion: """
      Each job runs on a new mount as an ordinary user, and its result is verified. Tools/bench \
      also accepts --kernel VERSION. docs/reference/benchmarks.md explains the results.
      """)

  /// The jobs of Tools/lib/run-job.sh.
  enum Job: String, CaseIterable, ExpressibleByArgument {
    case `import`, read, write, extract, clone, du, reopen, passes, neighbours, remove, append
    case readback, ranks, imports, make, faults, preads, heads

    var writes: Bool {
      [.write, .extract, .clone, .neighbours, .remove, .append, .readback].contains(self)
    }
  }

  @Option(parsing: .upToNextOption, help: "The jobs to run.")
  var jobs: [Job] = [
    .import, .read, .write, .extract, .clone, .du, .reopen, .passes, .neighbours, .remove, .append,
    .readback,
  ]

  @Option(parsing: .upToNextOption, help: "The modes to compare with the MDS without peers.")
  var modes: [Mode] = [.kernel, .layouts, .metadata]

  @Option(
    help: """
      Also measure the least that a program on the node can cost: a server that checks nothing, \
      for jobs that only read, or a relay that reads nothing.
      """)
  var floor: Floor?

  @Option(parsing: .upToNextOption, help: "The runs to make. Each finds what earlier ones cached.")
  var stages: [Stage] = [.first, .cold, .warm, .together]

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

  @OptionGroup var output: OutputOptions

  func validate() throws {
    try check("nodes", nodes, 2...16)
    try check("round-trip", roundTrip, 0...50)
    try check("rounds", rounds, 1...100)
    try check("read-ahead", readAhead ?? 0, 0...65_536)
    try checkOtherDaemon(otherDaemon)
    try checkModes(modes, among: [.kernel, .plain, .layouts, .metadata])
    try checkStages(stages)
    if floor == .server, let job = jobs.first(where: \.writes) {
      throw ValidationError("--floor server cannot run \(job), which writes; use --floor relay")
    }
  }

  private func loadWorkload() throws -> Workload {
    var workload: Workload = try Workload(named: "everyday")
    let command: String = workload.jobs[0].command
    workload.jobs = jobs.map {
      Workload.Job(name: $0.rawValue, command: "set -- \($0.rawValue) $RUN_NAME; " + command)
    }
    workload.preparation = "set -- prepare $RUN_NAMES; " + command
    workload.verification = "set -- verify; " + command
    workload.isReusable = true
    workload.timing = .commandAlone
    workload.readAheadKiB = readAhead
    return workload
  }

  private var servers: [Server] {
    var servers: [Server] = ([.plain] + modes.filter { $0 != .plain }).map { Server(mode: $0) }
    if let otherDaemon {
      servers += modes.filter(\.hasMDS).map { Server(mode: $0, program: otherDaemon) }
    }
    if let floor { servers.append(Server(mode: .plain, floor: floor)) }
    return servers
  }

  func measure(_ progress: ProgressLine) async throws -> Report {
    let workload: Workload = try loadWorkload()
    let machines: TestBed.Configuration = TestBed.Configuration(
      nodeCount: stages.contains(.together) ? nodes : 2,
      links: roundTrip > 0 ? .delayed(milliseconds: roundTrip) : .plain)
    progress.note("Starting the clients")
    return try await TestBed.temporary(machines) { bed in
      for (index, guest) in bed.guests.enumerated() { try await guest.pin(to: index) }
      bed.cluster.useRuntimeDirectories()
      let plan: LocalPlan = LocalPlan(
        bed: bed, servers: servers, stages: stages, rounds: rounds, additionalNodeCount: 1,
        progress: progress)
      return try await plan.run([workload])
    }
  }

  func tables(of runs: [Run]) -> [[String]] {
    let costs: [Column<Run>] = [
      .median("MDS CPU", .seconds, \.mdsCPUSeconds),
      .median("peers' CPU", .seconds, \.peerCPUSeconds), .over("floor", \.peerCPUSeconds),
      .median("MDS sent", .bytes, \.sentBytes),
      .median("client received", .bytes, \.clientReceivedBytes),
    ]
    let requests: [Column<Run>] = [
      .median("client's NFS requests", .number, \.requests), .over("kernel", \.requests),
      .median("at the server", .number, \.serverRequests), .over("kernel", \.serverRequests),
      .median("other RPCs", .number) { $0.rpcs - $0.operations.sum("member COMPOUND") },
    ]
    return [runs.filter(\.mode.hasMDS).table(Column.time + costs), runs.table(requests)]
  }
}

import ArgumentParser
import Foundation
import ImportBenchmark
import Lab
import Terminal

/// Runs an MDS, peers and unmodified Linux clients on one machine and reports measurements.
@main
struct Demo: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "demo",
    abstract: "Demonstrate unmodified Linux clients reading a directory through peer caches.",
    discussion: """
      Starts a metadata server, three peers and three Linux clients on a virtual network. The \
      clients read the same files three times: without peers, with cold peer caches, and with \
      warm peer caches after dropping their page caches. Before that, clients import Python \
      packages with plain NFS and with metadata on peers. All numbers are measured in this run.
      """)

  @Option(help: "The directory to export, read-only. (default: the system's libraries)")
  var export: String?

  @Option(help: "The maximum amount of data to read, in MiB.")
  var megabytes = 192

  @Option(help: "The number of nodes, each with a peer and a client (1 to 8).")
  var nodes = 3

  @Flag(help: "Skip the Python import.")
  var noImport = false

  @Flag(help: "Keep the cluster running afterwards and accept commands.")
  var keep = false

  @Flag(help: "Print the result as JSON; progress goes to standard error.")
  var json = false

  func validate() throws {
    guard (1...8).contains(nodes) else {
      throw ValidationError("--nodes must be between 1 and 8, not \(nodes)")
    }
    guard (1...65536).contains(megabytes) else {
      throw ValidationError("--megabytes must be between 1 and 65536, not \(megabytes)")
    }
  }

  func run() async throws {
    let progress = ProgressLine(on: json ? .standardError : .standardOutput)
    let work = Task { try await demonstrate(progress) }
    let interrupt = Interrupt { work.cancel() }
    let result = await work.result
    if interrupt.hasFired {
      progress.note("Stopped; everything is cleaned up.")
      throw ExitCode(130)
    }
    do {
      let allMatch = try result.get()
      guard allMatch else { throw ExitCode(1) }
    } catch let error as LabError {
      progress.note("demo: \(error)")
      throw ExitCode(1)
    }
  }

  /// - Returns: whether every checksum matched.
  private func demonstrate(_ progress: ProgressLine) async throws -> Bool {
    await Network.removeLeftovers()
    let workload = try Workload.choose(
      export: export, limitBytes: megabytes << 20, fileLimit: 20_000)
    progress.note(
      "\(workload.files.count) files, \(Quantity.bytes(workload.byteCount)) below \(workload.root)")
    let imports = noImport ? nil : try await importPackages(progress)
    return try await Network.temporary { try await show(workload, imports, on: $0, progress) }
  }

  private func importPackages(_ progress: ProgressLine) async throws -> ImportReport {
    progress.note("Importing Python packages on two nodes: plain NFS, then metadata on peers")
    var plan = ImportPlan(
      workloads: [try ImportWorkload(named: "python")], modes: [.plain, .metadata])
    plan.stages = [.first, .cold]
    return try await plan.run(progress)
  }

  private func show(
    _ workload: Workload, _ imports: ImportReport?, on network: Network, _ progress: ProgressLine
  ) async throws -> Bool {
    progress.note("Starting the MDS and booting \(nodes) Linux clients")
    let cluster = try await Cluster.start(
      on: network, export: workload.root, nodeCount: nodes)
    let checksums = try await workload.checksums(on: cluster.mdsNode)
    let reader = Reader(
      cluster: cluster, workload: workload, checksums: checksums, progress: progress)

    try await cluster.mountAll()
    var waves = [try await reader.wave("no peers")]
    try await cluster.unmountAll()
    progress.note("Starting \(nodes) peers with empty caches")
    try await cluster.startPeers()
    try await cluster.mountAll()
    waves.append(try await reader.wave("cold"))
    try await cluster.dropCaches()
    waves.append(try await reader.wave("warm"))

    let report = Report(
      root: workload.root, clientCount: nodes, fileCount: workload.files.count,
      byteCount: workload.byteCount, waves: waves, imports: imports)
    let text = json ? try report.json() : report.table(inColour: progress.isTerminal)
    try FileHandle.standardOutput.write(contentsOf: Data((text + "\n").utf8))
    if keep { try await Prompt(cluster: cluster, progress: progress).run() }
    return report.allMatch && imports?.failures.isEmpty != false
  }
}

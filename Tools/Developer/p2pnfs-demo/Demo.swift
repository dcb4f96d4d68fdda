import ArgumentParser
import Commands
import Foundation
import Lab
import Terminal

/// Runs an MDS, peers and clients on one machine, and compares reads without and with peers.
@main
struct Demo: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "demo",
    abstract: "Compare reads without and with peers when the server's link is the bottleneck.",
    discussion: """
      Starts a metadata server (MDS) with a limited link, and nodes that each have a peer and an \
      unmodified Linux client. All clients read the same files and then start Python from the \
      server, three times: without peers, with cold peers and with warm peers. Each pass uses new \
      mounts, so the clients' own caches are empty. All numbers are measured in this run.
      """)

  @Option(help: "The directory to export, read-only. (default: the larger system libraries)")
  var export: String?

  @Option(help: "The maximum amount of data that each client reads, in MiB.")
  var megabytes = 24

  @Option(help: "The number of nodes, each with a peer and a client (1 to 8).")
  var nodes = 4

  // All nodes share this machine's CPUs. On a much faster link, those would be the bottleneck.
  @Option(help: ArgumentHelp("The speed of the server's link, in Mbit/s.", valueName: "mbit"))
  var link = 40

  @Flag(help: "Keep the cluster running afterwards and accept commands.")
  var keep = false

  @Flag(help: "Print the result as JSON; progress goes to standard error.")
  var json = false

  func validate() throws {
    try check("nodes", nodes, 1...8)
    try check("megabytes", megabytes, 1...99_999)
    try check("link", link, 1...99_999)
  }

  func run() async throws {
    let progress = ProgressLine(on: json ? .standardError : .standardOutput)
    // The first event is the demo's result, or nil for a signal.
    let (events, report) = AsyncStream.makeStream(of: Result<Bool, any Error>?.self)
    let interrupt = Interrupt { report.yield(nil) }
    defer { withExtendedLifetime(interrupt) {} }
    do {
      let workload = try Workload(export: export, limitBytes: megabytes << 20)
      let kind = await chooseNetwork(progress)
      let outcome = try await Network.temporary(kind) { network in
        // A client that waits for a server cannot be cancelled, so a signal does not wait for it.
        let work = Task { try await demonstrate(workload, on: network, progress) }
        Task { report.yield(await work.result) }
        defer { work.cancel() }
        return await events.first { _ in true } ?? nil
      }
      guard let allMatch = try outcome?.get() else {
        progress.note("Stopped; everything is cleaned up.")
        throw ExitCode(130)
      }
      guard allMatch else { throw ExitCode(1) }
    } catch {
      progress.clear()
      throw error
    }
  }

  /// Returns the kind of network to use, and says why if it is loopback.
  private func chooseNetwork(_ progress: ProgressLine) async -> Network.Kind {
    var reason = Prerequisites.whyNoGuests
    if reason == nil {
      do {
        await Network.removeLeftovers()
        try await Network.temporary { try await $0.node("probe").limit(megabitsPerSecond: link) }
        return .namespaces
      } catch {
        let detail = (error as? LabError).map { $0.logTail.isEmpty ? $0.message : $0.logTail }
        let line = (detail ?? "\(error)").prefix { !$0.isNewline }
        reason = "ip and tc cannot create a limited link: \(line)"
      }
    }
    progress.note("Running on loopback, with the project's own pNFS client in place of Linux's.")
    progress.note("Reason: \(reason ?? "")")
    return .loopback
  }

  /// - Returns: whether every result was correct.
  private func demonstrate(
    _ workload: Workload, on network: Network, _ progress: ProgressLine
  ) async throws -> Bool {
    progress.note("Starting the MDS and the clients")
    let bed = try await TestBed(on: network, nodeCount: nodes, linkMegabits: link, workload)
    var report = Report(
      workload: workload, python: bed.python, clientCount: nodes, network: network.kind,
      linkMegabits: link,
      build: ProcessInfo.processInfo.environment["P2PNFS_BUILD"])
    let passes: KeyValuePairs<Pass.Kind, String> = [
      .plain: "Pass 1 of 3: no peers, so the server sends everything",
      .cold: "Pass 2 of 3: cold peers, which start with empty caches",
      .warm: "Pass 3 of 3: warm peers",
    ]
    for (kind, announcement) in passes {
      progress.note(announcement)
      if kind == .cold { try await bed.startPeers() }
      report.passes.append(try await bed.readFiles(kind, progress))
      if let pass = try await bed.startPython(kind, progress) { report.pythonPasses.append(pass) }
    }
    let text = json ? try report.json() : report.table()
    try FileHandle.standardOutput.write(contentsOf: Data((text + "\n").utf8))
    if keep { try await Prompt(bed: bed, progress: progress).run() }
    return report.allMatch
  }
}

import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import LoadGenerator
import Terminal

/// Benchmarks the MDS and the peer against other NFS servers on this machine.
struct CompareCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "compare",
    abstract: "Compare p2pnfs with nfs-ganesha and a C reference server under the same loads.",
    discussion: """
      Starts a metadata server, a peer, a minimal C server that only serves READs from memory, \
      and nfs-ganesha. All run on one network node and serve the same files. \
      Each result is the median of several rounds in which the servers take turns. If a result is \
      worse than in --baseline by more than the noise of both reports, the regression is printed \
      and the exit status is 1.

      The key "paths" selects a file that is read once straight from the MDS, through cold peers \
      and from a peer's disk, next to a C chain that does the same work per byte. The key \
      "storm-floor" selects such a chain of four peers.
      """)

  @Option(help: "Run only benchmarks whose key has this prefix. May be repeated.")
  var only: [String] = []

  @Option(help: "The number of rounds per server and load.")
  var rounds = 5

  @Option(help: "The duration of each round, in seconds.")
  var seconds = 0.5

  @Option(help: "Size of the file that is read, in MiB.")
  var megabytes = 64

  @Option(help: "Size of the file for paths and storm-floor, in MiB.")
  var pathMegabytes = 1024

  @Option(help: "The p2pnfsd of another build, whose paths are measured in turn with this one's.")
  var otherDaemon: String?

  @Option(help: "The size of the peer's memory cache of decompressed blocks.")
  var memory = "256MiB"

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  @Option(help: "Write an HTML page with charts to this file.")
  var html: String?

  @Option(help: "Show the changes since this report, written earlier with --json.")
  var baseline: String?

  func validate() throws {
    try check("rounds", rounds, 1...1000)
    guard seconds > 0, seconds <= 3600 else {
      throw ValidationError(
        "--seconds: invalid value \(seconds), expected more than 0, at most 3600")
    }
    try check("megabytes", megabytes, 2...65536)
    try check("path-megabytes", pathMegabytes, 2...65536)
  }

  func run() async throws {
    try OutputFile.check(json, html)
    let progress = ProgressLine()
    let former = try baseline.map {
      try ComparisonReport(json: Array(Data(contentsOf: URL(filePath: $0))))
    }
    let work = Task { try await measure(progress) }
    let interrupt = Interrupt { work.cancel() }
    let result = await work.result
    if interrupt.hasFired { throw ExitCode(130) }
    let report: ComparisonReport
    do {
      report = try result.get()
    } catch {
      progress.note("compare: \(error)")
      throw ExitCode(1)
    }
    print(report.text)
    if let json { try Data(report.json()).write(to: URL(filePath: json)) }
    if let html { try Data(ComparisonPage(report).html.utf8).write(to: URL(filePath: html)) }
    guard let former else { return }
    let changes = report.changes(since: former)
    print(changes.isEmpty ? "\nNo significant change since \(baseline ?? "")." : "")
    for change in changes { print(change.text) }
    if changes.contains(where: \.isWorse) { throw ExitCode(1) }
  }

  private func isWanted(_ key: String) -> Bool {
    only.isEmpty || only.contains { key.hasPrefix($0) }
  }

  private func measure(
    _ item: ComparisonCase, at site: CompareSite, _ verifier: UInt64, _ progress: ProgressLine
  ) async throws -> ComparedFigure {
    try Task.checkCancellation()
    progress.note(item.title)
    let rounds = rounds
    return try await site.node.inside { try item.measure(rounds: rounds, verifier: verifier) }
  }

  /// Measures memory use and the overhead of idle clients and large data sets. The key "costs"
  /// selects these benchmarks.
  private func costs(
    _ site: CompareSite, restBytes: Int, verifier: UInt64
  ) async throws -> [Figure] {
    guard isWanted("costs") else { return [] }
    var small = IndexCost(blockCount: 200_000)
    var large = IndexCost(blockCount: 2_000_000)
    let index = [
      Figure(
        "rest_bytes", "Peer, idle memory", Double(restBytes), .bytes, must: 62_914_560,
        aim: 41_943_040),
      Figure(
        "block_bytes", "Peer, memory per cached block", large.bytesPerBlock, .bytes, must: 64,
        aim: 48),
      Figure(
        "block_growth", "Peer, block lookup and decompression time, 2,000,000 vs 200,000 blocks",
        ratios: large.growth(over: &small, rounds: rounds), must: 1.2, aim: 1.05),
    ]
    let steady = CompareSuite(site: site, seconds: seconds).steady
    let rounds = rounds
    let server = ServerAddress(
      host: site.node.address, port: Int(site.peer.ready.nfs?.port ?? 0))
    let growth = GrowthCost(
      server: ServerAddress(host: site.node.address),
      directories: (CompareSite.exportPath + "/small", CompareSite.exportPath + "/large"),
      seconds: seconds, verifier: verifier)
    return index
      + (try await site.node.inside {
        // A p99 is noisier than a mean.
        try steady.idleCost(clientCount: 1000, at: server, rounds: 2 * rounds, verifier: verifier)
          + growth.measure(rounds: rounds)
      })
  }

  private func measure(_ progress: ProgressLine) async throws -> ComparisonReport {
    await Network.removeLeftovers()
    let verifier = UInt64.random(in: 1...(.max))
    var report = ComparisonReport(
      coreCount: ProcessInfo.processInfo.activeProcessorCount, figures: [])
    // These benchmarks start their own servers.
    if only.isEmpty || !Set(only).isSubset(of: ["cold", "paths", "storm-floor"]) {
      (report.figures, report.costs) = try await Network.temporary { network in
        try await measure(on: network, verifier, progress)
      }
    }
    report.costs += try await coldCosts(verifier: verifier, progress)
    guard isWanted("paths") || isWanted("storm-floor") else { return report }
    try await Network.temporary { network in
      let paths = try ComparePaths(
        root: network.directory, megabytes: pathMegabytes, rounds: rounds, progress)
      if isWanted("paths") {
        try await paths.measure(other: otherDaemon, memory: memory, into: &report)
      }
      if isWanted("storm-floor") { report.details += try await paths.stormFloor() }
    }
    return report
  }

  private func measure(
    on network: Network, _ verifier: UInt64, _ progress: ProgressLine
  ) async throws -> (figures: [ComparedFigure], costs: [Figure]) {
    var site = try await CompareSite.prepare(
      on: network, megabytes: megabytes, fileCount: 1024, memory: memory, progress)
    if site.ganesha == nil {
      progress.note("nfs-ganesha is not available; skipping it. Tools/bench downloads it")
    }
    // Computed, because some benchmarks restart the peer.
    var suite: CompareSuite { CompareSuite(site: site, seconds: seconds) }
    let restBytes = ServerProcess(pid: site.peer.pid).residentBytes
    var figures: [ComparedFigure] = []
    for item in suite.cases where isWanted(item.key) {
      figures.append(try await measure(item, at: site, verifier, progress))
    }
    if isWanted("ds-tail") || isWanted("costs") {
      try await site.restartPeer(
        megabytes: megabytes, memory: memory, prefix: ProcessorSplit().startsOnOthers)
    }
    if isWanted("ds-tail") {
      figures.append(try await measure(suite.steady, at: site, verifier, progress))
    }
    progress.note("Memory, idle clients and scaling")
    var costs = try await costs(site, restBytes: restBytes, verifier: verifier)
    if isWanted("ds-disk") {
      // A first pass fills the cache. The blocks are on disk once the peer has exited.
      _ = try await measure(suite.packed, at: site, verifier &+ 1, progress)
      // Restart with the minimum memory cache, so that blocks are read from the disk cache.
      try await site.restartPeer(megabytes: megabytes, memory: "1MiB")
      figures.append(try await measure(suite.packed, at: site, verifier, progress))
      costs.append(try DecompressionCost(path: site.root + "/packed").measure(rounds: rounds))
    }
    return (figures, costs)
  }

  private func coldCosts(verifier: UInt64, _ progress: ProgressLine) async throws -> [Figure] {
    guard isWanted("cold") else { return [] }
    progress.note("Uncached files through a peer with an empty cache")
    return try await Network.temporary { try await ColdSite.measure(on: $0, verifier: verifier) }
  }
}

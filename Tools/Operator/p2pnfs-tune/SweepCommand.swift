import ArgumentParser
import Commands
import Foundation
import Placement
import Settings
import Simulation
import Support
import Terminal

/// A search for better settings in simulation.
struct SweepCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sweep",
    abstract: "Search for the best settings for a workload and estimate the gain from each.",
    discussion: """
      Settings are varied one at a time. All candidate values run on a few seeds, and the better \
      half continues on more. A change is accepted if it is better on the same seeds with 95% \
      confidence, and is recommended if it is also better on seeds that the search did not use. \
      The output is a configuration section with a reason and the expected gain for each line.

      The search varies the 'placement' keys (except min_file_bytes, first_read_bytes, \
      client_hysteresis and direct_load, whose gains are not simulated), cache.block_bytes, \
      and cache.bytes if you pass --cache-bytes. \
      The protocol fixes a chunk at four blocks; --chunk-blocks estimates the effect of \
      other sizes. The search does not vary memory_bytes, disk speed, read-ahead or gossip, which \
      are either not simulated or constant in this version.

      Metrics for --minimize and --limit:
        makespan    seconds from the first reader's start to the last one's end
        egress      bytes sent by the metadata server / distinct bytes read
        cross-rack  bytes on the busiest inter-rack link / the minimum required
        imbalance   the largest upload volume of a peer / the mean
        p99         p99 read latency, in seconds
      """)

  @Argument(help: "Scenario files, or recordings.", completion: .file())
  var scenarios: [String]

  @Option(help: "The metric to minimize: makespan, egress, cross-rack, imbalance or p99.")
  var minimize = TuningMetric.makespan

  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp(
      "Upper limits for other metrics, such as 'egress<=1.05'.", valueName: "FIGURE<=NUMBER"))
  var limit: [TuningLimit] = []

  @Option(
    help: ArgumentHelp(
      "The policy that nodes run now. (default: built-in settings)", valueName: "FILE"),
    completion: .file())
  var policy: String?

  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp(
      "Candidate disk cache sizes. The smallest is taken as the current size.", valueName: "SIZE"))
  var cacheBytes: [String] = []

  @Option(
    parsing: .upToNextOption,
    help: ArgumentHelp(
      "Chunk sizes in blocks, 1 to 32, to compare with the fixed size of 4.",
      valueName: "NUMBER"))
  var chunkBlocks: [Int] = []

  @Option(help: "The number of seeds per scenario, 2 to 100. More seeds detect smaller gains.")
  var seeds = 8

  @Option(help: "The first seed.")
  var seed: UInt64 = 1

  @Option(help: "The approximate limit on the number of simulated runs.")
  var maxRuns = 2000

  @Option(help: "The approximate time limit, in minutes.")
  var maxMinutes = 60.0

  @Option(
    name: .shortAndLong,
    help: ArgumentHelp("Write the section to this file instead of printing it.", valueName: "FILE"),
    completion: .file())
  var output: String?

  func validate() throws {
    if scenarios.isEmpty { throw ValidationError("expected at least one scenario file") }
    try check("seeds", seeds, 2...100)
    try check("max-runs", maxRuns, 1...10_000_000)
    try check("max-minutes", maxMinutes, 0.01...100_000)
    for size in chunkBlocks { try check("chunk-blocks", size, 1...32) }
    _ = try cacheSizes()
  }

  private func cacheSizes() throws -> [Int] {
    try cacheBytes.map { text in
      guard let size = ByteSize(text), size.bytes >= 16 << 20 else {
        throw ValidationError(
          "--cache-bytes: invalid value \(text), expected a size of at least 16MiB")
      }
      return size.bytes
    }
  }

  func run() async throws {
    let output = output.map { OutputFile(path: $0) }
    try output?.check()
    let loaded = try scenarios.map { file in try configured(Scenario.load(file: file)) }
    if loaded.contains(where: { $0.topology.racks.count == 1 }),
      ([minimize] + limit.map(\.metric)).contains(.crossRack)
    {
      throw ValidationError("cross-rack: expected scenarios with more than one rack")
    }
    let start = try policy.map { file in try configured(PolicyFile.load(file: file)) }
    let plan = SimulationSweep(
      loaded, minimize: minimize, limits: limit, start: start ?? PolicyFile(policy: Policy()),
      cacheSizes: try cacheSizes(), chunkSizes: chunkBlocks, seed: seed)
    let caseCount = seeds * loaded.count
    var sweep = Sweep(knobs: plan.knobs, caseCount: caseCount)
    var reports: [Sweep.Run: StormReport] = [:]
    let runs = SimulatedRuns(ProgressLine())
    let findings = await sweep.search { batch in
      // Reserve a quarter of the budget for confirming the findings.
      let part = batch.knob == nil ? 1 : 0.75
      guard Double(reports.count + batch.runs.count) <= part * Double(maxRuns),
        runs.seconds < part * 60 * maxMinutes
      else { return nil }
      let results = await runs(
        batch.runs, ahead: batch.runsAhead, title: batch.knob ?? "confirming"
      ) { run, part in plan.report(run, watch: part) }
      for (run, report) in zip(batch.runs, results) { reports[run] = report }
      return results.map(plan.outcome)
    }
    runs.progress.clear()
    let recommendation = Recommendation(plan, findings, reports, caseCount: caseCount)
    let yaml = recommendation.yaml
    do {
      try output?.write(yaml.utf8)
    } catch {
      // The search may have taken an hour, so do not lose its result.
      print(yaml, terminator: "")
      throw error
    }
    if output == nil { print(yaml, terminator: "") }
    guard recommendation.brokenLimits.isEmpty else {
      printError("p2pnfs-tune: found no settings that satisfy every limit")
      throw Exit.failed
    }
  }
}

extension TuningMetric: ExpressibleByArgument {}

extension TuningLimit: ExpressibleByArgument {
  /// Parses a limit such as `egress<=1.1`.
  public init?(argument: String) { self.init(argument) }
}

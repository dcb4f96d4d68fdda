import ArgumentParser
import Commands
import Foundation
import Placement
import Settings
import Simulation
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

      The search varies turn_length, upload_slots, hedge_after, origin_slots and \
      cache.block_bytes. It refuses a recording that the simulator does not \
      reproduce. For a live cluster, use 'p2pnfs-tune advise'.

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
      "The policy that nodes run now. (default: the scenario's)", valueName: "FILE"),
    completion: .file())
  var policy: String?

  @Option(
    help: ArgumentHelp(
      "The least gain of a change. One below the default is within the simulator's error.",
      valueName: "PERCENT"))
  var leastGain = 20.0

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
    try check("least-gain", leastGain, 0.1...99)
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
      seed: seed)
    let runs = SimulatedRuns(ProgressLine())
    for (file, scenario) in zip(scenarios, loaded) {
      guard let replay = await runs.replay(scenario), !replay.isFaithful else { continue }
      printError("\(programName): \(file): \(replay.text)")
      throw Exit.failed
    }
    let recommendation = await runs.search(
      plan, seeds: seeds, leastGain: leastGain / 100, maxRuns: maxRuns, maxMinutes: maxMinutes)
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

import ArgumentParser
import Commands
import Foundation
import Placement
import Settings
import Simulation
import Swarm
import Terminal

/// Simulates a boot storm with a virtual clock.
struct SimulateCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "simulate",
    abstract: "Run scenarios with the daemons' real logic on a simulated network.",
    discussion: """
      A scenario is a YAML file that describes nodes, links, files, readers and scheduled faults. \
      The example storm-16.yml documents every key; it is in \
      Tests/Tools/SimulationTests/Scenarios and is installed in \
      /usr/share/doc/p2pnfs/examples/scenarios. The output of 'record' is also a scenario. \
      The same scenario, seed and settings give identical results on any machine.

      With --policy, each policy file gets a column next to the defaults. A policy file is either \
      a node's complete configuration, or a YAML file with only its 'placement' section and, to \
      vary block_bytes or bytes, its 'cache' section. For a recording, the defaults are the \
      settings that the cluster ran, and the output compares the simulated time with the real one.
      """)

  @Argument(help: "Scenario files, or recordings.", completion: .file())
  var scenarios: [String]

  @Option(
    name: .customLong("policy"), parsing: .upToNextOption,
    help: ArgumentHelp("Compare these policies with the defaults.", valueName: "FILE"),
    completion: .file())
  var policies: [String] = []

  @Option(help: "Run only this seed. (default: the seeds that the scenario lists)")
  var seed: UInt64?

  @Option(
    help: ArgumentHelp(
      "Switch off a heuristic to measure what it gains. May be repeated.", valueName: "HEURISTIC"))
  var without: [Heuristic] = []

  @Flag(help: "Print the results as a JSON array with one object per run.")
  var json = false

  @Option(
    help: "Write every event of the last run to this file, one per line.", completion: .file())
  var trace: String?

  func validate() throws {
    if scenarios.isEmpty { throw ValidationError("expected at least one scenario file") }
    if trace != nil, !policies.isEmpty {
      throw ValidationError("--trace cannot be combined with --policy")
    }
  }

  func run() async throws {
    let policies = try [TriedPolicy()] + policies.map(TriedPolicy.init(file:))
    let runs = SimulatedRuns(ProgressLine())
    var results: [SimulatedRun] = []
    for file in scenarios {
      let scenario = try configured(Scenario.load(file: file))
      let seeds = seed.map { [$0] } ?? scenario.seeds
      let text = try trace.map { try TraceText(path: $0) }
      let items = policies.flatMap { policy in seeds.map { (policy, $0) } }
      if let text {
        // Run sequentially, because all runs write to one trace file.
        for (policy, seed) in items {
          results.append(
            SimulatedRun(scenario, file, policy, seed, without: without, text: text) { part in
              runs.progress.show("\(file), seed \(seed): \(Int(100 * part)) % done")
            })
        }
        try text.flush()
      } else {
        results += await runs(items, title: file) { [without] item, part in
          SimulatedRun(scenario, file, item.0, item.1, without: without, text: nil, part)
        }
      }
      runs.progress.clear()
      guard !json else { continue }
      show(results.suffix(items.count), policies, scenario, file)
      let seconds = results.suffix(items.count).first?.report.makespanSeconds
      if let replay = Replay(scenario, simulatedSeconds: seconds) { print(replay.text) }
    }
    if json { try printJSON(results) }
    if results.contains(where: { !$0.report.isComplete }) { throw Exit.failed }
  }

  private func show(
    _ results: ArraySlice<SimulatedRun>, _ policies: [TriedPolicy], _ scenario: Scenario,
    _ file: String
  ) {
    guard policies.count > 1 else {
      for run in results { print(run.table + "\n") }
      return
    }
    let columns = policies.map { policy in
      PolicyTable.Column(
        name: policy.name, reports: results.filter { $0.policy == policy.name }.map(\.report))
    }
    let suffix = results.first?.titleSuffix ?? ""
    print("\(scenario.title.isEmpty ? file : scenario.title)\(suffix)")
    print(PolicyTable(columns).text + "\n")
  }
}

extension Heuristic: ExpressibleByArgument {}

/// A policy with its display name.
struct TriedPolicy: Sendable {
  var name = "defaults"
  var settings = PolicyFile(policy: Policy())

  init() {}

  /// Loads a policy file. Prints the error and exits if the file is invalid.
  init(file: String) throws {
    settings = try configured(PolicyFile.load(file: file))
    let name = file.split(separator: "/").last.map(String.init) ?? file
    self.name = name.hasSuffix(".yml") ? String(name.dropLast(4)) : name
  }
}

/// Loads a file. If it is invalid, prints the error and exits.
func configured<Value>(_ load: @autoclosure () throws -> Value) throws -> Value {
  do {
    return try load()
  } catch {
    printError("\(error)")
    throw Exit.configuration
  }
}

/// Prints a value as JSON with sorted keys.
func printJSON(_ value: some Encodable) throws {
  let encoder = JSONEncoder()
  encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
  print(String(decoding: try encoder.encode(value), as: UTF8.self))
}

/// One simulated run and its results.
struct SimulatedRun: Encodable {
  /// The scenario's file name, as given on the command line.
  var scenario: String
  var title: String
  var seed: UInt64
  /// `defaults`, or the name of the policy file.
  var policy: String
  /// The names of the heuristics that were switched off.
  var without: [String]
  var report: StormReport
  /// The real time of a recording.
  var recordedSeconds: Double?
  /// The number of events in the run. Identical runs have the same count and digest.
  var eventCount: Int
  var traceDigest: String
  /// The wall-clock time that the simulation took.
  var wallSeconds: Double

  init(
    _ scenario: Scenario, _ file: String, _ tried: TriedPolicy, _ seed: UInt64,
    without disabled: [Heuristic] = [], text: TraceText?, _ part: (Double) -> Void
  ) {
    let started = ContinuousClock.now
    let workload = Workload(scenario.with(tried.settings), seed: seed)
    let (cluster, counters) = workload.run(
      tried.settings.policy, without: Set(disabled), text: text, part: part)
    self.scenario = file
    title = scenario.title
    self.seed = seed
    policy = tried.name
    without = Set(disabled).map(\.rawValue).sorted()
    report = StormReport(counters)
    recordedSeconds = scenario.recordedSeconds
    eventCount = cluster.trace.eventCount
    traceDigest = String(cluster.trace.digest, radix: 16)
    wallSeconds = (ContinuousClock.now - started) / .seconds(1)
  }

  var titleSuffix: String { without.isEmpty ? "" : ", without " + without.joined(separator: ", ") }

  var table: String {
    let run =
      "\(eventCount) events, trace \(traceDigest), "
      + String(format: "%.1f s of wall-clock time", wallSeconds)
    let heading = "\(title.isEmpty ? scenario : title), seed \(seed)\(titleSuffix)"
    return "\(heading)\n\(report.table)\n\(run)"
  }
}

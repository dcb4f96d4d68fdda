import ArgumentParser
import Commands
import Foundation
import Placement
import Settings
import Simulation
import Terminal

/// Measures how the failure of any one peer, at any time, affects a simulated boot storm.
struct FaultsCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "faults",
    abstract: "Simulate how the failure of one peer, at any time, affects a boot storm.",
    discussion: """
      Runs the scenario once unchanged, then repeatedly with one peer killed, paused or powered \
      off. Stalls are measured at the readers of all other peers, starting at the first failure, \
      which may be one that the scenario itself defines. The runs with the longest stalls are \
      printed as entries for the scenario's 'faults' list. Add one to the scenario to reproduce \
      that run with 'simulate' or 'report'.

      The exit status is 1 if a reader did not finish or stalled for longer than --stall.
      """)

  @Argument(help: "A scenario file, or a recording.", completion: .file())
  var scenario: String

  @Option(help: "The number of runs with an injected failure, 1 to 100000.")
  var runs = 60

  @Option(help: "The random seed. (default: the scenario's first seed)")
  var seed: UInt64?

  @Option(
    help: ArgumentHelp(
      "The policy that nodes run. (default: built-in settings)", valueName: "FILE"),
    completion: .file())
  var policy: String?

  @Option(help: ArgumentHelp("The longest acceptable reader stall.", valueName: "SECONDS"))
  var stall: Double?

  @Flag(help: "Print the results of every run as JSON.")
  var json = false

  private struct Document: Encodable {
    var seed: UInt64
    var undisturbed: StormReport
    var runs: [FaultSweep.Outcome]
  }

  func validate() throws {
    try check("runs", runs, 1...100_000)
    if let stall, !(stall > 0) {
      throw ValidationError("--stall: invalid value \(stall), expected above 0")
    }
  }

  func run() async throws {
    let scenario = try configured(Scenario.load(file: self.scenario))
    let given = try configured(policy.map(PolicyFile.load))
    let settings = given ?? PolicyFile(policy: Policy())
    let seed = seed ?? scenario.seeds[0]
    let simulated = SimulatedRuns(ProgressLine())
    let first = await simulated([scenario], ahead: runs, title: self.scenario) { scenario, part in
      FaultSweep(scenario.with(settings), policy: settings.policy, seed: seed, part: part)
    }
    simulated.progress.clear()
    guard let sweep = first[0] else {
      let text = "\(self.scenario): readers do not finish even without a failure; run 'simulate'\n"
      FileHandle.standardError.write(Data(text.utf8))
      throw Exit.failed
    }
    let outcomes = await simulated(sweep.trials(runs), title: self.scenario, sweep.run)
    simulated.progress.clear()
    if json {
      try printJSON(Document(seed: seed, undisturbed: sweep.undisturbed, runs: outcomes))
    } else {
      print("\(scenario.title.isEmpty ? self.scenario : scenario.title), seed \(seed)")
      show(outcomes, of: sweep)
    }
    if outcomes.contains(where: { !$0.report.isComplete || $0.stallSeconds > stall ?? .infinity }) {
      throw Exit.failed
    }
  }

  private func show(_ outcomes: [FaultSweep.Outcome], of sweep: FaultSweep) {
    print(TextTable.lines(sweep.rows(outcomes)).joined(separator: "\n"))
    print("\nLongest stalls:")
    for outcome in outcomes.sorted(by: { $0.stallSeconds > $1.stallSeconds }).prefix(3) {
      print("  - \(outcome.trial.entry)  # \(Text.seconds(outcome.stallSeconds))")
    }
    let incomplete = outcomes.filter { !$0.report.isComplete }
    guard !incomplete.isEmpty else { return }
    print("\nRuns in which a reader did not finish within the scenario's time limit:")
    for outcome in incomplete { print("  - \(outcome.trial.entry)") }
  }
}

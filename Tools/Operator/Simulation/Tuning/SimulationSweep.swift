import Placement
import Settings
import Support
import Swarm

/// The definition of a ``Sweep`` over simulations: scenarios, a metric to minimize, and limits on
/// other metrics.
public struct SimulationSweep: Sendable {
  public var scenarios: [Scenario]
  public var objective: TuningMetric
  public var limits: [TuningLimit]
  /// The settings that nodes currently use.
  public var start: PolicyFile
  /// The seed of the first case. Later cases use consecutive seeds.
  public var seed: UInt64
  /// The settings to vary, named by their configuration keys.
  public let knobs: [Sweep.Knob]

  static let blockKey = "cache.block_bytes"

  /// Defines a search that starts from the first scenario's settings, with `start` on top.
  public init(
    _ scenarios: [Scenario], minimize objective: TuningMetric = .makespan,
    limits: [TuningLimit] = [], start: PolicyFile = PolicyFile(policy: Policy()), seed: UInt64 = 1
  ) {
    self.scenarios = scenarios.map(\.withJitter)
    self.objective = objective
    self.limits = limits
    self.start = start
    self.seed = seed
    let policy = start.policy.over(scenarios.first?.policy ?? Policy()).over(.defaults)
    var knobs = Policy.Knob.allCases.filter { !$0.ladder.isEmpty }.map { knob in
      Sweep.Knob(name: knob.name, ladder: knob.ladder, start: policy[knob] ?? 0)
    }
    if scenarios.allSatisfy({ $0.peers.count < Policy.largeZonePeers }) {
      knobs.removeAll { $0.name == Policy.fields.turnLength.knob.name }
    }
    let sizes = (16...20).map { 1 << $0 }.filter { size in scenarios.allSatisfy { $0.models(size) }
    }
    knobs.append(
      Sweep.Knob(
        name: Self.blockKey, ladder: sizes.map(Double.init),
        start: Double(start.blockBytes ?? scenarios.first?.files.blockBytes ?? 256 << 10)))
    self.knobs = knobs
  }

  /// The settings of a run.
  public func settings(_ valueIndices: [Int]) -> PolicyFile {
    var file = start
    for (knob, valueIndex) in zip(knobs, valueIndices) {
      let value = knob.values[valueIndex]
      switch knob.name {
      case Self.blockKey: file.blockBytes = Int(value)
      default:
        guard let field = Policy.Knob.allCases.first(where: { $0.name == knob.name }) else {
          continue
        }
        file.policy[field] = value
      }
    }
    return file
  }

  /// Returns the run of a case with the current settings.
  public func unchangedRun(_ testCase: Int) -> Sweep.Run {
    Sweep.Run(valueIndices: knobs.map(\.start), testCase: testCase)
  }

  /// Performs a run. A case is one scenario with one seed.
  /// - Parameter watch: called periodically with the completed fraction.
  public func report(_ run: Sweep.Run, watch: (Double) -> Void = { _ in }) -> StormReport {
    let (round, index) = run.testCase.quotientAndRemainder(dividingBy: scenarios.count)
    let settings = settings(run.valueIndices)
    let workload = Workload(
      scenarios[index].with(settings), seed: seed &+ UInt64(truncatingIfNeeded: round))
    return StormReport(workload.run(settings.policy, part: watch).counters)
  }

  /// Converts a run's report into its cost and limit excess.
  public func outcome(_ report: StormReport) -> Sweep.Outcome {
    // Rank an unfinished run below every finished one.
    guard report.makespanSeconds != nil else {
      return Sweep.Outcome(cost: 1e9, excess: .infinity)
    }
    return Sweep.Outcome(
      cost: max(1e-6, objective.value(report) ?? 0),
      excess: limits.map { $0.excess(report) }.max() ?? 0)
  }
}

extension Scenario {
  /// Whether the simulation can judge a block size. Without CPU costs, smaller blocks always seem
  /// better, so those below the default count only on links that take 10 ms for each.
  fileprivate func models(_ blockBytes: Int) -> Bool {
    blockBytes >= 256 << 10
      || topology.nodes.allSatisfy {
        $0.processor != nil || $0.link.down ?? .max <= 100 * blockBytes
      }
  }

  /// This scenario with jitter of 10% of the latency, if it has none. Without any randomness, as in
  /// a recording, all seeds would give the same run and the confidence intervals would be
  /// meaningless.
  fileprivate var withJitter: Scenario {
    var scenario = self
    if topology.jitter == Topology.noJitter {
      scenario.topology.jitter = topology.latency.map { $0 / 10 }
    }
    return scenario
  }
}

extension Sweep.Knob {
  /// Creates a knob whose candidate values include the current one.
  init(name: String, ladder: [Double], start: Double) {
    let values = Set(ladder + [start]).sorted()
    self.init(name: name, values: values, start: values.firstIndex(of: start) ?? 0)
  }
}

extension Policy.Knob {
  /// The candidate values, or none if the setting has no effect in simulation.
  fileprivate var ladder: [Double] {
    switch self {
    case Policy.fields.turnLength.knob: [8, 12, 16, 24, 256]
    case Policy.fields.uploadSlots.knob: [1, 2, 4, 6, 8, 16]
    case Policy.fields.hedgeAfter.knob: [0.1, 0.2, 0.3, 0.6, 1.2]
    case Policy.fields.originSlots.knob: [2, 4, 6, 12, 24]
    // Each simulated reader has a peer on its own node, which is always preferred. The simulator
    // shows the copies that direct reads cost, but not the CPU time that they save.
    default: []
    }
  }
}

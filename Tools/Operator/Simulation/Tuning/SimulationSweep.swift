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
  static let cacheKey = "cache.bytes"
  /// The chunk size, which the protocol fixes and which is not a configuration key.
  static let chunkKey = "chunk_blocks"

  /// - Parameters:
  ///   - cacheSizes: candidate sizes in bytes, of which the smallest is the current one. If it is
  ///     empty, the cache size is not varied.
  ///   - chunkSizes: sizes in blocks, 1 to 32, to compare with the protocol's.
  public init(
    _ scenarios: [Scenario], minimize objective: TuningMetric, limits: [TuningLimit],
    start: PolicyFile, cacheSizes: [Int], chunkSizes: [Int] = [], seed: UInt64
  ) {
    self.scenarios = scenarios.map(\.withJitter)
    self.objective = objective
    self.limits = limits
    self.start = start
    self.seed = seed
    let policy = start.policy.over(.defaults)
    var knobs = Policy.Knob.allCases.filter { !$0.ladder.isEmpty }.map { knob in
      Sweep.Knob(name: knob.name, ladder: knob.ladder, start: policy[knob] ?? 0)
    }
    if scenarios.allSatisfy({ $0.topology.racks.count == 1 }) {
      let ofRacks = [Policy.fields.tierCost.knob, Policy.fields.uploadSlotsFar.knob].map(\.name)
      knobs.removeAll { ofRacks.contains($0.name) }
    }
    if scenarios.allSatisfy({ $0.peers.count < Policy.largeZonePeers }) {
      knobs.removeAll { $0.name == Policy.fields.turnLength.knob.name }
    }
    knobs.append(
      Sweep.Knob(
        name: Self.blockKey, ladder: (16...20).map { Double(1 << $0) },
        start: Double(start.blockBytes ?? scenarios.first?.files.blockBytes ?? 256 << 10)))
    if let smallest = cacheSizes.min() {
      knobs.append(
        Sweep.Knob(
          name: Self.cacheKey, ladder: cacheSizes.map(Double.init), start: Double(smallest)))
    }
    if !chunkSizes.isEmpty {
      knobs.append(
        Sweep.Knob(
          name: Self.chunkKey, ladder: chunkSizes.map(Double.init),
          start: Double(Chunk.blockCount)))
    }
    self.knobs = knobs
  }

  /// The settings of a run.
  public func settings(_ valueIndices: [Int]) -> PolicyFile {
    var file = start
    for (knob, valueIndex) in zip(knobs, valueIndices) {
      let value = knob.values[valueIndex]
      switch knob.name {
      case Self.blockKey: file.blockBytes = Int(value)
      case Self.cacheKey: file.cacheBytes = Int(value)
      default:
        guard let field = Policy.Knob.allCases.first(where: { $0.name == knob.name }) else {
          continue
        }
        file.policy[field] = value
      }
    }
    return file
  }

  /// Performs a run. A case is one scenario with one seed.
  /// - Parameter watch: called periodically with the completed fraction.
  public func report(_ run: Sweep.Run, watch: (Double) -> Void = { _ in }) -> StormReport {
    let (round, index) = run.testCase.quotientAndRemainder(dividingBy: scenarios.count)
    let settings = settings(run.valueIndices)
    let workload = Workload(
      scenarios[index].with(settings), seed: seed &+ UInt64(truncatingIfNeeded: round))
    let chunk = zip(knobs, run.valueIndices).first { $0.0.name == Self.chunkKey }
    let (_, counters) = workload.run(
      settings.policy, chunkBlocks: chunk.map { UInt32($0.values[$1]) } ?? Chunk.blockCount,
      part: watch)
    return StormReport(counters)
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
    case Policy.fields.fanoutCost.knob: [0, 2, 5, 10, 20, 50]
    case Policy.fields.tierCost.knob: [0, 10, 40, 160]
    case Policy.fields.turnLength.knob: [8, 12, 16, 24, 256]
    case Policy.fields.uploadSlots.knob: [1, 2, 4, 6, 8, 16]
    case Policy.fields.uploadSlotsPerMember.knob: [1, 2, 4]
    case Policy.fields.uploadSlotsFar.knob: [1, 2, 4]
    case Policy.fields.hedgeAfter.knob: [0.1, 0.2, 0.3, 0.6, 1.2]
    case Policy.fields.hysteresis.knob: [2, 4, 8, 16]
    case Policy.fields.originSlots.knob: [2, 4, 6, 12, 24]
    case Policy.fields.originSlotsPerMember.knob: [1, 2, 3, 6]
    // Each simulated reader has a peer on its own node, which is always preferred. The simulator
    // shows the copies that direct reads cost, but not the CPU time that they save.
    default: []
    }
  }
}

import Simulation
import Testing

@Suite struct FaultSweepTests {
  private static let storm = """
    topology: {racks: 2, peers: 4, link: {up: 100Mbit, down: 100Mbit}}
    files:
      generate: {count: 2, min_size: 8MiB}
    readers: {read_ahead: 16MiB, in_flight: 64}

    """

  private func sweep(_ more: String = "") throws -> FaultSweep? {
    FaultSweep(try scenario(Self.storm + more), seed: 1)
  }

  @Test("a storm that does not finish without faults has no trials")
  func endless() throws {
    #expect(try sweep("limit: 100ms") == nil)
  }

  @Test("a storm whose late joiner does not finish has no trials")
  func lateJoiner() throws {
    #expect(try sweep("arrival: {late: [{whom: peer-8, at: 9900ms}]}\nlimit: 10s") == nil)
  }

  @Test("after any single failure, all other readers finish and stall under a second")
  func stalls() throws {
    let sweep = try #require(try sweep())
    let outcomes = sweep.trials(24).map { sweep.run($0) }
    for outcome in outcomes {
      #expect(outcome.report.isComplete && outcome.stallSeconds < 1, "\(outcome.trial.entry)")
      #expect(outcome.report.expectedCount == 7)
    }
    let head = ["median .. worst", "undisturbed", "kill (8)", "stop (8)", "power_off (8)"]
    #expect(sweep.rows(outcomes).first == head)
  }

  @Test("a trial's fault entry reproduces the run in a scenario")
  func entry() throws {
    let sweep = try #require(try sweep())
    for trial in sweep.trials(3) {
      let written = try scenario(Self.storm + "faults: [\(trial.entry)]")
      let report = StormReport(Workload(written, seed: 1).runWithExchange().counters)
      #expect(report == sweep.run(trial).report)
    }
  }
}

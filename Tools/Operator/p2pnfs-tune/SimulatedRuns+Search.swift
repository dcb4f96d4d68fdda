import Simulation
import Terminal

/// The real and the simulated time of a recording.
struct Replay {
  var recordedSeconds: Double
  /// Nil if the simulation did not finish.
  var simulatedSeconds: Double?

  /// Returns nil if the scenario is not a recording.
  init?(_ scenario: Scenario, simulatedSeconds: Double?) {
    guard let seconds = scenario.recordedSeconds else { return nil }
    recordedSeconds = seconds
    self.simulatedSeconds = simulatedSeconds
  }

  /// Whether the simulation reproduces the recording.
  var isFaithful: Bool { Scenario.tolerance.contains((simulatedSeconds ?? 0) / recordedSeconds) }

  var text: String {
    let simulated = simulatedSeconds.map { "takes \(Quantity.latency($0))" } ?? "does not finish"
    return "The reads took \(Quantity.latency(recordedSeconds)), and their simulation \(simulated)."
      + (isFaithful ? "" : " It does not reproduce them, so it cannot judge any setting.")
  }
}

extension SimulatedRuns {
  /// Returns the median makespan of three runs, or nil if one did not finish.
  func makespan(of scenario: Scenario, title: String) async -> Double? {
    let plan = SimulationSweep([scenario])
    let seconds = await self(Array(0..<3), title: title) { testCase, part in
      plan.report(plan.unchangedRun(testCase), watch: part).makespanSeconds ?? .infinity
    }.sorted()
    progress.clear()
    return seconds[2].isFinite ? seconds[1] : nil
  }

  /// Simulates a recording as it is. Returns nil for any other scenario.
  func replay(_ scenario: Scenario) async -> Replay? {
    guard scenario.recordedSeconds != nil else { return nil }
    return Replay(scenario, simulatedSeconds: await makespan(of: scenario, title: "replaying"))
  }

  /// Searches for settings that each lower the plan's metric by the fraction `leastGain`.
  func search(
    _ plan: SimulationSweep, seeds: Int, leastGain: Double, maxRuns: Int, maxMinutes: Double
  ) async -> Recommendation {
    let caseCount = seeds * plan.scenarios.count
    var sweep = Sweep(knobs: plan.knobs, caseCount: caseCount, leastGain: leastGain)
    var reports: [Sweep.Run: StormReport] = [:]
    let findings = await sweep.search { batch in
      // Reserve a quarter of the budget for confirming the findings.
      let part = batch.knob == nil ? 1 : 0.75
      guard Double(reports.count + batch.runs.count) <= part * Double(maxRuns),
        seconds < part * 60 * maxMinutes
      else { return nil }
      let results = await self(
        batch.runs, ahead: batch.runsAhead, title: batch.knob ?? "confirming"
      ) { run, part in plan.report(run, watch: part) }
      for (run, report) in zip(batch.runs, results) { reports[run] = report }
      return results.map(plan.outcome)
    }
    progress.clear()
    return Recommendation(plan, findings, reports, caseCount: caseCount)
  }
}

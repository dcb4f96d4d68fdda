import Testing

@testable import Simulation

/// Tests the search with synthetic cost functions.
@Suite struct SweepTests {
  private let knobs = [
    Sweep.Knob(name: "a", values: [1, 2, 3, 4, 5, 6], start: 1),
    Sweep.Knob(name: "b", values: [10, 20, 40, 80], start: 3),
    Sweep.Knob(name: "idle", values: [0, 1, 2], start: 0),
  ]

  /// Returns a noise factor with one part shared by all runs of a case and one part per run.
  private static func noise(_ run: Sweep.Run, shared: Double, local: Double) -> Double {
    var random = SeededGenerator(seed: UInt64(run.testCase))
    let common = 1 + shared * random.unit()
    let number = run.valueIndices.reduce(run.testCase + 1) { $0 &* 31 &+ $1 }
    var others = SeededGenerator(seed: UInt64(number))
    return common * (1 + local * (others.unit() - 0.5))
  }

  private func findings(
    caseCount: Int = 8, runLimit: Int = .max,
    _ outcome: @escaping ([Double], Sweep.Run) -> Sweep.Outcome
  ) async -> Sweep.Findings {
    var sweep = Sweep(knobs: knobs, caseCount: caseCount)
    var left = runLimit
    return await sweep.search { batch in
      left -= batch.runs.count
      guard left >= 0 else { return nil }
      return batch.runs.map { run in
        outcome(zip(run.valueIndices, knobs).map { $1.values[$0] }, run)
      }
    }
  }

  @Test("the best settings are found even if cases differ more than settings do")
  func bowl() async {
    let findings = await findings { values, run in
      let distance = abs(values[0] - 5) / 10 + abs(values[1] - 20) / 100
      return Sweep.Outcome(cost: (1 + distance) * Self.noise(run, shared: 3, local: 0.02))
    }
    #expect(findings.valueIndices == [4, 1, 0])
    #expect(findings.isComplete)
    #expect(findings.changes.map(\.knob) == [0, 1])
    #expect(findings.changes.map(\.to) == [5, 20])
    // The cost of 1.0 is 1.3 without the first change, 1.6 without the second, 1.9 without both.
    let gains = findings.changes.map(\.gain.mean) + [findings.gain?.mean ?? 0]
    for (gain, expected) in zip(gains, [0.231, 0.375, 0.474]) {
      #expect(abs(gain - expected) < 0.02, "\(gain)")
    }
  }

  @Test("noise alone never produces a recommendation", arguments: 0..<20)
  func luck(seed: Int) async {
    let findings = await findings { _, run in
      var run = run
      run.testCase += seed * 1000
      return Sweep.Outcome(cost: Self.noise(run, shared: 1, local: 0.2))
    }
    #expect(findings.valueIndices == knobs.map(\.start))
    #expect(findings.changes.isEmpty)
    #expect(findings.gain == nil)
  }

  @Test("only one of two redundant changes is recommended")
  func redundant() async {
    let findings = await findings { values, run in
      let isGood = values[0] >= 4 || values[1] <= 20
      return Sweep.Outcome(cost: (isGood ? 1 : 2) * Self.noise(run, shared: 1, local: 0.01))
    }
    #expect(findings.changes.count == 1)
  }

  @Test("settings that exceed a limit in any case are never recommended")
  func limit() async {
    let findings = await findings { values, run in
      Sweep.Outcome(cost: 10 - values[0], excess: values[0] > 4 && run.testCase == 3 ? 0.1 : 0)
    }
    #expect(findings.valueIndices == [3, 3, 0])
  }

  @Test("settings within a limit beat current ones that exceed it, at any cost")
  func withinLimit() async {
    let findings = await findings { values, _ in
      Sweep.Outcome(cost: values[0], excess: max(0, 4 - values[0]))
    }
    #expect(findings.valueIndices == [3, 3, 0])
    #expect(findings.excessBefore == 2)
    #expect(findings.excessAfter == 0)
  }

  @Test("an interrupted search recommends only confirmed changes")
  func stopped() async {
    for limit in 0..<60 {
      let findings = await findings(runLimit: limit) { values, run in
        Sweep.Outcome(cost: values[0] * Self.noise(run, shared: 1, local: 0.01))
      }
      #expect(!findings.isComplete)
      #expect(findings.valueIndices == knobs.map(\.start))
    }
  }

  @Test("no run is performed twice")
  func once() async {
    var sweep = Sweep(knobs: knobs, caseCount: 4)
    var seen: Set<Sweep.Run> = []
    _ = await sweep.search { batch in
      for run in batch.runs { #expect(seen.insert(run).inserted) }
      return batch.runs.map { Sweep.Outcome(cost: Double(10 + $0.valueIndices[0])) }
    }
    #expect(sweep.runCount == seen.count)
  }
}

@Suite struct IntervalTests {
  @Test("the confidence interval follows Student's t-distribution")
  func student() throws {
    let interval = try #require(Interval([1, 2, 3, 4, 5]))
    #expect(interval.mean == 3)
    #expect(abs(interval.high - (3 + 2.776 * (2.5 / 5).squareRoot())) < 1e-9)
    #expect(interval.excludesZero)
    #expect(Interval([-1, 1])?.excludesZero == false)
  }

  @Test("a single sample has no confidence interval")
  func one() { #expect(Interval([1]) == nil) }
}

import Placement
import Settings
import Testing

@testable import Simulation

@Suite struct SimulationSweepTests {
  private func sweep(_ name: String, fileBytes: Int = 4 << 20) throws -> SimulationSweep {
    var scenario = try Scenario.load(file: "\(scenarioFolder)/\(name).yml")
    scenario.files.generator = nil
    scenario.files.list = [FileSet.File(name: "a", bytes: fileBytes)]
    return SimulationSweep([scenario], seed: 7)
  }

  @Test("the search starts from the scenario's settings, and tries small blocks only on slow links")
  func knobs() throws {
    var scenario = try sweep("storm-16").scenarios[0]
    scenario.policy.uploadSlots = 3
    let plan = SimulationSweep([scenario])
    let settings = plan.settings(plan.knobs.map(\.start))
    #expect(settings.policy.over(.defaults) == scenario.policy.over(.defaults))
    #expect(settings.blockBytes == 256 << 10)
    #expect(plan.knobs.last?.values.first == Double(128 << 10))
  }

  @Test("a run depends on its settings and its case only")
  func runs() throws {
    let sweep = try sweep("storm-16")
    let start = sweep.knobs.map(\.start)
    let report = sweep.report(Sweep.Run(valueIndices: start, testCase: 3))
    #expect(report.finishedCount == 16)
    #expect(sweep.report(Sweep.Run(valueIndices: start, testCase: 3)) == report)
    #expect(sweep.outcome(report).cost == report.makespanSeconds)
  }

  @Test("a limit parses as a metric and a number")
  func limits() throws {
    let limit = try #require(TuningLimit("cross-rack<=1.25"))
    #expect(limit.metric == .crossRack && limit.value == 1.25)
    for text in ["egress", "egress<1", "egress<=0", "egress<=x", "speed<=1", "egress<=1<=2"] {
      #expect(TuningLimit(text) == nil, "\(text)")
    }
  }

  @Test("a recommendation is a valid file for the tools and the daemons")
  func recommendation() throws {
    let sweep = try sweep("two-racks")
    let start = sweep.knobs.map(\.start)
    var findings = Sweep.Findings(valueIndices: start)
    let gain = try #require(Interval([0.1, 0.12, 0.11]))
    for (place, knob) in sweep.knobs.enumerated() {
      let other = start[place] == 0 ? 1 : 0
      findings.valueIndices[place] = other
      findings.changes.append(
        Sweep.Change(
          knob: place, from: knob.values[start[place]], to: knob.values[other], gain: gain))
    }
    let yaml = Recommendation(sweep, findings, [:], caseCount: 3).yaml
    let file = try PolicyFile.read(Array(yaml.utf8), file: "found.yml")
    let expected = sweep.settings(findings.valueIndices)
    #expect(file.policy == expected.policy && file.blockBytes == expected.blockBytes)
    #expect(yaml.contains("by 11.0 % (8.5 to 13.5)"))
    findings.changes = []
    #expect(
      Recommendation(sweep, findings, [:], caseCount: 3).yaml
        .contains("# No change gives a significant improvement; keep the current settings."))
  }
}

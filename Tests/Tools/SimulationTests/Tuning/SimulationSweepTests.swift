import Placement
import Settings
import Testing

@testable import Simulation

@Suite struct SimulationSweepTests {
  private func sweep(
    _ name: String, fileBytes: Int = 4 << 20, cacheSizes: [Int] = [], chunkSizes: [Int] = []
  ) throws -> SimulationSweep {
    var scenario = try Scenario.load(file: "\(scenarioFolder)/\(name).yml")
    scenario.files.generator = nil
    scenario.files.list = [FileSet.File(name: "a", bytes: fileBytes)]
    return SimulationSweep(
      [scenario], minimize: .makespan, limits: [], start: PolicyFile(policy: Policy()),
      cacheSizes: cacheSizes, chunkSizes: chunkSizes, seed: 7)
  }

  @Test("the search starts from current settings and varies rack settings only with racks")
  func knobs() throws {
    let one = try sweep("storm-16")
    let settings = one.settings(one.knobs.map(\.start))
    #expect(settings.policy.over(.defaults) == .defaults)
    #expect(settings.blockBytes == 256 << 10)
    #expect(!one.knobs.contains { $0.name == "tier_cost" || $0.name == "cache.bytes" })
    let two = try sweep("two-racks", cacheSizes: [64 << 20, 32 << 20])
    #expect(two.knobs.contains { $0.name == "tier_cost" })
    #expect(two.settings(two.knobs.map(\.start)).cacheBytes == 32 << 20)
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

  @Test("other chunk sizes produce different runs in which all readers finish")
  func chunks() throws {
    let (sweep, usual) = (try sweep("storm-16", chunkSizes: [1, 32]), try sweep("storm-16"))
    #expect(sweep.knobs.last?.values == [1, 4, 32])
    let start = usual.knobs.map(\.start)
    let reports = (0..<3).map { sweep.report(Sweep.Run(valueIndices: start + [$0], testCase: 0)) }
    #expect(reports.allSatisfy { $0.finishedCount == 16 })
    #expect(reports[1] == usual.report(Sweep.Run(valueIndices: start, testCase: 0)))
    #expect(reports[0] != reports[1] && reports[2] != reports[1])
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
    let sweep = try sweep(
      "two-racks", fileBytes: 48 << 20, cacheSizes: [16 << 20, 32 << 20], chunkSizes: [8])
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
    #expect(file == sweep.settings(findings.valueIndices))
    #expect(yaml.contains("# These results use chunks of 8 blocks, not 4. Reduces makespan"))
    #expect(yaml.contains("by 11.0 % (8.5 to 13.5)"))
    findings.changes = []
    #expect(
      Recommendation(sweep, findings, [:], caseCount: 3).yaml
        .contains("# No change gives a significant improvement; keep the current settings."))
  }
}

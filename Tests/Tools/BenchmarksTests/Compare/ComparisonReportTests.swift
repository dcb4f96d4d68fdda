import Foundation
import Testing

@testable import Benchmarks
@testable import LoadGenerator

@Suite struct ComparisonReportTests {
  private static func server(_ name: String, _ turnsPerSecond: [Double]) -> ComparedMetric.Server {
    ComparedMetric.Server(
      name: name,
      runs: turnsPerSecond.map { value in
        var run = ComparedRun(
          LoadResult(
            turns: 1, bytes: 0, seconds: 1, allTurns: 100_000, allBytes: 0,
            latencies: LoadLatencies.empty, delays: 0),
          serverCPUSeconds: 0.5, peakBytes: 1 << 20)
        run.turnsPerSecond = value
        return run
      })
  }

  private static func report(ours: [Double], other: [Double]) -> ComparisonReport {
    var report = ComparisonReport(coreCount: 2)
    report.metrics = [
      ComparedMetric(
        "lookup", "LOOKUP <fast>", .turnsPerSecond,
        servers: [server("mds", ours), server("other", other)])
    ]
    return report
  }

  @Test("a ratio is the median of the per-round ratios, not the ratio of medians")
  func ratio() {
    let metric = Self.report(ours: [100, 300, 1000], other: [100, 100, 1000]).metrics[0]
    #expect(metric.ratio(of: { $0.turnsPerSecond }, over: metric.servers[1])?.median == 1)
  }

  @Test("a server without a result has no ratio")
  func missing() {
    let metric = Self.report(ours: [1], other: [0]).metrics[0]
    #expect(metric.ratio(of: { $0.turnsPerSecond }, over: metric.servers[1]) == nil)
  }

  @Test("the text has the ratios of the compared quantity and of CPU time")
  func text() {
    var report = Self.report(ours: [700], other: [100])
    report.metrics[0].servers[0].runs[0].serverCPUSeconds = 1.5
    #expect(report.text.contains("7.00 ±0%") && report.text.contains("3.00 ±0%"))
  }

  @Test("a single transfer has the same units as a load")
  func transfer() {
    let run = ComparedRun(byteCount: 2_000_000_000, seconds: 4, serverCPUSeconds: 6)
    #expect(run.bytesPerSecond == 5e8)
    #expect((2.999...3.001).contains(run.serverCPUSeconds))
  }

  @Test("the JSON has every run of every server")
  func json() throws {
    let encoder = JSONEncoder()
    encoder.outputFormatting = .sortedKeys
    let data = try encoder.encode(Self.report(ours: [1, 2], other: [3, 4]))
    let text = String(decoding: data, as: UTF8.self)
    #expect(text.hasPrefix(#"{"benchmark":"compare","coreCount":2,"details":[],"figures":[{"#))
    #expect(text.ranges(of: #""turnsPerSecond":"#).count == 4)
  }

  @Test("a pool costs as much as its busiest thread, and the text has the median round")
  func stages() {
    let rounds = [0.9, 0.3, 0.4].map { seconds in
      let times = [("loop", 0.1), ("writer", 0.25), ("loop", seconds)]
      return [SerialStages(daemon: "peer", kind: .thread, times: times)]
    }
    var report = ComparisonReport(coreCount: 2)
    report.stages = SerialStages.medians(rounds)
    #expect(report.stages.map(\.seconds) == [0.4])
    #expect(report.text.contains("0.400 loop, 0.250 writer"))
  }

  @Test("the page has a chart and escapes markup")
  func page() {
    let report = Self.report(ours: [100], other: [100])
    let page = ComparisonPage(report).html
    #expect(page.contains("<svg"))
    #expect(page.contains("LOOKUP &lt;fast&gt;"))
    #expect(!page.contains("<fast>"))
  }
}

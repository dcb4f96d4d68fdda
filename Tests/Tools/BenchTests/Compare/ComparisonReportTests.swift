import Testing

@testable import Benchmarks
@testable import LoadGenerator

@Suite struct ComparisonReportTests {
  private static func server(_ name: String, _ turnsPerSecond: [Double]) -> ComparedFigure.Server {
    ComparedFigure.Server(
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
    ComparisonReport(
      coreCount: 2,
      figures: [
        ComparedFigure(
          "lookup", "LOOKUP <fast>", .turnsPerSecond,
          servers: [server("mds", ours), server("other", other)],
          demands: [ComparedFigure.Demand(over: "other", must: 2, aim: 3)])
      ])
  }

  @Test("a ratio is the median of the per-round ratios, not the ratio of medians")
  func ratio() {
    let figure = Self.report(ours: [100, 300, 1000], other: [100, 100, 1000]).figures[0]
    #expect(figure.values(figure.demands[0]) == [1, 3, 1])
    #expect(Spread(figure.values(figure.demands[0]))?.median == 1)
  }

  @Test("a server that did not run has no ratio")
  func missing() {
    var figure = Self.report(ours: [1], other: [1]).figures[0]
    figure.servers.removeLast()
    #expect(figure.values(figure.demands[0]).isEmpty)
  }

  @Test("a machine that is faster for all servers shows no change")
  func fasterMachine() {
    let then = Self.report(ours: [200, 200, 200], other: [100, 100, 100])
    let now = Self.report(ours: [400, 400, 400], other: [200, 200, 200])
    #expect(now.changes(since: then).isEmpty)
  }

  @Test("a change beyond the noise is reported as better or worse")
  func changes() throws {
    let then = Self.report(ours: [200, 200, 200], other: [100, 100, 100])
    let now = Self.report(ours: [150, 150, 150], other: [100, 100, 100])
    let worse = try #require(now.changes(since: then).first)
    #expect(worse.isWorse)
    #expect(worse.factor == 0.75)
    #expect(then.changes(since: now).first?.isWorse == false)
    let noisy = Self.report(ours: [100, 150, 250], other: [100, 100, 100])
    #expect(noisy.changes(since: then).isEmpty)
  }

  @Test("costs that grew by more than their noise are reported")
  func costs() {
    let report = { (ratios: [Double], bytes: Double) in
      ComparisonReport(
        coreCount: 2, figures: [],
        costs: [Figure("a", "growth", ratios: ratios), Figure("b", "memory", bytes, .bytes)])
    }
    let then = report([1, 1, 1], 100)
    let changes = report([1.2, 1.2, 1.2], 150).changes(since: then)
    #expect(changes.filter(\.isWorse).map(\.title) == ["growth", "memory"])
    #expect(report([0.8, 1.2, 1.6], 110).changes(since: then).isEmpty)
  }

  @Test("a CPU time target is an upper limit, whatever the benchmark measures")
  func processorTime() {
    var figure = Self.report(ours: [100], other: [100]).figures[0]
    figure.servers[0].runs[0].serverCPUSeconds = 3
    figure.servers[1].runs[0].serverCPUSeconds = 1
    figure.demands = [.init(.cpuSeconds, over: figure.servers[1].name, must: 2, aim: 1)]
    #expect(figure.values(figure.demands[0]) == [3])
    #expect(ComparisonReport(coreCount: 2, figures: [figure]).text.contains("missed"))
  }

  @Test("a goal without a requirement is shown but cannot be missed")
  func goalOnly() {
    var report = Self.report(ours: [100], other: [100])
    report.figures[0].demands = [.init(over: "other", aim: 7)]
    #expect(report.text.contains("7.00") && !report.text.contains("missed"))
  }

  @Test("a single transfer has the same units as a load")
  func transfer() {
    let run = ComparedRun(byteCount: 2_000_000_000, seconds: 4, serverCPUSeconds: 6)
    #expect(run.bytesPerSecond == 5e8)
    #expect((2.999...3.001).contains(run.serverCPUSeconds))
  }

  @Test("a report round-trips through JSON")
  func json() throws {
    let report = Self.report(ours: [1, 2], other: [3, 4])
    #expect(try ComparisonReport(json: report.json()) == report)
  }

  @Test("the text marks missed targets, and the page has a chart and escapes markup")
  func presentation() {
    let report = Self.report(ours: [100], other: [100])
    #expect(report.text.contains("missed"))
    let page = ComparisonPage(report).html
    #expect(page.contains("<svg"))
    #expect(page.contains("LOOKUP &lt;fast&gt;"))
    #expect(!page.contains("<fast>"))
  }
}

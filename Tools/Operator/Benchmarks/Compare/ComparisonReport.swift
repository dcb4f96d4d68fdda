import LoadGenerator
import Terminal

/// The results of `p2pnfs-bench compare`.
public struct ComparisonReport: Encodable, Sendable {
  private let benchmark = "compare"
  /// The number of CPUs. Ratios are comparable between machines; absolute values are not.
  public var coreCount: Int
  public var metrics: [ComparedMetric] = []
  /// Values that explain the results.
  public var details: [Metric] = []
  /// The busiest threads, queues and locks on each data path.
  public var stages: [SerialStages] = []

  private enum CodingKeys: String, CodingKey {
    case benchmark, coreCount, details, stages
    case metrics = "figures"
  }

  public init(coreCount: Int) { self.coreCount = coreCount }

  /// The report as text: a table of each server's results, followed by the details.
  public var text: String {
    var rows = [
      [
        "", "server", "median", "ratio", "p50", "p99", "p99.9", "CPU s/GB or /100k", "ratio",
        "peak",
      ]
    ]
    for metric in metrics {
      for (index, server) in metric.servers.enumerated() {
        let cells = Self.cells(metric, server, hasRatios: index > 0)
        rows.append([index == 0 ? metric.title : "", server.name] + cells)
      }
    }
    var lines = TextTable.lines(rows)
    if metrics.contains(where: { $0.servers.count > 1 }) {
      lines.append(
        "A ratio is the first server's value over that row's, ± the noise of the rounds.")
    }
    if !stages.isEmpty { lines += [""] + SerialStages.table(stages) }
    if !details.isEmpty { lines += [""] + Metric.table(details) }
    return lines.joined(separator: "\n")
  }

  private static func cells(
    _ metric: ComparedMetric, _ server: ComparedMetric.Server, hasRatios: Bool
  ) -> [String] {
    func median(_ value: (ComparedRun) -> Double, _ format: (Double) -> String) -> String {
      Spread(server.runs.map(value).filter { $0 > 0 }).map { format($0.median) } ?? ""
    }
    func latency(_ value: (ComparedRun) -> Double) -> String {
      median(value) { Text.microseconds($0) }
    }
    func ratio(_ value: (ComparedRun) -> Double) -> String {
      guard hasRatios, let spread = metric.ratio(of: value, over: server) else { return "" }
      return
        "\(Text.fixed(spread.median, digits: 2)) ±\(Text.fixed(spread.noise * 100, digits: 0))%"
    }
    let peak = server.runs.map(\.peakBytes).max() ?? 0
    return [
      median(metric.measure.value(of:), metric.measure.text), ratio(metric.measure.value(of:)),
      latency(\.p50), latency(\.p99), latency(\.p999),
      median(\.serverCPUSeconds) { Text.fixed($0, digits: 2) }, ratio(\.serverCPUSeconds),
      peak > 0 ? Quantity.bytes(peak) : "",
    ]
  }
}

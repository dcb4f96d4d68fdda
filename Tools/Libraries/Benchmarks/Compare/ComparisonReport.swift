import FoundationEssentials
import LoadGenerator
import Terminal

/// The results of `p2pnfs-bench compare`.
public struct ComparisonReport: Codable, Hashable, Sendable {
  public var benchmark = "compare"
  /// The number of CPUs. Ratios are comparable between machines; absolute values are not.
  public var coreCount: Int
  public var figures: [ComparedFigure]
  /// The results for memory use, idle clients and scaling.
  public var costs: [Figure]
  /// Values that explain the results. They are not compared with a baseline.
  public var details: [Figure] = []

  public init(coreCount: Int, figures: [ComparedFigure], costs: [Figure] = []) {
    self.coreCount = coreCount
    self.figures = figures
    self.costs = costs
  }

  public init(json: [UInt8]) throws {
    self = try JSONDecoder().decode(ComparisonReport.self, from: Data(json))
  }

  public func json() throws -> [UInt8] {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    return Array(try encoder.encode(self)) + [UInt8(ascii: "\n")]
  }

  // MARK: Text output

  /// The report as text: a table of each server's results, and a table of the targets.
  public var text: String {
    var rows = [["", "server", "median", "p50", "p99", "p99.9", "CPU s/GB or /100k", "peak"]]
    for figure in figures {
      for (index, server) in figure.servers.enumerated() {
        rows.append([index == 0 ? figure.title : "", server.name] + Self.cells(figure, server))
      }
    }
    let others = self.costs + details
    let costs = others.isEmpty ? [] : [""] + Figure.table(others)
    return (TextTable.lines(rows) + [""] + TextTable.lines(demandRows) + costs).joined(
      separator: "\n")
  }

  private static func cells(
    _ figure: ComparedFigure, _ server: ComparedFigure.Server
  ) -> [String] {
    let latency = { (value: (ComparedRun) -> Double) in
      Spread(server.runs.map(value).filter { $0 > 0 }).map { Text.microseconds($0.median) } ?? ""
    }
    let cost =
      Spread(server.runs.map(\.serverCPUSeconds)).map { Text.fixed($0.median, digits: 2) } ?? ""
    let peak = server.runs.map(\.peakBytes).max() ?? 0
    return [
      Spread(figure.values(server)).map { figure.measure.text($0.median) } ?? "",
      latency(\.p50), latency(\.p99), latency(\.p999), cost, peak > 0 ? Quantity.bytes(peak) : "",
    ]
  }

  private var demandRows: [[String]] {
    var rows = [["", "measured", "noise", "required", "goal", ""]]
    for figure in figures {
      for demand in figure.demands {
        guard let spread = Spread(figure.values(demand)) else { continue }
        let text = { (value: Double) in
          demand.other == nil
            ? figure.measure.text(value) : Text.fixed(value, digits: 2)
        }
        let verdict = demand.must.map { (must: Double) -> String in
          (figure.isCost(demand) ? spread.median <= must : spread.median >= must) ? "ok" : "missed"
        }
        rows.append([
          figure.title(of: demand), text(spread.median),
          "\(Text.fixed(spread.noise * 100, digits: 0))%", demand.must.map(text) ?? "",
          text(demand.aim), verdict ?? "",
        ])
      }
    }
    return rows
  }

  // MARK: Comparison with a baseline

  /// A result that differs significantly from the baseline.
  public struct Change: Hashable, Sendable {
    public var title: String
    /// The new value divided by the baseline value.
    public var factor: Double
    /// The relative change below which a difference counts as noise.
    public var noise: Double
    public var isWorse: Bool

    /// Returns nil if the change is within the noise.
    /// - Parameter noise: the larger noise of the two measurements.
    init?(_ title: String, from then: Double, to now: Double, noise: Double, isCost: Bool) {
      guard then > 0, now > 0 else { return nil }
      self.title = title
      self.noise = max(0.03, 2 * noise)
      factor = now / then
      isWorse = (factor < 1) != isCost
      guard max(factor, 1 / factor) > 1 + self.noise else { return nil }
    }

    public var text: String {
      "\(title): \(isWorse ? "worse" : "better"), \(Text.fixed(factor, digits: 2)) times the"
        + " baseline (noise \(Text.fixed(noise * 100, digits: 0))%)"
    }
  }

  /// Returns the results that changed by at least 3% and by more than the noise in both reports.
  /// Where possible it compares ratios to another server, which cancels out the machine's speed.
  public func changes(since baseline: ComparisonReport) -> [Change] {
    let ofLoads = figures.flatMap { figure -> [Change] in
      guard let former = baseline.figures.first(where: { $0.key == figure.key }) else { return [] }
      return figure.demands.compactMap { demand in
        guard let now = Spread(figure.values(demand)), let then = Spread(former.values(demand))
        else { return nil }
        return Change(
          figure.title(of: demand), from: then.median, to: now.median,
          noise: max(now.noise, then.noise), isCost: figure.isCost(demand))
      }
    }
    let ofCosts = costs.compactMap { cost -> Change? in
      guard let former = baseline.costs.first(where: { $0.key == cost.key }),
        let now = cost.value, let then = former.value
      else { return nil }
      let noise = max(cost.noise ?? Self.memoryNoise, former.noise ?? Self.memoryNoise)
      return Change(cost.title, from: then, to: now, noise: noise, isCost: true)
    }
    return ofLoads + ofCosts
  }

  /// The assumed noise of memory results. They can be measured only once, because a process reuses
  /// freed memory the second time.
  private static let memoryNoise = 0.1
}

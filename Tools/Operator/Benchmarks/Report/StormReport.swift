import FoundationEssentials

/// The results of one or more runs of a storm.
public struct StormReport: Sendable {
  public let setup: StormSetup
  public let runs: [StormMeasurement]
  /// The median of each result over the runs.
  public let metrics: [Metric]

  /// - Parameter runs: at least one.
  public init(setup: StormSetup, runs: [StormMeasurement]) {
    self.setup = setup
    self.runs = runs
    metrics = Metric.medians(runs.map { StormMetrics(setup, $0).all })
  }

  /// Whether every reader, except those of paused peers, read and verified all files.
  public var isComplete: Bool {
    runs.allSatisfy { run in run.peers.allSatisfy { $0.fate == .stopped || $0.reader != nil } }
  }

  /// The report as text.
  public var text: String {
    var lines = [setup.summary]
    if runs.count > 1 { lines.append("medians of \(runs.count) runs") }
    lines += Metric.table(metrics)
    let refusals = runs.flatMap(\.peers).compactMap(\.reader?.counters.refusals)
      .reduce(into: [String: Int]()) { $0.merge($1) { $0 + $1 } }
    if !refusals.isEmpty {
      let words = refusals.sorted { $0.value > $1.value }.map { "\($0.key) \($0.value)" }
      lines.append("READs that peers did not serve: " + words.joined(separator: ", "))
    }
    for (index, run) in runs.enumerated() {
      guard let culprits = run.culprits else { continue }
      lines += (culprits.isEmpty ? ["none"] : culprits).map { "culprit of run \(index + 1): \($0)" }
    }
    if let share = metrics.first(where: { $0.key == "cpu_share" })?.value, share > 0.9 {
      lines.append("The CPUs were saturated; the results may reflect this machine, not the links.")
    }
    return lines.joined(separator: "\n")
  }

  /// The JSON format. It has the metrics under the key `figures`.
  private struct Document: Encodable {
    struct Run: Encodable {
      var figures: [String: Double]
      var measurement: StormMeasurement
    }

    var benchmark = "storm"
    var setup: StormSetup
    var figures: [String: Double]
    var runs: [Run]
  }

  private static func values(_ metrics: [Metric]) -> [String: Double] {
    metrics.reduce(into: [:]) { $0[$1.key] = $1.value }
  }

  /// Returns the report as JSON: the results by key, and the raw measurements of every run.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    let document = Document(
      setup: setup, figures: Self.values(metrics),
      runs: runs.map {
        Document.Run(figures: Self.values(StormMetrics(setup, $0).all), measurement: $0)
      })
    return Array(try encoder.encode(document)) + [UInt8(ascii: "\n")]
  }
}

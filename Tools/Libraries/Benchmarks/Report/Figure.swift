import Terminal

/// One benchmark result and its targets.
public struct Figure: Codable, Hashable, Sendable {
  /// The unit in which a value is formatted.
  public enum Unit: String, Codable, Sendable {
    case ratio
    case share
    case seconds
    case bytes
    case number
  }

  /// The key in JSON output.
  public var key: String
  /// The label in text output.
  public var title: String
  /// The measured value, or nil if it is unknown.
  public var value: Double?
  public var unit: Unit
  /// The highest acceptable value, or nil if there is no requirement.
  public var must: Double?
  /// The goal, which is stricter than `must` but not required.
  public var aim: Double?
  /// The relative variation between runs, or nil if the value was measured once.
  public var noise: Double?

  public init(
    _ key: String, _ title: String, _ value: Double?, _ unit: Unit, must: Double? = nil,
    aim: Double? = nil
  ) {
    self.key = key
    self.title = title
    self.value = value.flatMap { $0.isFinite ? $0 : nil }
    self.unit = unit
    self.must = must
    self.aim = aim
  }

  /// Creates a result from the median of repeatedly measured ratios.
  public init(
    _ key: String, _ title: String, ratios: [Double], must: Double? = nil, aim: Double? = nil
  ) {
    let spread = ratios.allSatisfy(\.isFinite) ? Spread(ratios) : nil
    self.init(key, title, spread?.median, .ratio, must: must, aim: aim)
    noise = spread?.noise
  }

  /// Whether the value meets the requirement, or nil if either is missing.
  public var isReached: Bool? {
    guard let value, let must else { return nil }
    return value <= must
  }

  /// Formats a value in this result's unit.
  public func text(_ value: Double?) -> String {
    guard let value else { return "unknown" }
    switch unit {
    case .ratio: return Text.fixed(value, digits: 2)
    case .share: return Text.fixed(value * 100, digits: 2) + "%"
    case .seconds: return Text.seconds(value)
    case .bytes: return Quantity.bytes(Int(value))
    case .number: return Text.number(value)
    }
  }

  /// Combines the results of several runs into their medians, ignoring unknown values.
  public static func medians(_ runs: [[Figure]]) -> [Figure] {
    guard let first = runs.first else { return [] }
    return first.map { figure in
      var median = figure
      let values = runs.flatMap { run in
        run.filter { $0.key == figure.key }.compactMap(\.value)
      }.sorted()
      median.value =
        values.isEmpty
        ? nil
        : values.count % 2 == 1
          ? values[values.count / 2]
          : (values[values.count / 2 - 1] + values[values.count / 2]) / 2
      return median
    }
  }

  /// Formats results as the lines of a text table.
  public static func table(_ figures: [Figure]) -> [String] {
    let rows = figures.map { figure in
      [
        figure.title, figure.text(figure.value), figure.must.map { figure.text($0) } ?? "",
        figure.aim.map { figure.text($0) } ?? "",
        figure.isReached.map { $0 ? "ok" : "missed" } ?? "",
      ]
    }
    return TextTable.lines([["", "measured", "required", "goal", ""]] + rows)
  }
}

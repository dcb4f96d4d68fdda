import Terminal

/// One benchmark result.
public struct Metric: Encodable, Sendable {
  /// The unit in which a value is formatted.
  public enum Unit: String, Encodable, Sendable {
    case ratio
    case share
    case seconds
    case bytes
    case number

    /// Formats a value, which is nil if it is unknown.
    public func text(_ value: Double?) -> String {
      guard let value else { return "unknown" }
      switch self {
      case .ratio: return Text.fixed(value, digits: 2)
      case .share: return Text.fixed(value * 100, digits: 2) + "%"
      case .seconds: return Text.seconds(value)
      case .bytes: return Quantity.bytes(Int(value))
      case .number: return Text.number(value)
      }
    }
  }

  /// The key in JSON output.
  public var key: String
  /// The label in text output.
  public var title: String
  /// The measured value, or nil if it is unknown.
  public var value: Double?
  public var unit: Unit

  /// Creates a result. A value that is not finite counts as unknown.
  public init(_ key: String, _ title: String, _ value: Double?, _ unit: Unit) {
    self.key = key
    self.title = title
    self.value = value.flatMap { $0.isFinite ? $0 : nil }
    self.unit = unit
  }

  /// The value with its unit.
  public var text: String { unit.text(value) }

  /// Combines the results of several runs into their medians, ignoring unknown values.
  public static func medians(_ runs: [[Metric]]) -> [Metric] {
    (runs.first ?? []).map { metric in
      let values = runs.joined().filter { $0.key == metric.key }.compactMap(\.value)
      return Metric(metric.key, metric.title, Spread(values)?.median, metric.unit)
    }
  }

  /// Formats results as the lines of a text table.
  public static func table(_ metrics: [Metric]) -> [String] {
    TextTable.lines(metrics.map { [$0.title, $0.text] })
  }
}

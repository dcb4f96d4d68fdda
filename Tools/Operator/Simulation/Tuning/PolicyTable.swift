import Foundation
import Terminal

/// A table that compares policies, with a column per policy and a row per metric. Values are means
/// over the runs.
public struct PolicyTable: Sendable {
  /// One policy.
  public struct Column: Sendable {
    public var name: String
    /// The reports of the policy's runs. All columns must use the same seeds.
    public var reports: [StormReport]

    /// Creates a column.
    public init(name: String, reports: [StormReport]) {
      self.name = name
      self.reports = reports
    }
  }

  private struct Row: Sendable {
    var title: String
    var unit: String
    var digits = 3
    var value: @Sendable (StormReport) -> Double?
  }

  private let columns: [Column]

  /// - Parameter columns: the policies. The first is the baseline.
  public init(_ columns: [Column]) {
    self.columns = columns
  }

  private static let rows: [Row] =
    [
      Row(title: "makespan", unit: " s", value: \.makespanSeconds),
      Row(title: "makespan / bound", unit: "", value: \.makespanOverBound),
      Row(title: "MDS egress / unique stored bytes", unit: "", value: \.mdsEgressOverUnique),
      Row(title: "bytes between racks / unique", unit: "", value: \.rackBytesOverUnique),
      Row(title: "max / mean upload of peers", unit: "", value: \.uploadMaxOverMean),
      Row(title: "duplicate bytes received", unit: " %", digits: 2) { 100 * $0.duplicateFraction },
      Row(title: "p50 finish", unit: " s", value: \.p50FinishSeconds),
      Row(title: "p99 finish", unit: " s", value: \.p99FinishSeconds),
      Row(title: "p50 read latency", unit: " s", value: \.p50ReadSeconds),
      Row(title: "p99 read latency", unit: " s", value: \.p99ReadSeconds),
      Row(title: "max read latency", unit: " s") { $0.longestStallSeconds },
    ]
    + ReadSource.allCases.map { source in
      Row(title: "read from \(source.title)", unit: " %", digits: 1) { report in
        let index = Int(source.rawValue)
        return report.readFractions.indices.contains(index)
          ? 100 * report.readFractions[index] : nil
      }
    }

  /// The table as text, without a trailing newline. Significant differences from the first column
  /// appear in parentheses.
  public var text: String {
    var lines = [[""] + columns.map(\.name)]
    for row in Self.rows {
      let cells = columns.indices.map { cell(row, $0) }
      let isEmpty = cells.allSatisfy { $0 == "-" || Double($0.prefix { $0 != " " }) == 0 }
      if !isEmpty { lines.append([row.title] + cells) }
    }
    return TextTable.lines(lines, spacing: 2).joined(separator: "\n")
  }

  private func cell(_ row: Row, _ column: Int) -> String {
    let values = columns[column].reports.map(row.value)
    let known = values.compactMap { $0 }
    guard !known.isEmpty, known.count == values.count else { return "-" }
    let mean = known.reduce(0, +) / Double(known.count)
    let text = String(format: "%.\(row.digits)f", mean) + row.unit
    let first = columns[0].reports.compactMap(row.value)
    guard column > 0, first.count == known.count, first.allSatisfy({ $0 > 0 }),
      let change = Interval(zip(known, first).map { $0 / $1 - 1 }), change.excludesZero,
      abs(change.mean) >= 0.0005
    else { return text }
    return text + String(format: " (%+.1f %%)", 100 * change.mean)
  }
}

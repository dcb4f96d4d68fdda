import Benchmarks
import Terminal

/// A result in a table. Results that have the same label are rounds of one measurement, and share
/// a row.
protocol TableEntry {
  var label: String { get }
}

/// One column of a table of results.
struct Column<Entry: TableEntry> {
  /// Returns nil if a result does not have the quantity.
  typealias Reading = (Entry) -> Double?

  let title: String
  /// Returns the text for the rounds of one row, or nil for an empty cell.
  let cell: (_ rounds: [Entry], _ all: [Entry]) -> String?

  /// The median of the rounds.
  static func median(_ title: String, _ unit: Metric.Unit, _ value: @escaping Reading) -> Self {
    Self(title: title) { rounds, _ in
      rounds.median(of: value).map { unit == .ratio ? Quantity.ratio($0) : unit.text($0) }
    }
  }

  /// The least and the greatest value, if there are several rounds.
  static func range(_ unit: Metric.Unit, _ value: @escaping Reading) -> Self {
    Self(title: "range") { rounds, _ in
      let values: [Double] = rounds.compactMap(value)
      return values.count > 1 ? "\(unit.text(values.min())) to \(unit.text(values.max()))" : nil
    }
  }

  /// The median of the rounds, divided by that of their controls.
  static func ratio(
    _ title: String, _ value: @escaping Reading,
    isControl: @escaping (_ candidate: Entry, _ entry: Entry) -> Bool
  ) -> Self {
    Self(title: title) { rounds, all in
      let controls: [Entry] = all.filter { isControl($0, rounds[0]) }
      guard let own = rounds.median(of: value), let control = controls.median(of: value)
      else { return nil }
      return Quantity.ratio(own / control)
    }
  }
}

extension Array where Element: TableEntry {
  /// Formats the results as a table, without the columns and rows that would be empty.
  func table(_ columns: [Column<Element>]) -> [String] {
    let rows: [[Element]] = grouped(by: \.label)
    let filled: [Column<Element>] = columns.filter { column in
      rows.contains { column.cell($0, self) != nil }
    }
    let cells: [[String]] = rows.compactMap { rounds in
      let texts: [String?] = filled.map { $0.cell(rounds, self) }
      return texts.allSatisfy { $0 == nil } ? nil : [rounds[0].label] + texts.map { $0 ?? "" }
    }
    return TextTable.lines([[""] + filled.map(\.title)] + cells)
  }

  /// Groups the results, in the order in which their keys first appear.
  func grouped(by key: (Element) -> String) -> [[Element]] {
    var groups: [String: [Element]] = Dictionary(grouping: self, by: key)
    return compactMap { groups.removeValue(forKey: key($0)) }
  }

  fileprivate func median(of value: (Element) -> Double?) -> Double? {
    Spread(compactMap(value))?.median
  }
}

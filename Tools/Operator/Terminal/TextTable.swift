/// Formats tables for a terminal.
public enum TextTable {
  /// Formats rows as aligned columns. Control characters become `?`, because cells may contain
  /// untrusted text from a node.
  public static func lines(_ rows: [[String]], alignedRight: Set<Int>, spacing: Int = 2) -> [String]
  {
    let rows = rows.map { $0.map(printable) }
    let columnCount = rows.map(\.count).max() ?? 0
    let widths = (0..<columnCount).map { column in
      rows.map { $0.indices.contains(column) ? $0[column].count : 0 }.max() ?? 0
    }
    return rows.map { row in
      let cells = row.enumerated().map { column, cell in
        let padding = String(repeating: " ", count: widths[column] - cell.count)
        return alignedRight.contains(column) ? padding + cell : cell + padding
      }
      var line = cells.joined(separator: String(repeating: " ", count: spacing))
      while line.last == " " { line.removeLast() }
      return line
    }
  }

  /// Formats a table whose first column holds labels and whose other columns hold numbers.
  public static func lines(_ rows: [[String]], spacing: Int = 3) -> [String] {
    let columnCount = rows.map(\.count).max() ?? 0
    return lines(rows, alignedRight: Set((0..<columnCount).dropFirst()), spacing: spacing)
  }

  /// Replaces control characters with `?`, so that untrusted text cannot control the terminal.
  public static func printable(_ text: String) -> String {
    String(
      String.UnicodeScalarView(
        text.unicodeScalars.map { $0.properties.generalCategory == .control ? "?" : $0 }))
  }
}

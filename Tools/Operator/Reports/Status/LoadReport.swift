import AdminAPI
import Terminal

/// Formats the output of `p2pnfs top --by`.
public struct LoadReport {
  /// The most reasons that a row names.
  private static let reasonLimit = 3

  private let document: LoadDocument

  /// Creates the report of a document.
  public init(_ document: LoadDocument) { self.document = document }

  /// Returns a title, a table and the meaning of its reasons.
  /// - Parameter lineCount: the height of the screen, if the text must fit on it.
  public func text(lineCount: Int?) -> String {
    let span = "in the last \(Text.fixed(document.seconds, digits: 0)) s"
    guard !document.rows.isEmpty else {
      return "No request for a file has reached the MDS \(span)."
    }
    let rows = document.rows.prefix(lineCount.map { max(1, ($0 - 4) * 2 / 3) } ?? .max)
    let byUser = document.by == .user
    var table = [["USER", "REQUESTS", "BYTES", "WHY NOT FROM PEERS (REQUESTS)", "MOSTLY IN"]]
    if !byUser { table = [["DIRECTORY"] + table[0][1...3]] }
    var advice: [[String]] = []
    for row in rows {
      let reasons = row.reasons.prefix(Self.reasonLimit)
      let cells = [
        "\(row.requests)", Quantity.bytes(row.bytes),
        reasons.map { "\($0.name) (\($0.requests))" }.joined(separator: ", "),
      ]
      let user = row.account ?? row.user ?? "(unknown)"
      table.append(byUser ? [user] + cells + [row.directory] : [row.directory] + cells)
      advice += reasons.map { [$0.name, $0.advice] }.filter { !advice.contains($0) }
    }
    let lines =
      ["Requests and bytes that reached the MDS \(span)", ""]
      + TextTable.lines(table, alignedRight: [1, 2]) + [""]
      + TextTable.lines(advice, alignedRight: [])
    return lines.joined(separator: "\n")
  }
}

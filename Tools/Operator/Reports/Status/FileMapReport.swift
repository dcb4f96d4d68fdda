import AdminAPI
import Terminal

/// Formats the output of `p2pnfs map`.
public struct FileMapReport: Sendable {
  /// The width of a peer's bar in characters.
  private static let barWidth = 32

  private let map: FileMapDocument

  /// Creates a report for `map`.
  public init(_ map: FileMapDocument) { self.map = map }

  /// A summary of the file and one bar per peer. A solid cell is a fully cached range, and a shaded
  /// cell is a partly cached one.
  public var text: String {
    let size = Quantity.bytes(Int(clamping: map.sizeBytes))
    var lines = ["\(TextTable.printable(map.path)): \(size)"]
    if let tree = map.tree { return text(of: tree, heading: lines[0]) }
    if let reason = map.reason { lines.append("not cacheable by peers: \(reason)") }
    guard !map.holders.isEmpty else {
      return (lines + [map.isServable ? "not cached by any peer" : ""])
        .filter { !$0.isEmpty }.joined(separator: "\n")
    }
    lines.append(
      "\(map.coveredBlocks) of \(map.blockCount) blocks of "
        + "\(Quantity.bytes(map.blockBytes ?? 0)) are cached by peers")
    lines.append("")
    lines += TextTable.lines(
      [["NAME", "ADDRESS", "RACK", "BLOCKS", "RANGES"]]
        + map.holders.map { holder in
          [holder.name, holder.address, holder.rack, "\(holder.blockCount)", bar(holder)]
        }, alignedRight: [3])
    return lines.joined(separator: "\n")
  }

  private func text(of tree: FileMapDocument.Tree, heading: String) -> String {
    let share = Quantity.percent(Double(tree.coveredBytes) / Double(max(1, map.sizeBytes)))
    let all = map.holders.reduce(0.0) { $0 + Double($1.bytes ?? 0) }
    let copies = Text.fixed(all / Double(max(1, tree.coveredBytes)), digits: 1)
    let rows = map.holders.map { [$0.name, $0.address, $0.rack, Quantity.bytes($0.bytes ?? 0)] }
    let covered = Quantity.bytes(tree.coveredBytes)
    let summary = [
      "\(heading) in \(tree.isComplete ? "" : "its first ")\(tree.fileCount) "
        + (tree.fileCount == 1 ? "file" : "files"),
      rows.isEmpty
        ? "not cached by any peer"
        : "peers hold \(covered) (\(share)), with \(copies) copies on average\n",
    ]
    let table = TextTable.lines([["NAME", "ADDRESS", "RACK", "BYTES"]] + rows, alignedRight: [3])
    return (summary + (rows.isEmpty ? [] : table)).joined(separator: "\n")
  }

  private func bar(_ holder: FileMapDocument.Holder) -> String {
    let count = max(1, map.blockCount)
    let width = min(Self.barWidth, count)
    return (0..<width).map { column in
      let first = column * count / width
      let last = (column + 1) * count / width - 1
      let held = holder.runs.reduce(0) { sum, run in
        guard run.count == 2 else { return sum }
        return sum + max(0, min(last, run[1]) - max(first, run[0]) + 1)
      }
      return held == 0 ? "·" : held > last - first ? "█" : "▒"
    }.joined()
  }
}

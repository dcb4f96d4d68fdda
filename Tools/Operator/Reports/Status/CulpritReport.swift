import AdminAPI
import Terminal

/// Formats the nodes and racks that delay others, for every command that shows them.
enum CulpritReport {
  /// Returns a paragraph that starts with an empty line; no lines if no entry names a culprit.
  static func lines(_ entries: [Bottleneck]?) -> [String] {
    let lines = (entries ?? []).flatMap { entry -> [String] in
      guard let culprit = entry.culprit else { return [] }
      let name = (culprit.kind == .rack ? "rack " : "") + entry.node
      return [
        "  \(name), \(Quantity.duration(entry.secondsAgo ?? 0)) ago: \(entry.detail)",
        "    remedy: \(entry.remedy)",
      ]
    }
    return lines.isEmpty ? [] : ["", "reads were delayed by"] + lines.map(TextTable.printable)
  }
}

import AdminAPI
import Terminal

/// Formats the output of `p2pnfs why`.
public struct ChoiceReport: Sendable {
  private let choice: ChoiceDocument

  /// Creates a report for `choice`.
  public init(_ choice: ChoiceDocument) { self.choice = choice }

  /// The chosen server, the reason and a table of all candidates.
  public var text: String {
    let path = TextTable.printable(choice.path)
    var lines = [
      choice.choice == "none"
        ? "\(choice.client) cannot read \(path)"
        : "\(choice.client) reads \(path) from \(choice.choice)",
      TextTable.printable(choice.reason), "client locality: \(choice.place)",
    ]
    lines += [choice.currentMount, choice.mount, choice.user].compactMap {
      $0.map(TextTable.printable)
    }
    lines += (choice.kerberos ?? []).map { "Kerberos: " + TextTable.printable($0) }
    lines += StatusReport.lines(of: choice.unshared ?? [])
    guard !choice.candidates.isEmpty else { return lines.joined(separator: "\n") }
    lines.append("")
    lines += TextTable.lines(
      [["NAME", "ADDRESS", "DISTANCE", "QUEUE DELAY", "CACHED", ""]]
        + choice.candidates.map { candidate in
          [
            candidate.name, candidate.address, candidate.distance,
            Quantity.latency(candidate.queueSeconds), "\(candidate.heldBlocks) blocks",
            candidate.excluded ?? (candidate.isOverloaded ? "overloaded" : ""),
          ]
        }, alignedRight: [3, 4])
    return lines.joined(separator: "\n")
  }
}

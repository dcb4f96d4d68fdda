/// The result of one check, with a remedy if there is a problem.
public struct Finding: Codable, Hashable, Sendable {
  /// The severity of a finding.
  public enum Level: String, Codable, Hashable, Sendable {
    /// No action is needed.
    case good
    /// The setup works but could be improved.
    case advice
    /// The setup does not work.
    case bad
  }

  public var level: Level
  /// A one-line description.
  public var text: String
  /// A command to run or a change to make, or nil if there is none.
  public var remedy: String?

  /// Creates a finding.
  public init(_ level: Level, _ text: String, remedy: String? = nil) {
    self.level = level
    self.text = text
    self.remedy = remedy
  }

  /// Formats findings for a terminal. Faults come last, where they stay on the screen, and findings
  /// with the same remedy are listed together.
  public static func report(_ findings: [Finding]) -> String {
    let marks: [(Level, String)] = [(.good, "ok     "), (.advice, "advice "), (.bad, "BAD    ")]
    var lines: [String] = []
    for (level, mark) in marks {
      let group = findings.filter { $0.level == level }.uniqued()
      for remedy in group.map(\.remedy).uniqued() {
        lines += group.filter { $0.remedy == remedy }.map { mark + $0.text }
        if let remedy { lines.append("       → " + remedy) }
      }
      if !group.isEmpty { lines.append("") }
    }
    lines.append(
      findings.contains { $0.level == .bad }
        ? "Faults found. Start with the first, because it may cause the others."
        : "No faults found.")
    return lines.joined(separator: "\n")
  }
}

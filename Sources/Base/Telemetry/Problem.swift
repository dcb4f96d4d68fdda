/// A degraded state that an operator should know about: what is wrong, where, and what to do.
public struct Problem: Error, Codable, Hashable, Sendable, CustomStringConvertible {
  /// A class of problem. Declare each kind as a static member next to the code that detects it,
  /// and list it under "Problems" in docs/reference/problems.md.
  public struct Kind: Hashable, Sendable {
    /// A stable identifier in snake case, used as a metric label.
    public let name: String
    /// A description of the fault, as a constant clause in lower case.
    public let summary: String
    /// The corrective action for the operator, as a constant imperative clause in lower case.
    public let remedy: String

    /// Declares a kind of problem.
    public init(_ name: String, summary: String, remedy: String) {
      self.name = name
      self.summary = summary
      self.remedy = remedy
    }

    /// Declares one of several causes that have the same remedy. Operators see one name, but each
    /// cause is listed and resolved separately, so its summary must be unique.
    public init(_ code: Code, summary: String) {
      self.init(code.name, summary: summary, remedy: code.remedy)
    }
  }

  /// The maximum length of `subject` and `detail` in bytes. Both may quote network input.
  public static let textLimitBytes = 400

  /// How long to list a problem that is reported at least every five seconds while it lasts.
  public static let recurrence = Duration.seconds(10)

  /// The name of the problem's ``Kind``.
  public var kind: String
  /// A description of the fault.
  public var summary: String
  /// The corrective action for the operator.
  public var remedy: String
  /// The affected resource: an address and port, a client, an export or a path. A kind and a
  /// subject identify a problem, so the subject must not contain counts, times or ephemeral ports.
  public var subject: String
  /// Facts that may change while the problem lasts, such as the last error. May be empty.
  public var detail: String
  /// The peer that detected the problem; nil if the MDS did.
  public var node: String?

  /// Describes one occurrence. Long texts are truncated and control characters replaced.
  public init(_ kind: Kind, subject: String, detail: String = "") {
    self.kind = kind.name
    summary = kind.summary
    remedy = kind.remedy
    self.subject = Self.printable(subject)
    self.detail = Self.printable(detail)
  }

  /// Whether this is an occurrence of `kind`, and not merely of a kind with the same name.
  public func isCaused(by kind: Kind) -> Bool { self.kind == kind.name && summary == kind.summary }

  /// A one-line description of the fault and the affected resource.
  public var headline: String {
    (node.map { "on \($0): " } ?? "") + "\(summary) (\(subject)"
      + (detail.isEmpty ? ")" : ": \(detail))")
  }

  /// The problem without its subject and detail, which may name paths and clients.
  public var redacted: Problem {
    var problem = self
    problem.subject = "see p2pnfs status"
    problem.detail = ""
    return problem
  }

  /// The headline and the remedy, on one line.
  public var description: String { "\(headline); \(remedy)" }

  private static func printable(_ text: String) -> String {
    let bytes = text.utf8.prefix(textLimitBytes).map { $0 < 0x20 || $0 == 0x7f ? 0x3f : $0 }
    return String(decoding: bytes, as: UTF8.self)
  }
}

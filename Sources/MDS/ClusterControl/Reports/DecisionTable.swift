import AdminAPI
import Support

/// The MDS's table of recent tracker decisions from all nodes.
struct DecisionTable: Sendable {
  /// The maximum number of decisions that are kept.
  static let limit = 256

  private var decisions: [DecisionDocument] = []

  /// Creates an empty table.
  init() {}

  /// Records a node's decisions. Their times are ages in seconds, and peers are member IDs.
  mutating func reported(_ reports: [DecisionDocument], by node: String, time: Double) {
    for decision in reports.prefix(DecisionDocument.reportLimit) {
      var decision = decision
      decision.by = node
      decision.time = time - max(0, decision.time)
      decision.candidates.removeLast(max(0, decision.candidates.count - 8))
      decisions.append(decision)
    }
    decisions.removeFirst(max(0, decisions.count - Self.limit))
  }

  /// Returns the decisions, newest first.
  /// - Parameters:
  ///   - name: returns the name of a peer, given its member ID.
  ///   - path: returns the path of a file, given its filehandle in base64.
  func documents(
    name: (MemberID) -> String?, path: (String) -> String?
  ) -> [DecisionDocument] {
    func named(_ number: String) -> String {
      UInt64(number).flatMap { name(MemberID($0)) } ?? number
    }
    return decisions.reversed().map { decision in
      var decision = decision
      decision.by = named(decision.by)
      decision.requester = named(decision.requester)
      decision.parent = named(decision.parent)
      decision.file = decision.file.flatMap(path)
      decision.candidates = decision.candidates.map {
        DecisionDocument.Candidate(name: named($0.name), seconds: $0.seconds)
      }
      return decision
    }
  }
}

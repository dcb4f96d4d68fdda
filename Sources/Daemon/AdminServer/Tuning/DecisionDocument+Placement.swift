import AdminAPI
import FoundationEssentials
import Placement
import Support
import Swarm

extension DecisionDocument {
  /// Converts a decision to the form used in peer reports: the time is an age in seconds, peers are
  /// member IDs, and the file is a filehandle in base64.
  public init(_ decision: Decision, now: Instant) {
    self.init(
      time: max(0, (now - decision.at) / .seconds(1)), by: "",
      requester: "\(decision.requester.rawValue)",
      parent: "\(decision.parent.rawValue)",
      file: decision.handle.isEmpty ? nil : Data(decision.handle).base64EncodedString(),
      block: Int(decision.block),
      rule: decision.rule.rawValue,
      candidates: decision.candidates.map {
        Candidate(name: "\($0.member.rawValue)", seconds: $0.seconds)
      })
  }
}

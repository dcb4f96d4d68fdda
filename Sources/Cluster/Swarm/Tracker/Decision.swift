import NFSv4
import Support

/// A record of why a tracker assigned a parent, for diagnostics.
public struct Decision: Hashable, Sendable {
  /// The rule that chose the parent.
  public enum Rule: String, CaseIterable, Hashable, Sendable {
    /// The parent precedes the requester in its chain, or feeds that chain.
    case chain
    /// The parent has the lowest cost among the members that have or are fetching the block.
    case cost
  }

  /// A possible parent and its cost. See `ParentPolicy` for the cost function.
  public struct Candidate: Hashable, Sendable {
    public var member: MemberID
    public var seconds: Double

    /// Creates a candidate.
    public init(member: MemberID, seconds: Double) {
      self.member = member
      self.seconds = seconds
    }
  }

  /// The maximum number of candidates kept per decision.
  public static let candidateLimit = 5

  /// The time of the decision on the tracker's clock.
  public var at: Instant
  public var requester: MemberID
  /// The assigned parent.
  public var parent: MemberID
  public var version: FileVersion
  /// The metadata server's filehandle.
  public var handle: [UInt8]
  /// The index of the first block concerned.
  public var block: UInt32
  public var rule: Rule
  /// The candidates, lowest cost first.
  public var candidates: [Candidate]
}

/// A sample of recent decisions, at most one per second.
struct DecisionLog: Sendable {
  static let limit = 16

  private var decisions: [Decision] = []
  private var nextAt = Instant.zero

  /// Records a decision if one is due. Only then are the candidates evaluated.
  mutating func sample(
    _ query: Tracker.Query, parent: MemberID, rule: Decision.Rule, now: Instant,
    candidates: () -> [Decision.Candidate]
  ) {
    guard now >= nextAt else { return }
    nextAt = now + Timing.decisionInterval
    if decisions.count >= Self.limit { decisions.removeFirst() }
    let best = candidates().sorted { ($0.seconds, $0.member) < ($1.seconds, $1.member) }
    decisions.append(
      Decision(
        at: now, requester: query.requester, parent: parent, version: query.request.file.version,
        handle: Array(query.request.file.objectID.wire.readableBytesView),
        block: query.request.index, rule: rule,
        candidates: Array(best.prefix(Decision.candidateLimit))))
  }

  /// Removes and returns the recorded decisions.
  mutating func take() -> [Decision] {
    defer { decisions = [] }
    return decisions
  }
}

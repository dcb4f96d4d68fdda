import Telemetry

/// A tracker's choice of the node from which a peer downloads blocks. `GET /v1/decisions` returns a
/// sample of these.
public struct DecisionDocument: Codable, Hashable, Sendable {
  /// The maximum number of decisions in one peer report.
  public static let reportLimit = 4

  /// A node that was considered as the parent.
  public struct Candidate: Codable, Hashable, Sendable {
    /// The peer's name, or its member ID if the name is unknown.
    public var name: String
    /// The cost that `Tracker` estimated. The candidate with the lowest cost is chosen.
    public var seconds: Double

    /// Creates a candidate.
    public init(name: String, seconds: Double) {
      self.name = name
      self.seconds = seconds
    }
  }

  /// Seconds since 1970. In a peer report, the age of the decision in seconds.
  public var time: Double
  /// The node that decided: the tracker of these blocks, or `mds`.
  public var by: String
  /// The peer that requested the blocks.
  public var requester: String
  /// The node that was chosen to upload them.
  public var parent: String
  /// The path as clients see it, or nil if file names are withheld. In a peer report, the
  /// filehandle in base64.
  public var file: String?
  /// The index of the first block.
  public var block: Int
  /// The rule that applied. `chain` chooses the requester's predecessor in its chain, or a member
  /// that feeds the chain. `cost` chooses the cheapest of `candidates`.
  public var rule: String
  /// The candidates, cheapest first.
  public var candidates: [Candidate]

  /// Creates a decision.
  public init(
    time: Double, by: String, requester: String, parent: String, file: String?, block: Int,
    rule: String, candidates: [Candidate]
  ) {
    self.time = time
    self.by = by
    self.requester = requester
    self.parent = parent
    self.file = file
    self.block = block
    self.rule = rule
    self.candidates = candidates
  }

  /// Decodes a list of decisions.
  /// - Throws: `DecodingError`.
  public static func list(json: [UInt8]) throws -> [DecisionDocument] {
    try JSONText.decoded([Self].self, from: json)
  }
}

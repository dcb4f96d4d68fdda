import Telemetry

/// The data server that a client would use for a file, and the reason for the choice: `GET
/// /v1/why?path=PATH&client=ADDRESS`.
public struct ChoiceDocument: Codable, Hashable, Sendable {
  /// A data server that was considered.
  public struct Candidate: Codable, Hashable, Sendable {
    public var name: String
    public var address: String
    /// `same address`, `same node`, `same rack`, `same zone` or `elsewhere`.
    public var distance: String
    /// The reason why it is ineligible, or nil if it is eligible.
    public var excluded: String?
    /// The queueing delay of a READ, as reported by the data server.
    public var queueSeconds: Double
    public var isOverloaded: Bool
    /// The number of the file's blocks that it has cached.
    public var heldBlocks: Int

    /// Creates a candidate.
    public init(
      name: String, address: String, distance: String, excluded: String? = nil,
      queueSeconds: Double = 0, isOverloaded: Bool = false, heldBlocks: Int = 0
    ) {
      self.name = name
      self.address = address
      self.distance = distance
      self.excluded = excluded
      self.queueSeconds = queueSeconds
      self.isOverloaded = isOverloaded
      self.heldBlocks = heldBlocks
    }
  }

  /// What a client asks about itself with EXPLAIN.
  public struct Question: Codable, Sendable {
    /// The path at the server.
    public var path: String
    /// The mount address that the client uses, if any. It identifies the cluster.
    public var mountAddress: String?

    /// Creates a question.
    public init(path: String, mountAddress: String?) {
      self.path = path
      self.mountAddress = mountAddress
    }
  }

  /// The result of EXPLAIN.
  public enum Reply: Codable, Sendable {
    case explained(ChoiceDocument)
    case refused(reason: String)
  }

  public var path: String
  public var client: String
  /// The client's locality, according to the `localities` setting.
  public var place: String
  /// The address of the chosen data server, or `mds`.
  public var choice: String
  /// A sentence that explains the choice.
  public var reason: String
  /// For an export with `serve.metadata`, a sentence that says where a new mount goes and why.
  public var mount: String?
  /// If the client itself has asked, a sentence that says which server its mount uses.
  public var currentMount: String?
  /// If a user was given, a sentence that says whether they may read the path, and who answers.
  public var user: String?
  /// For an export with a Kerberos flavor, sentences about the set-up and its faults.
  public var kerberos: [String]?
  /// The paths at or below `path` for which the MDS has recently had the most work.
  public var unshared: [SharingDocument.Path]?
  /// The candidates, best first and ineligible ones last.
  public var candidates: [Candidate]

  /// Creates a document.
  public init(
    path: String, client: String, place: String, choice: String, reason: String,
    candidates: [Candidate] = []
  ) {
    self.path = path
    self.client = client
    self.place = place
    self.choice = choice
    self.reason = reason
    self.candidates = candidates
  }

  /// Decodes a response body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the document as indented JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self, isPretty: true) }
}

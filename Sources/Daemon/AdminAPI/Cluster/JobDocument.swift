import Telemetry

/// A job and its progress on each peer: `GET /v1/jobs/ID`.
public struct JobDocument: Codable, Hashable, Sendable {
  /// The names below the job's paths that it could not process.
  public struct Skipped: Codable, Hashable, Sendable {
    public struct Example: Codable, Hashable, Sendable {
      public var path: String
      /// The cause, and the remedy if there is one.
      public var reason: String
    }

    public var count = 0
    /// The first ten skipped paths for each reason.
    public var examples: [Example] = []

    public init() {}

    public mutating func add(_ path: String, reason: String) {
      count += 1
      guard examples.count(where: { $0.reason == reason }) < 10 else { return }
      examples.append(Example(path: path, reason: reason))
    }
  }

  /// The progress of one peer.
  public struct Peer: Codable, Hashable, Sendable {
    public var name: String
    public var address: String
    /// One of `waiting`, `running`, `done`, `failed` and `cancelled`; `unresponsive` if the peer is
    /// not reporting and will get the job when it does; `lost` if it stopped reporting mid-job.
    public var state: String
    public var filesDone: Int
    public var bytesDone: Int
    public var filesFailed: Int
    public var blocksCorrupt: Int
    /// The reason for the first failure.
    public var reason: String?

    /// Creates a peer's entry.
    public init(
      name: String, address: String, state: String, filesDone: Int, bytesDone: Int,
      filesFailed: Int, blocksCorrupt: Int, reason: String? = nil
    ) {
      self.name = name
      self.address = address
      self.state = state
      self.filesDone = filesDone
      self.bytesDone = bytesDone
      self.filesFailed = filesFailed
      self.blocksCorrupt = blocksCorrupt
      self.reason = reason
    }
  }

  public var id: String
  public var action: JobAction
  /// The paths as the operator specified them.
  public var paths: [String]
  public var fileCount: Int
  /// The total size of the files. Without `copies`, every peer processes all of them.
  public var totalBytes: Int
  public var ageSeconds: Int
  public var peers: [Peer]
  /// See ``JobRequest/copies``.
  public var copies: Int?
  public var skipped: Skipped?

  /// Whether every peer has either finished or stopped reporting.
  public var hasEnded: Bool { peers.allSatisfy { !["waiting", "running"].contains($0.state) } }

  /// Whether every peer processed every file successfully.
  public var isComplete: Bool { peers.allSatisfy { $0.state == "done" && $0.filesFailed == 0 } }

  /// Decodes a response body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Decodes a list of jobs.
  /// - Throws: `DecodingError`.
  public static func list(json: [UInt8]) throws -> [JobDocument] {
    try JSONText.decoded([JobDocument].self, from: json)
  }

  /// Encodes the document as indented JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self, isPretty: true) }

  /// Creates the document.
  public init(
    id: String, action: JobAction, paths: [String], fileCount: Int, totalBytes: Int,
    ageSeconds: Int, peers: [Peer], copies: Int? = nil, skipped: Skipped? = nil
  ) {
    self.copies = copies
    self.skipped = skipped
    self.id = id
    self.action = action
    self.paths = paths
    self.fileCount = fileCount
    self.totalBytes = totalBytes
    self.ageSeconds = ageSeconds
    self.peers = peers
  }
}

import Telemetry

/// A request to start a job: the body of `POST /v1/jobs`.
public struct JobRequest: Codable, Hashable, Sendable {
  public var action: JobAction
  /// The absolute paths of files and directories, as clients see them.
  public var paths: [String]?
  /// Further paths. One that leads nowhere is skipped, whereas one of `paths` fails the request.
  public var listedPaths: [String]?
  /// The names, addresses, nodes or racks of the target peers, or nil for all peers.
  public var peers: [String]?
  /// The fetch rate limit per peer, for `warm`.
  public var bytesPerSecond: Int?
  /// For `warm`, the number of peers in each zone that get each block; nil for all of them.
  public var copies: Int?
  /// The directories that no path or symbolic link may leave; nil for no such limit.
  public var within: [String]?

  /// Creates a request.
  public init(
    action: JobAction, paths: [String] = [], peers: [String]? = nil, bytesPerSecond: Int? = nil
  ) {
    self.action = action
    self.paths = paths
    self.peers = peers
    self.bytesPerSecond = bytesPerSecond
  }

  /// Decodes a request body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the request as JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self) }
}

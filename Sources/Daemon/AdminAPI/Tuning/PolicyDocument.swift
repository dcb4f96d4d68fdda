import Placement
import Telemetry

/// The placement policy of each node: `GET /v1/policy`.
public struct PolicyDocument: Codable, Hashable, Sendable {
  /// One node.
  public struct Node: Codable, Hashable, Sendable {
    /// `mds`, or a peer's name.
    public var name: String
    public var address: String
    public var rack: String
    /// The policy that overrides the node's configuration file, if any.
    public var policy: Policy?
    /// Whether the node runs the intended policy. A peer gets changes when it next reports.
    public var isCurrent: Bool
    /// Whether the node has stopped reporting.
    public var isUnresponsive: Bool

    /// Creates a node's entry.
    public init(
      name: String, address: String, rack: String, policy: Policy? = nil, isCurrent: Bool,
      isUnresponsive: Bool
    ) {
      self.name = name
      self.address = address
      self.rack = rack
      self.policy = policy
      self.isCurrent = isCurrent
      self.isUnresponsive = isUnresponsive
    }
  }

  /// A policy trial in progress.
  public struct Trial: Codable, Hashable, Sendable {
    /// The trial number to pass in ``PolicyRequest/trial``.
    public var number: Int
    public var policy: Policy
    /// The number of peers in the trial, or nil if it covers all nodes.
    public var peers: Int?
    /// The time until the trial expires.
    public var secondsLeft: Int

    /// Creates the description of a trial.
    public init(number: Int, policy: Policy, peers: Int? = nil, secondsLeft: Int) {
      self.number = number
      self.policy = policy
      self.peers = peers
      self.secondsLeft = secondsLeft
    }
  }

  /// The policy of the nodes outside the trial, or nil if they use their configuration files.
  public var policy: Policy?
  public var trial: Trial?
  /// All nodes, starting with the MDS.
  public var nodes: [Node]

  /// Creates the document.
  public init(policy: Policy?, trial: Trial?, nodes: [Node]) {
    self.policy = policy
    self.trial = trial
    self.nodes = nodes
  }

  /// The reporting nodes that have not applied their intended policy yet.
  public var waiting: [Node] { nodes.filter { !$0.isCurrent && !$0.isUnresponsive } }

  /// Decodes a response body.
  /// - Throws: `DecodingError`.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the document as indented JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self, isPretty: true) }
}

/// A request to try or keep a policy: the body of `POST /v1/policy`.
public struct PolicyRequest: Codable, Hashable, Sendable {
  /// The maximum duration of a trial.
  public static let trialLimitSeconds = 86_400

  public var policy: Policy
  /// The names, addresses, nodes or racks of the peers in the trial, or nil for all nodes.
  public var peers: [String]?
  /// The duration after which the trial expires. If nil, all nodes keep the policy immediately.
  public var trialSeconds: Int?
  /// The number of the trial to continue or keep, if any. The request fails if that trial has
  /// ended.
  public var trial: Int?

  /// Creates a request.
  public init(
    policy: Policy, peers: [String]? = nil, trialSeconds: Int? = nil, trial: Int? = nil
  ) {
    self.policy = policy
    self.peers = peers
    self.trialSeconds = trialSeconds
    self.trial = trial
  }

  /// Decodes a request body.
  /// - Throws: `DecodingError`, also if a policy value is out of range.
  public init(json: [UInt8]) throws { self = try JSONText.decoded(Self.self, from: json) }

  /// Encodes the request as JSON.
  /// - Throws: `EncodingError` if it contains a number that is not finite.
  public func json() throws -> [UInt8] { try JSONText.encoded(self) }
}

/// Tells a peer which policy to apply.
public struct PolicyUpdate: Codable, Hashable, Sendable {
  /// The policy, or nil to revert to the configuration file.
  public var policy: Policy?

  /// Creates an update.
  public init(policy: Policy?) { self.policy = policy }

  private enum CodingKeys: String, CodingKey { case policy }

  /// Decodes an update. A newer MDS may send values that this version rejects. The peer then
  /// reverts to its configuration file, and the rest of the reply is still decoded.
  public init(from decoder: any Decoder) throws {
    let members = try decoder.container(keyedBy: CodingKeys.self)
    policy = try? members.decodeIfPresent(Policy.self, forKey: .policy)
  }
}

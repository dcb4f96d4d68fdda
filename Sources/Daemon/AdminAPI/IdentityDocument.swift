/// A node that the MDS knows, as `/v1/identities` returns it.
public struct IdentityDocument: Codable, Hashable, Sendable {
  /// Whether the node is a member and, if not, why.
  public enum State: String, Codable, Sendable {
    case valid, expired, revoked, forgotten
    /// The node has none of the current cluster keys.
    case keyDropped = "key_dropped"
  }

  public var name: String
  /// The member ID as 16 hexadecimal digits.
  public var id: String
  /// The address from which the node last got or presented a certificate; empty if it never did.
  public var address: String
  /// The address from which the node first obtained or presented a certificate.
  public var firstAddress: String
  public var state: State

  public init(name: String, id: String, address: String, firstAddress: String, state: State) {
    self.name = name
    self.id = id
    self.address = address
    self.firstAddress = firstAddress
    self.state = state
  }
}

/// The actions that end a node's membership: `POST /v1/identities/NODE/ACTION`.
public enum IdentityAction: String, CaseIterable, Sendable {
  case revoke, forget
}

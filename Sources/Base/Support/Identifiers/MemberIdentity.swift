/// A cluster member as its verified certificate describes it.
public struct MemberIdentity: Hashable, Sendable {
  /// The role in which a certificate allows its holder to act.
  public enum Role: String, Hashable, Codable, Sendable {
    case mds, peer
  }

  public var role: Role
  /// The node's name, which is unique in the cluster.
  public var name: String
  /// The only member ID that the node may use.
  public var id: MemberID
  /// The addresses that the certificate lists as iPAddress subject alternative names.
  public var addresses: [HostAddress]
  /// The SHA-256 digest of the certificate's DER-encoded public key, which renewal does not change.
  public var keyDigest: [UInt8]
  /// When the certificate expires, in seconds since 1970. Renewal changes it.
  public var expiresAt = Int64.max

  public init(
    role: Role, name: String, id: MemberID, addresses: [HostAddress] = [], keyDigest: [UInt8] = []
  ) {
    self.role = role
    self.name = name
    self.id = id
    self.addresses = addresses
    self.keyDigest = keyDigest
  }

  /// Whether `name` consists of 1 to 253 ASCII letters, digits, dots, underscores and hyphens.
  public static func isValidName(_ name: String) -> Bool {
    (1...253).contains(name.utf8.count)
      && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "._-".contains($0)) }
  }
}

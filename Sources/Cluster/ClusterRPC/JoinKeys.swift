import ClusterWire
import Crypto
import Support

/// The cluster keys in their one role: authenticating the two ends of a join, as a bootstrap token
/// does in kubeadm. A code is `HMAC-SHA256(key, label || 0 || message)`.
public struct JoinKeys: Sendable {
  /// The kind of message that a code authenticates. The raw value is the label in the HMAC.
  public enum Purpose: String, Sendable {
    /// The empty message. Its code identifies the key without revealing it.
    case identifier = "p2pnfs key id"
    /// The DER encoding of the CA certificate.
    case ca = "p2pnfs cluster CA"
    /// The digest of a node's public key. Such a token is of no use to any other node.
    case token = "p2pnfs join token"
  }

  private let keys: [[UInt8]]

  public init(_ keys: [[UInt8]]) { self.keys = keys }

  /// Returns one code for each key.
  public func codes(_ purpose: Purpose, _ message: [UInt8] = []) -> KeyCodes1 {
    let text = Self.text(purpose, message)
    return KeyCodes1(
      keys.map { Array(HMAC<SHA256>.authenticationCode(for: text, using: SymmetricKey(data: $0))) })
  }

  /// Returns the identifiers of the keys that made one of `codes`. Comparisons take constant time.
  public func makers(of codes: KeyCodes1, _ purpose: Purpose, _ message: [UInt8] = []) -> [[UInt8]]
  {
    let text = Self.text(purpose, message)
    let matching = keys.filter { key in
      let expected = HMAC<SHA256>.authenticationCode(for: text, using: SymmetricKey(data: key))
      return codes.values.contains { expected == $0 }
    }
    return JoinKeys(matching).codes(.identifier).values
  }

  private static func text(_ purpose: Purpose, _ message: [UInt8]) -> [UInt8] {
    Array(purpose.rawValue.utf8) + [0] + message
  }
}

extension MemberID {
  /// The ID of a node that joins: the first eight bytes of its public key's digest. The node thus
  /// knows its ID before it has reached the MDS, and cannot choose that of another.
  public init(keyDigest: [UInt8]) {
    self.init(rawValue: keyDigest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
  }
}

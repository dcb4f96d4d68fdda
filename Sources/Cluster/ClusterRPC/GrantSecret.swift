import Crypto
import FoundationEssentials
import Support

/// The key that authenticates the grants in the layouts for one data server. Only the MDS and that
/// data server know it, so no member can forge a grant for another.
public struct GrantSecret: Sendable {
  private let key: SymmetricKey

  /// Creates a random key.
  public init() { key = SymmetricKey(size: .bits256) }

  /// - Parameter bytes: the key in the reply to REGISTER_DS.
  public init(_ bytes: some ContiguousBytes) { key = SymmetricKey(data: bytes) }

  public var bytes: [UInt8] { key.withUnsafeBytes { Array($0) } }

  /// Derives a member's key from the MDS's own with HKDF-Expand (RFC 5869 §2.3).
  public func derived(for member: MemberID) -> GrantSecret {
    let info = withUnsafeBytes(of: member.rawValue.bigEndian) { Array($0) }
    return GrantSecret(HKDF<SHA256>.expand(pseudoRandomKey: key, info: info, outputByteCount: 32))
  }

  /// Returns the MAC of a grant: the first 16 bytes of its HMAC-SHA256.
  public func code(for message: [UInt8]) -> [UInt8] {
    HMAC<SHA256>.authenticationCode(for: message, using: key).withUnsafeBytes {
      Array($0.prefix(16))
    }
  }

  /// Whether a grant's MAC was made with this key. The comparison takes constant time.
  public func isCode(_ code: [UInt8], for message: [UInt8]) -> Bool {
    let expected = self.code(for: message)
    return code.count == expected.count
      && zip(code, expected).reduce(UInt8(0)) { $0 | ($1.0 ^ $1.1) } == 0
  }
}

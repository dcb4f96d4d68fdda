import Crypto
import NFSv4
import NIOCore
import Synchronization

/// The cluster's secret keys, and the proof that one side of a connection holds one of them.
///
/// The proof is a challenge-response exchange. Each side sends 32 random bytes and replies with
///
///     HMAC-SHA256(key, label || sessionid || caller's nonce || callee's nonce)
///
/// The two sides use different labels, so one side's proof cannot be replayed as the other's. The
/// key never leaves the process. A proof is valid for its connection and the session it names, and
/// replacing the keys does not invalidate it.
public final class ClusterKeys: Sendable {
  public static let nonceBytes = 32
  public static let proofBytes = 32

  /// The side of the connection that makes a proof.
  public enum Side: Sendable {
    /// The side that sent CHALLENGE: a peer.
    case caller
    /// The side that replies to CHALLENGE.
    case callee

    fileprivate var label: [UInt8] {
      switch self {
      case .caller: Array("p2pnfs proof of the caller, 1".utf8)
      case .callee: Array("p2pnfs proof of the callee, 1".utf8)
      }
    }
  }

  private let current: Mutex<[SymmetricKey]>

  /// - Parameter keys: the first is used for proofs, and all are accepted. Without keys,
  ///   authentication always fails.
  public init(_ keys: [[UInt8]]) { current = Mutex(keys.map { SymmetricKey(data: $0) }) }

  public var isEmpty: Bool { keys.isEmpty }

  /// Replaces the keys.
  public func replace(with keys: [[UInt8]]) {
    current.withLock { $0 = keys.map { SymmetricKey(data: $0) } }
  }

  private var keys: [SymmetricKey] { current.withLock { $0 } }

  public static func newNonce() -> [UInt8] {
    var random = SystemRandomNumberGenerator()
    return (0..<nonceBytes).map { _ in UInt8.random(in: .min ... .max, using: &random) }
  }

  /// Returns this side's proof, made with the first key, or nil if there are no keys.
  public func proof(
    by side: Side, session: Sessionid4, callerNonce: some Collection<UInt8>,
    calleeNonce: some Collection<UInt8>
  ) -> [UInt8]? {
    guard let key = keys.first else { return nil }
    let text = message(side, session, callerNonce, calleeNonce)
    return Array(HMAC<SHA256>.authenticationCode(for: text, using: key))
  }

  /// Returns whether the other side's proof was made with one of the keys. The comparison takes
  /// constant time.
  public func isValid(
    _ proof: some Collection<UInt8>, by side: Side, session: Sessionid4,
    callerNonce: some Collection<UInt8>, calleeNonce: some Collection<UInt8>
  ) -> Bool {
    let text = message(side, session, callerNonce, calleeNonce)
    let code = Array(proof)
    return keys.contains {
      HMAC<SHA256>.isValidAuthenticationCode(code, authenticating: text, using: $0)
    }
  }

  /// Returns the MAC of a signed grant: the first 16 bytes of the HMAC-SHA256 under the first key.
  /// The message starts with a unique label, so the MAC cannot be reused as a cluster key proof.
  public func grantCode(for message: [UInt8]) -> [UInt8]? {
    keys.first.map { Self.grantCode(for: message, using: $0) }
  }

  /// Whether a grant's MAC was made with one of the keys. The comparison takes constant time.
  public func isGrantCode(_ code: [UInt8], for message: [UInt8]) -> Bool {
    keys.contains { key in
      let expected = Self.grantCode(for: message, using: key)
      return code.count == expected.count
        && zip(code, expected).reduce(UInt8(0)) { $0 | ($1.0 ^ $1.1) } == 0
    }
  }

  private static func grantCode(for message: [UInt8], using key: SymmetricKey) -> [UInt8] {
    HMAC<SHA256>.authenticationCode(for: message, using: key).withUnsafeBytes {
      Array($0.prefix(16))
    }
  }

  /// Returns the authenticator for messages on a connection once the caller has proved its key. The
  /// MAC key is derived from the cluster key and is unique to the connection.
  /// - Parameter proof: the caller's proof, or nil on the caller's side, which uses the first key.
  /// - Returns: nil if no key matches.
  public func messageAuthenticator(
    provenBy proof: [UInt8]? = nil, session: Sessionid4, callerNonce: [UInt8],
    calleeNonce: [UInt8]
  ) -> MessageAuthenticator? {
    let text = message(.caller, session, callerNonce, calleeNonce)
    let key =
      if let proof {
        keys.first {
          HMAC<SHA256>.isValidAuthenticationCode(proof, authenticating: text, using: $0)
        }
      } else {
        keys.first
      }
    guard let key else { return nil }
    return MessageAuthenticator(
      key: HKDF<SHA256>.deriveKey(
        inputKeyMaterial: key, salt: callerNonce + calleeNonce,
        info: Array("p2pnfs messages, 2".utf8) + Array(session.xdr.readableBytesView),
        outputByteCount: 32))
  }

  private func message(
    _ side: Side, _ session: Sessionid4, _ callerNonce: some Collection<UInt8>,
    _ calleeNonce: some Collection<UInt8>
  ) -> [UInt8] {
    side.label + Array(session.xdr.readableBytesView) + Array(callerNonce) + Array(calleeNonce)
  }
}

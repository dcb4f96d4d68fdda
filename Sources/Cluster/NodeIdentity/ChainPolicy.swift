import FoundationEssentials
import RPC
import Support
import SwiftASN1
import X509

/// The rules for a remote certificate: path validation (RFC 5280 §6), extended key usage, and the
/// separation of members from NFS clients.
struct ChainPolicy: VerifierPolicy {
  /// The maximum length of a presented chain. The limit bounds the cost of path building, which may
  /// try the certificates in every order.
  static let lengthLimit = 5

  let verifyingCriticalExtensions: [ASN1ObjectIdentifier] = [
    .X509ExtensionID.extendedKeyUsage, .X509ExtensionID.subjectAlternativeName,
  ]
  let use: TLSUse

  func chainMeetsPolicyRequirements(chain: UnverifiedCertificateChain) -> PolicyEvaluationResult {
    chain.allSatisfy(allows)
      ? .meetsPolicy : .failsToMeetPolicy(reason: "its extended key usage excludes this use")
  }

  /// Whether the extended key usage lets the remote end present this certificate. The purposes of
  /// RFC 9289 §7.3 count like serverAuth and clientAuth.
  func allows(_ certificate: Certificate) -> Bool {
    if certificate.extensions[oid: .X509ExtensionID.extendedKeyUsage] == nil { return true }
    guard let usages = try? certificate.extensions.extendedKeyUsage else { return false }
    let isServer = use == .callMember || use == .callServer
    let rpc: ASN1ObjectIdentifier = [1, 3, 6, 1, 5, 5, 7, 3, isServer ? 34 : 33]
    let accepted: [ExtendedKeyUsage.Usage] = [
      .any, isServer ? .serverAuth : .clientAuth, ExtendedKeyUsage.Usage(oid: rpc),
    ]
    return usages.contains { accepted.contains($0) }
  }

  /// Verifies a chain and returns the member that it names. Returns nil if the chain names no
  /// member and `use` does not require one.
  func verify(
    _ chain: [NodeCertificate], roots: [NodeCertificate]
  ) async throws(HandshakeFailure) -> MemberIdentity? {
    guard let leaf = chain.first, chain.count <= Self.lengthLimit else {
      throw HandshakeFailure(.foreign, "expected a chain of 1 to \(Self.lengthLimit) certificates")
    }
    var verifier = Verifier(rootCertificates: CertificateStore(roots.map(\.x509))) {
      RFC5280Policy()
      ChainPolicy(use: use)
    }
    let result = await verifier.validate(
      leaf: leaf.x509, intermediates: CertificateStore(chain.dropFirst().map(\.x509)))
    if case .couldNotValidate(let failures) = result { throw Self.explain(failures.first, leaf) }
    let member = leaf.member
    switch use {
    case .acceptMember where member == nil, .callMember where member == nil:
      throw HandshakeFailure(.foreign, "the certificate of \(leaf.holder) names no cluster member")
    case .acceptClient where member != nil:
      // This is refused, because revoking the node would not close such a connection.
      throw HandshakeFailure(.foreign, "an NFS client used the node certificate of \(leaf.holder)")
    default: return member
    }
  }

  /// - Parameter failure: nil if no path leads to a trusted CA.
  private static func explain(
    _ failure: CertificateValidationResult.PolicyFailure?, _ leaf: NodeCertificate
  ) -> HandshakeFailure {
    let subject = "the certificate of \(leaf.holder)"
    guard let failure else {
      return HandshakeFailure(
        .foreign,
        "\(subject), issued by '\(leaf.x509.issuer)', does not lead to a trusted CA"
          + " or has an unsupported critical extension")
    }
    for certificate in failure.chain {
      let which = certificate == leaf.x509 ? subject : "a CA of \(subject)"
      if certificate.notValidAfter < Date() {
        return HandshakeFailure(.expired, "\(which) expired on \(certificate.notValidAfter)")
      }
      if certificate.notValidBefore > Date() {
        return HandshakeFailure(
          .expired, "\(which) is not valid before \(certificate.notValidBefore)")
      }
    }
    return HandshakeFailure(.foreign, "\(subject) is invalid: \(failure.policyFailureReason)")
  }
}

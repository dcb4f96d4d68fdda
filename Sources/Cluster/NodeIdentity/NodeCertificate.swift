import FoundationEssentials
import Support
import SwiftASN1
import X509

/// An X.509 certificate (RFC 5280) of a node, an NFS client or a CA. Parsing does not verify it.
public struct NodeCertificate: Hashable, Sendable {
  let x509: Certificate
  /// The DER encoding.
  public let der: [UInt8]

  /// Parses a DER-encoded certificate.
  /// - Throws: ``CertificateError`` if it is malformed or uses an unsupported algorithm.
  public init(der: [UInt8]) throws {
    x509 = try CertificateError.during("unusable certificate") { try Certificate(derEncoded: der) }
    self.der = der
  }

  /// Parses all certificates in `pem` and skips other blocks, such as keys.
  /// - Throws: ``CertificateError`` if there is none or one is malformed.
  public static func list(pem: String) throws -> [NodeCertificate] {
    let documents = ((try? PEMDocument.parseMultiple(pemString: pem)) ?? [])
      .filter { $0.discriminator == "CERTIFICATE" }
    guard !documents.isEmpty else { throw CertificateError("expected certificates in PEM format") }
    return try documents.map { try NodeCertificate(der: $0.derBytes) }
  }

  /// The certificate in PEM format (RFC 7468), with a final newline.
  public var pem: String { PEMDocument(type: "CERTIFICATE", derBytes: der).pemString + "\n" }

  /// The SHA-256 digest of the DER-encoded public key.
  public var keyDigest: [UInt8] { x509.publicKey.digest }

  /// The member that the certificate names; nil unless it has exactly one `p2pnfs://` name.
  public var member: MemberIdentity? {
    guard let names = try? x509.extensions.subjectAlternativeNames else { return nil }
    var uris: [String] = []
    var addresses: [HostAddress] = []
    for name in names {
      switch name {
      case .uniformResourceIdentifier(let uri) where uri.hasPrefix(MemberIdentity.uriPrefix):
        uris.append(uri)
      case .ipAddress(let address) where [4, 16].contains(address.bytes.count):
        addresses.append(HostAddress(Array(address.bytes)).unmapped)
      default: break
      }
    }
    guard uris.count == 1, var member = MemberIdentity(uri: uris[0]) else { return nil }
    member.addresses = addresses
    member.keyDigest = keyDigest
    member.expiresAt = expiresAt
    return member
  }

  /// The IDs that revoke an NFS client's certificate: those of its DNS names, its common names and
  /// its serial number, as OpenSSL prints it.
  var clientIDs: [MemberID] {
    let serial = x509.serialNumber.bytes.drop { $0 == 0 }
    let pairs: [String] = serial.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
    var names: [String] = [pairs.joined(), pairs.joined(separator: ":")]
    for attribute in x509.subject.joined() where attribute.type == .RDNAttributeType.commonName {
      names.append(String(attribute.value) ?? "")
    }
    if let alternatives = try? x509.extensions.subjectAlternativeNames {
      for case .dnsName(let name) in alternatives { names.append(name) }
    }
    return names.map { MemberIdentity.derivedID(name: MemberIdentity.clientName($0)) }
  }

  /// The last second of validity, in seconds since 1970.
  public var expiresAt: Int64 { Int64(x509.notValidAfter.timeIntervalSince1970) }

  /// Whether the certificate has expired according to this host's clock.
  public var isExpired: Bool { Self.now > expiresAt }

  /// Whether half of the lifetime has passed.
  public var needsRenewal: Bool { expiresAt - Self.now <= lifetimeSeconds / 2 }

  /// Whether less than a quarter of the lifetime and less than 30 days are left.
  var expiresSoon: Bool { expiresAt - Self.now < min(lifetimeSeconds / 4, 30 * 86_400) }

  /// The validity period without the allowance for slow clocks.
  private var lifetimeSeconds: Int64 {
    let isBackdated = x509.issuer.description.hasPrefix("CN=" + CertificateAuthority.namePrefix)
    let start = Int64(x509.notValidBefore.timeIntervalSince1970)
    return max(0, expiresAt - start - (isBackdated ? CertificateAuthority.backdateSeconds : 0))
  }

  /// The name of the certificate's holder, for use in log and error messages.
  var holder: String { member?.name ?? "'\(x509.subject)'" }

  /// Whether the certificate has the name and the signature of `issuer`.
  public func isIssued(by issuer: NodeCertificate) -> Bool {
    x509.issuer == issuer.x509.subject
      && issuer.x509.publicKey.isValidSignature(x509.signature, for: x509)
  }

  /// This host's clock, in seconds since 1970.
  static var now: Int64 { Int64(Date().timeIntervalSince1970) }
}

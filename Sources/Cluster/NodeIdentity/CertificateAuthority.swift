import FoundationEssentials
import Support
import SwiftASN1
import X509

/// The CA that an MDS runs for its cluster. It signs what it is asked to; callers decide who may
/// have which name. All methods throw ``CertificateError``.
public struct CertificateAuthority: Sendable {
  static let namePrefix = "p2pnfs cluster CA"
  /// How long before its issue a certificate becomes valid. A day covers a clock that was set in
  /// the wrong time zone.
  static let backdateSeconds: Int64 = 86_400
  private static let lifetime = Duration.seconds(20 * 365 * 86_400)

  private let key: NodeKey
  /// The self-signed certificate that nodes and clients trust.
  public let certificate: NodeCertificate

  /// Creates a CA that is valid for 20 years and exists only in memory.
  /// - Throws: the error of the X.509 library if it cannot build or sign the certificate.
  public init() throws {
    let key = NodeKey()
    // The suffix distinguishes the CAs of several clusters in one trust store.
    let name = try Self.subject("\(Self.namePrefix) \(UInt32.random(in: 0...UInt32.max))")
    let extensions = try Certificate.Extensions {
      Critical(BasicConstraints.isCertificateAuthority(maxPathLength: 0))
      Critical(KeyUsage(keyCertSign: true))
      SubjectKeyIdentifier(hash: key.x509.publicKey)
    }
    self.key = key
    certificate = try Self.sign(
      SigningRequest(key), subject: name, extensions, Self.lifetime, issuer: name, key: key)
  }

  /// Loads the CA from `ca.pem` in the state directory of an MDS. Returns nil if there is no such
  /// file; only the MDS creates it.
  /// - Throws: ``CertificateError`` if the file is unreadable or corrupt.
  public init?(directory: String) throws {
    let path = directory + "/ca.pem"
    guard let text = try PrivateFile.read(path) else { return nil }
    self = try CertificateAuthority(pem: text, source: path)
  }

  /// The certificate followed by the private key, as PEM.
  public var pem: String { certificate.pem + key.pem }

  /// Parses the text of ``pem``.
  /// - Parameter source: where the text is stored, for the error message.
  /// - Throws: ``CertificateError`` unless the text has a key and its self-signed certificate.
  public init(pem text: String, source: String) throws {
    guard let key = try? NodeKey(pem: text),
      let certificate = try? NodeCertificate.list(pem: text).first,
      certificate.keyDigest == key.digest, certificate.isIssued(by: certificate)
    else {
      throw CertificateError(
        "\(source) is corrupt; restore it from a backup, or remove it to create a new CA")
    }
    self = CertificateAuthority(key: key, certificate: certificate)
  }

  private init(key: NodeKey, certificate: NodeCertificate) {
    self.key = key
    self.certificate = certificate
  }

  /// Issues a member's certificate, which is valid for both ends of a connection.
  /// - Parameters:
  ///   - name: must satisfy `MemberIdentity.isValidName`.
  ///   - addresses: the addresses at which NFS clients will accept this node as a server.
  ///   - hostNames: the DNS names under which NFS clients will accept this node as a server.
  /// - Throws: ``CertificateError`` if the name is invalid or the certificate cannot be signed.
  public func issue(
    _ request: SigningRequest, role: MemberIdentity.Role, name: String, id: MemberID,
    addresses: [HostAddress] = [], hostNames: [String] = [], lifetime: Duration
  ) throws -> NodeCertificate {
    var names: [GeneralName] = [
      .uniformResourceIdentifier(MemberIdentity(role: role, name: name, id: id).uri)
    ]
    for address in addresses where [4, 16].contains(address.count) {
      names.append(.ipAddress(ASN1OctetString(contentBytes: address.unmapped.bytes[...])))
    }
    names += hostNames.map { GeneralName.dnsName($0) }
    return try issueLeaf(
      request, kind: role.rawValue, name: name, names: names, usages: [.serverAuth, .clientAuth],
      lifetime: lifetime)
  }

  /// Issues a certificate for `xprtsec=mtls`. Its holder can be neither a member nor a server.
  /// - Parameter name: must satisfy `MemberIdentity.isValidName`.
  /// - Throws: ``CertificateError`` if the name is invalid or the certificate cannot be signed.
  public func issueClient(
    _ request: SigningRequest, name: String, lifetime: Duration
  ) throws -> NodeCertificate {
    try issueLeaf(
      request, kind: "client", name: name, names: [.dnsName(name)], usages: [.clientAuth],
      lifetime: lifetime)
  }

  private func issueLeaf(
    _ request: SigningRequest, kind: String, name: String, names: [GeneralName],
    usages: [ExtendedKeyUsage.Usage], lifetime: Duration
  ) throws -> NodeCertificate {
    guard MemberIdentity.isValidName(name) else {
      throw CertificateError("a name must consist of 1 to 253 letters, digits, '.', '_' or '-'")
    }
    return try CertificateError.during("cannot issue a certificate") {
      let usage = try ExtendedKeyUsage(usages)
      let issuerID = SubjectKeyIdentifier(hash: key.x509.publicKey).keyIdentifier
      let extensions = try Certificate.Extensions {
        Critical(BasicConstraints.notCertificateAuthority)
        Critical(KeyUsage(digitalSignature: true))
        usage
        SubjectAlternativeNames(names)
        AuthorityKeyIdentifier(keyIdentifier: issuerID)
      }
      // TLS clients may compare a host name with the common name. The spaces keep a node from
      // impersonating another host through its choice of name.
      return try Self.sign(
        request, subject: Self.subject("p2pnfs \(kind) \(name)"), extensions, lifetime,
        issuer: certificate.x509.subject, key: key)
    }
  }

  /// RFC 5280 limits a common name to 64 characters.
  private static func subject(_ name: String) throws -> DistinguishedName {
    try DistinguishedName { CommonName(String(name.prefix(64))) }
  }

  private static func sign(
    _ request: SigningRequest, subject: DistinguishedName, _ extensions: Certificate.Extensions,
    _ lifetime: Duration, issuer: DistinguishedName, key: NodeKey
  ) throws -> NodeCertificate {
    let now = Double(NodeCertificate.now)
    let certificate = try Certificate(
      version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: request.publicKey,
      notValidBefore: Date(timeIntervalSince1970: now - Double(backdateSeconds)),
      notValidAfter: Date(timeIntervalSince1970: now + lifetime.inSeconds),
      issuer: issuer, subject: subject, extensions: extensions, issuerPrivateKey: key.x509)
    return try NodeCertificate(der: derBytes(of: certificate))
  }
}

import NodeIdentity
import Support

/// A CA for tests. Each call generates a new key. Invalid arguments stop the program.
public struct TestPKI: Sendable {
  /// A CA for tests that need only one.
  public static let shared = TestPKI()

  public let authority: CertificateAuthority

  public init() { authority = succeeding { try CertificateAuthority() } }

  /// Returns a member's credentials. Without `id`, the ID is derived from the name.
  public func credentials(
    role: MemberIdentity.Role = .peer, name: String = "peer", id: MemberID? = nil,
    addresses: [HostAddress] = [[127, 0, 0, 1]], lifetime: Duration = .seconds(86_400)
  ) -> NodeCredentials {
    make {
      try authority.issue(
        $0, role: role, name: name, id: id ?? MemberIdentity.derivedID(name: name),
        addresses: addresses, lifetime: lifetime)
    }
  }

  /// Returns the credentials of a peer whose certificate expired an hour ago.
  public func expired() -> NodeCredentials { credentials(lifetime: .seconds(-3600)) }

  /// Returns the credentials of a peer that trusts this CA but has a certificate from another.
  public func foreign() -> NodeCredentials {
    let other = TestPKI().authority
    return make(alsoTrusting: [other.certificate]) {
      try other.issue($0, role: .peer, name: "peer", id: 1, lifetime: .seconds(86_400))
    }
  }

  /// Returns the credentials of an NFS client with `xprtsec=mtls`.
  public func client(name: String = "client") -> NodeCredentials {
    make { try authority.issueClient($0, name: name, lifetime: .seconds(86_400)) }
  }

  /// Returns credentials that trust this CA and have no certificate.
  public func anonymous() -> NodeCredentials {
    succeeding { try NodeCredentials(trusting: [authority.certificate]) }
  }

  /// Writes `site-ca.crt`, `NAME.crt` and `NAME.key` to an existing directory.
  /// - Returns: the line of a configuration file that names them.
  @discardableResult
  public func writeSiteFiles(
    in directory: String, role: MemberIdentity.Role, name: String, id: MemberID? = nil,
    addresses: [HostAddress] = [[127, 0, 0, 1]], lifetime: Duration = .seconds(86_400)
  ) throws -> String {
    let key = NodeKey()
    let certificate = try authority.issue(
      SigningRequest(key), role: role, name: name, id: id ?? MemberIdentity.derivedID(name: name),
      addresses: addresses, lifetime: lifetime)
    let (ca, stem) = ("\(directory)/site-ca.crt", "\(directory)/\(name)")
    try PrivateFile.write(authority.certificate.pem, to: ca)
    try PrivateFile.write(certificate.pem, to: stem + ".crt")
    try PrivateFile.write(key.pem, to: stem + ".key")
    return "tls: {ca_file: \(ca), cert_file: \(stem).crt, key_file: \(stem).key}"
  }

  private func make(
    alsoTrusting others: [NodeCertificate] = [], _ issue: (SigningRequest) throws -> NodeCertificate
  ) -> NodeCredentials {
    let key = NodeKey()
    let credentials = NodeCredentials()
    succeeding {
      try credentials.install(
        key: key, chain: [issue(SigningRequest(key))], roots: [authority.certificate] + others)
    }
    return credentials
  }
}

private func succeeding<Value>(_ body: () throws -> Value) -> Value {
  do {
    return try body()
  } catch {
    preconditionFailure("cannot make a test certificate: \(error)")
  }
}

import NIOSSL
import RPC
import Support

/// A consistent set of a node's certificate, its trusted CAs and the TLS contexts made from them.
struct TLSMaterial: Sendable {
  private(set) var roots: [NodeCertificate] = []
  /// The node's certificate and its issuers, up to a root. Empty if the node has none.
  private(set) var path: [NodeCertificate] = []
  private(set) var local: MemberIdentity?
  private(set) var accepting: NIOSSLContext?
  private(set) var calling: NIOSSLContext?

  init() {}

  /// Creates the material of a caller without a certificate.
  init(roots: [NodeCertificate]) throws {
    self.roots = roots
    calling = try NIOSSLContext(configuration: Self.common)
  }

  init(key: NodeKey, chain: [NodeCertificate], roots: [NodeCertificate]) throws {
    guard let leaf = chain.first, chain.count <= ChainPolicy.lengthLimit else {
      throw CertificateError("expected a chain of 1 to \(ChainPolicy.lengthLimit) certificates")
    }
    guard leaf.keyDigest == key.digest else {
      throw CertificateError("the first certificate does not belong to the private key")
    }
    self.roots = roots
    path = try Self.path(from: leaf, through: chain.dropFirst(), to: roots)
    local = leaf.member
    var configuration = Self.common
    configuration.certificateChain = try chain.map {
      .certificate(try NIOSSLCertificate(bytes: $0.der, format: .der))
    }
    configuration.privateKey = .privateKey(
      try NIOSSLPrivateKey(bytes: Array(key.pem.utf8), format: .pem))
    calling = try NIOSSLContext(configuration: configuration)
    // Joining nodes and mounts with xprtsec=tls have no certificate.
    configuration.certificateVerification = .optionalVerification
    accepting = try NIOSSLContext(configuration: configuration)
  }

  /// Reads a site's files and checks that other members would accept the certificate's contents.
  /// An expired certificate is loaded, so that an MDS still starts and serves plain NFS.
  static func load(_ site: CertificateFiles.Site, role: MemberIdentity.Role?) throws -> TLSMaterial
  {
    let key = try PrivateFile.load(site.key, isSecret: true) { try NodeKey(pem: $0) }
    let roots = try PrivateFile.load(site.ca) { try NodeCertificate.list(pem: $0) }
    return try PrivateFile.load(site.certificate) { text in
      let material = try TLSMaterial(key: key, chain: NodeCertificate.list(pem: text), roots: roots)
      guard let local = material.local, role == nil || local.role == role else {
        throw CertificateError(
          "the certificate needs exactly one subject alternative name of the form"
            + " URI:p2pnfs://\(role?.rawValue ?? "ROLE")/NAME")
      }
      for use in [TLSUse.acceptMember, .callMember] {
        guard material.path.allSatisfy({ ChainPolicy(use: use).allows($0.x509) }) else {
          throw CertificateError("the extended key usage must include serverAuth and clientAuth")
        }
      }
      return material
    }
  }

  private static func path(
    from leaf: NodeCertificate, through intermediates: ArraySlice<NodeCertificate>,
    to roots: [NodeCertificate]
  ) throws -> [NodeCertificate] {
    let issuers = roots.filter { leaf.isIssued(by: $0) }
    if let root = issuers.max(by: { $0.expiresAt < $1.expiresAt }) { return [leaf, root] }
    guard let next = intermediates.first, leaf.isIssued(by: next) else {
      throw CertificateError(
        "no trusted CA issued the certificate; check the CA, and append intermediate CAs in order")
    }
    return try [leaf] + path(from: next, through: intermediates.dropFirst(), to: roots)
  }

  private static var common: TLSConfiguration {
    var configuration = TLSConfiguration.makeClientConfiguration()
    configuration.minimumTLSVersion = .tlsv13
    configuration.certificateVerification = .noHostnameVerification
    // `ChainPolicy` replaces the library's checks, so the system's CAs need not be loaded.
    configuration.trustRoots = .certificates([])
    // RFC 9289 §7.2. It is offered but not required, because tlshd does not send it.
    configuration.applicationProtocols = ["sunrpc"]
    return configuration
  }
}

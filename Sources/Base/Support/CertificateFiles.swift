/// The PEM files with which a site supplies its own certificates, as absolute paths.
public struct CertificateFiles: Hashable, Sendable {
  /// The files that give a node its identity.
  public struct Site: Hashable, Sendable {
    /// The CAs that may issue node certificates.
    public var ca: String
    /// The node's certificate, followed by any intermediate CAs.
    public var certificate: String
    /// The node's unencrypted private key.
    public var key: String

    public init(ca: String, certificate: String, key: String) {
      self.ca = ca
      self.certificate = certificate
      self.key = key
    }
  }

  /// The node's identity; nil if the MDS issues it.
  public var site: Site?
  /// The CAs that may issue NFS clients' certificates; nil for those that issue node certificates.
  public var clientCA: String?

  public init(site: Site? = nil, clientCA: String? = nil) {
    self.site = site
    self.clientCA = clientCA
  }

  /// All paths that are set.
  public var paths: [String] {
    [site?.ca, site?.certificate, site?.key, clientCA].compactMap { $0 }
  }
}

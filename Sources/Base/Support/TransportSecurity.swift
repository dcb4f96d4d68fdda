/// The protection of a connection, named as in the `xprtsec` option of exports(5) and nfs(5).
public enum TransportSecurity: String, CaseIterable, Hashable, Codable, Sendable {
  /// TCP without encryption.
  case plain = "none"
  /// TLS in which only the server presented a certificate.
  case tls
  /// TLS in which both ends presented a certificate that the other accepted.
  case mtls
}

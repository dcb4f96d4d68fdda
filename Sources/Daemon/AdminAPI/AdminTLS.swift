import NIOSSL

/// A setting, file or address of the admin API that cannot be used.
public struct AdminError: Error, Hashable, Sendable, CustomStringConvertible {
  /// The failure and its remedy.
  public let description: String

  /// Creates an error with a message.
  public init(_ description: String) { self.description = description }
}

/// The TLS 1.3 configuration of one end of an admin connection.
public struct AdminTLS: Sendable {
  /// The context for new connections.
  public let context: NIOSSLContext

  /// Loads a server's certificate chain and private key from PEM files.
  /// - Throws: ``AdminError`` if a file cannot be read or parsed, or the TLS library refuses the
  ///   pair.
  public init(certificateFile: String, keyFile: String) throws(AdminError) {
    do {
      let chain = try NIOSSLCertificate.fromPEMFile(certificateFile)
      let key = try NIOSSLPrivateKey(file: keyFile, format: .pem)
      var configuration = TLSConfiguration.makeServerConfiguration(
        certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key))
      configuration.minimumTLSVersion = .tlsv13
      context = try NIOSSLContext(configuration: configuration)
    } catch {
      throw AdminError(
        "admin.tls: cannot load \(certificateFile) and \(keyFile) (\(error)); they must be "
          + "readable PEM files with a certificate and its unencrypted key")
    }
  }

  /// Loads the CAs that a client trusts. The server's certificate must also name its host.
  /// - Throws: ``AdminError`` if the file cannot be read or parsed.
  public init(caFile: String) throws(AdminError) {
    do {
      var configuration = TLSConfiguration.makeClientConfiguration()
      configuration.trustRoots = .certificates(try NIOSSLCertificate.fromPEMFile(caFile))
      configuration.minimumTLSVersion = .tlsv13
      context = try NIOSSLContext(configuration: configuration)
    } catch {
      throw AdminError("cannot load \(caFile) (\(error)); it must be a PEM file with certificates")
    }
  }
}

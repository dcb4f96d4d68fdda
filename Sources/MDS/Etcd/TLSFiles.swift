import FoundationEssentials
import NIOSSL

/// A client's TLS configuration, which follows changes to its PEM files.
struct TLSFiles {
  private let ca: String?
  private let certificate: String?
  private let key: String?
  private var loaded: [[UInt8]?] = []
  /// The last valid configuration. It stays in use while the files are half replaced.
  private(set) var context: NIOSSLContext?
  /// Why the current files cannot be used.
  private(set) var failure: String?

  init(ca: String?, certificate: String?, key: String?) {
    self.ca = ca
    self.certificate = certificate
    self.key = key
  }

  mutating func reload() {
    failure = nil
    do {
      let (roots, chain, secret) = try (read(ca), read(certificate), read(key))
      guard [roots, chain, secret] != loaded else { return }
      var configuration = TLSConfiguration.makeClientConfiguration()
      configuration.minimumTLSVersion = .tlsv12
      configuration.shutdownTimeout = .milliseconds(100)
      if let roots {
        configuration.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(roots))
      }
      if let chain, let secret {
        let certificates = try NIOSSLCertificate.fromPEMBytes(chain)
        configuration.certificateChain = certificates.map { .certificate($0) }
        configuration.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: secret, format: .pem))
      }
      context = try NIOSSLContext(configuration: configuration)
      loaded = [roots, chain, secret]
    } catch let error as EtcdError {
      failure = error.description
    } catch {
      let paths = [ca, certificate, key].compactMap { $0 }.joined(separator: ", ")
      failure =
        "cannot load \(paths) (\(error)); they must be PEM files, and the key must be "
        + "unencrypted and match the certificate"
    }
  }

  private func read(_ path: String?) throws -> [UInt8]? {
    guard let path else { return nil }
    guard let data = FileManager.default.contents(atPath: path), !data.isEmpty else {
      throw EtcdError(.configuration, "\(path) is missing, empty or not readable by this user")
    }
    return [UInt8](data)
  }
}

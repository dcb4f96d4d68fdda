import Exports
import NIOCore
import NIOSSL
import RPC
import Support
import Telemetry
import X509

/// RPC-with-TLS to a filer (RFC 9289). The filer's certificate must come from a configured CA, and
/// name the host as the export does.
struct FilerTLS: ConnectionSecurity {
  /// It bounds the cost of path building, which may try the certificates in every order.
  private static let chainLimit = 5

  private let address: FilerAddress
  private let problems: ProblemTracker
  private let roots: CertificateStore
  private let context: NIOSSLContext

  /// Reads the files. Each connection does that, so renewed certificates need no reload.
  /// - Returns: nil for plain TCP.
  init?(_ options: FilerOptions) throws(HandshakeFailure) {
    guard let files = options.address.tls else { return nil }
    address = options.address
    problems = options.problems
    var configuration = TLSConfiguration.makeClientConfiguration()
    configuration.minimumTLSVersion = .tlsv13
    configuration.applicationProtocols = ["sunrpc"]
    // `verify` replaces the library's checks.
    configuration.certificateVerification = .noHostnameVerification
    configuration.trustRoots = .certificates([])
    var path = files.ca
    do {
      roots = CertificateStore(try Self.parse(NIOSSLCertificate.fromPEMFile(path)))
      if let certificate = files.certificate, let key = files.key {
        path = certificate
        configuration.certificateChain = try NIOSSLCertificate.fromPEMFile(path).map {
          .certificate($0)
        }
        path = key
        configuration.privateKey = .privateKey(try NIOSSLPrivateKey(file: path, format: .pem))
      }
      context = try NIOSSLContext(configuration: configuration)
    } catch {
      let failure = HandshakeFailure(.unavailable, "cannot use the PEM file \(path) (\(error))")
      problems.report(
        Problem(.filerTLSFailed, subject: "\(address)", detail: "\(failure)"), for: .seconds(60))
      throw failure
    }
  }

  private static func parse(_ chain: [NIOSSLCertificate]) throws -> [Certificate] {
    try chain.map { try Certificate(derEncoded: $0.toDERBytes()) }
  }

  func context(for use: TLSUse) -> NIOSSLContext? { context }

  func verify(_ chain: [NIOSSLCertificate], for use: TLSUse) async throws(HandshakeFailure)
    -> MemberIdentity?
  {
    guard chain.count <= Self.chainLimit, let parsed = try? Self.parse(chain),
      let leaf = parsed.first
    else { throw HandshakeFailure(.foreign, "its certificates are malformed or too many") }
    let (host, isNumeric) = (
      address.host, (try? SocketAddress(ipAddress: address.host, port: 0)) != nil
    )
    var verifier = Verifier(rootCertificates: roots) {
      RFC5280Policy()
      ServerIdentityPolicy(serverHostname: isNumeric ? nil : host, serverIP: isNumeric ? host : nil)
    }
    let result = await verifier.validate(
      leaf: leaf, intermediates: CertificateStore(parsed.dropFirst()))
    guard case .couldNotValidate(let failures) = result else { return nil }
    let reason = failures.first.map { "\($0.policyFailureReason)" } ?? "its CA is not trusted"
    throw HandshakeFailure(.foreign, "the certificate of '\(leaf.subject)' is refused: \(reason)")
  }

  func established(_ connection: RPCConnection) {}

  func handshakeFailed(_ failure: HandshakeFailure, for use: TLSUse, remote: SocketAddress?) {
    problems.report(
      Problem(.filerTLSFailed, subject: "\(address)", detail: "\(failure)"), for: .seconds(60))
  }
}

extension Problem.Kind {
  static let filerTLSFailed = Problem.Kind(
    "filer_tls_failed", summary: "the MDS cannot start TLS with a filer",
    remedy: "check the filer's TLS service, both certificates, and 'filer_ca_file'")
}

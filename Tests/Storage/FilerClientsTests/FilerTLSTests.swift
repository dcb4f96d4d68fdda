import NIOPosix
import NodeIdentity
import ONCRPC
import RPC
import Support
import Telemetry
import TestPKI
import TestSupport
import Testing

@testable import Exports
@testable import FilerClients
@testable import ScriptedFilers

@Suite struct FilerTLSTests {
  /// Passes calls to a filer, but those of NFS only from clients with certificates.
  private struct Gate: RPCService {
    let filer: any ScriptedFiler

    func opened(_ connection: RPCConnection) { filer.opened(connection) }
    func closed(_ connection: RPCConnection) { filer.closed(connection) }
    func received(_ call: RPCCall, on connection: RPCConnection) {
      guard call.prog == 100_003, connection.identity.transport != .mtls else {
        return filer.received(call, on: connection)
      }
      connection.reply(to: call, .authError(.AUTH_TOOWEAK))
    }
  }

  /// Runs `body` with the address of a filer, which has the files for mutual TLS.
  /// - Parameter security: the filer's certificate; nil if it has no TLS.
  private func withFiler(
    _ version: FilerAddress.Version, _ security: NodeCredentials?,
    _ body: @Sendable (FilerOptions) throws -> Void
  ) async throws {
    let filer: any ScriptedFiler = version == .v3 ? ScriptedNFSv3Filer() : ScriptedNFSv4Filer()
    let group = MultiThreadedEventLoopGroup.singleton
    let listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: group, service: Gate(filer: filer),
      limits: RPCConnectionLimits(), connectionLimit: 64, security: security, logger: quiet)
    filer.port = listener.localAddress?.port ?? 0
    let (directory, authority, key) = (TemporaryDirectory(), TestPKI.shared.authority, NodeKey())
    defer { withExtendedLifetime(directory) {} }
    let certificate = try authority.issueClient(
      SigningRequest(key), name: "mds", lifetime: .seconds(3600))
    let paths = try [authority.certificate.pem, certificate.pem, key.pem].enumerated().map {
      try directory.write(Array($1.utf8), to: "\($0)")
      return "\(directory.path)/\($0)"
    }
    var address = FilerAddress(
      host: "127.0.0.1", path: "/a/b/c", version: version, port: filer.port)
    address.tls = FilerAddress.TLSFiles(ca: paths[0], certificate: paths[1], key: paths[2])
    var options = FilerOptions(
      address: address, clientName: "mds", group: group, problems: ProblemTracker(logger: quiet))
    options.environment = (filer as? ScriptedNFSv3Filer)?.environment ?? .standard
    let result = await onOwnThread { [options] in Result { try body(options) } }
    await listener.close()
    try result.get()
  }

  private func refusal(_ options: FilerOptions) -> String {
    #expect(throws: StorageError.self) { try options.connect() }?.description ?? ""
  }

  @Test(
    "a filer that requires mutual TLS is served with it, and explains a refusal without",
    arguments: [FilerAddress.Version.v42, .v3])
  func mutual(version: FilerAddress.Version) async throws {
    try await withFiler(version, TestPKI.shared.credentials(role: .mds)) { options in
      let client = try options.connect()
      defer { client.shutDown(keepsLocks: false) }
      let found = client.attributes(of: [client.facts.root], as: AuthsysParms(uid: 1, gid: 1))
      #expect(try found[0].get().type == .NF4DIR && options.problems.active.isEmpty)
      func weakened(_ change: (inout FilerAddress.TLSFiles?) -> Void) -> FilerOptions {
        var (weak, address) = (options, options.address)
        change(&address.tls)
        weak.route = FilerRoute(address)
        return weak
      }
      let missing = FilerAddress.TLSFiles(ca: "/missing", certificate: nil, key: nil)
      let (anonymous, plain) = (weakened { $0?.certificate = nil }, weakened { $0 = nil })
      let broken = weakened { $0 = missing }
      #expect(refusal(anonymous).contains("'filer_cert_file'"))
      #expect(refusal(plain).contains("'filer_ca_file'"))
      #expect(refusal(broken).contains("/missing"))
    }
  }

  @Test(
    "a filer without a valid certificate for its name is refused and reported",
    arguments: [FilerAddress.Version.v42, .v3], 0..<4)
  func impostor(version: FilerAddress.Version, index: Int) async throws {
    let pki = TestPKI.shared
    let (security, text): (NodeCredentials?, String) = [
      (nil, "does not offer"), (pki.foreign(), "not trusted"), (pki.expired(), "expired"),
      (pki.credentials(addresses: [[127, 0, 0, 9]]), "match"),
    ][index]
    try await withFiler(version, security) { options in
      let message = refusal(options)
      #expect(message.contains(text))
      #expect(options.problems.active.map(\.kind) == ["filer_tls_failed"])
    }
  }
}

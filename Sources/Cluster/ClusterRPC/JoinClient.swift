import ClusterWire
import Logging
import NIOCore
import NodeIdentity
import RPC
import Support
import XDR

/// Obtains a node's certificate from the MDS with the cluster key.
///
/// The methods throw `JoinRefusal1`, `CertificateError`, `XDRError`, or the error of connecting or
/// calling.
public struct JoinClient: Sendable {
  private let host: String
  private let port: Int
  private let keys: JoinKeys
  private let group: any EventLoopGroup
  private let logger: Logger

  /// Creates a client of the MDS at `host` and `port`.
  public init(
    host: String, port: Int, keys: [[UInt8]], group: any EventLoopGroup,
    logger: Logger = Logger(label: "join") { _ in SwiftLogNoOpLogHandler() }
  ) {
    self.host = host
    self.port = port
    self.keys = JoinKeys(keys)
    self.group = group
    self.logger = logger
  }

  /// Fetches the CA certificate without TLS, and authenticates it with the cluster key.
  /// - Throws: `JoinRefusal1.wrongKey` if the MDS has none of the keys, `JoinRefusal1.disabled` if
  ///   it runs no CA, or the error of connecting, of the call or of decoding the reply.
  public func discoverCA() async throws -> NodeCertificate {
    let connection = try await RPCConnector.connect(
      host: host, port: port, group: group, service: NoCalls(), limits: RPCConnectionLimits(),
      timeout: .seconds(5), logger: logger)
    defer { connection.close() }
    let info = try CLUSTER_INFO1res(
      xdr: await Self.call(.CLUSTER_INFO, keys.codes(.identifier).xdr, on: connection))
    guard !info.ca.isEmpty else { throw JoinRefusal1.disabled }
    guard !keys.makers(of: info.codes, .ca, info.ca).isEmpty else { throw JoinRefusal1.wrongKey }
    return try NodeCertificate(der: info.ca)
  }

  /// Requests a node certificate from the MDS, whose own certificate must come from `ca`.
  /// - Parameter name: characters that a name cannot have become hyphens. The MDS adds a suffix if
  ///   the name belongs to another key.
  /// - Throws: the `JoinRefusal1` of the MDS, `HandshakeFailure` if `ca` has not certified it, or
  ///   the error of connecting, of the call or of decoding the reply.
  public func certificate(
    for key: NodeKey, name: String, from ca: NodeCertificate, isTemporary: Bool = false
  ) async throws -> NodeCertificate {
    let connection = try await RPCConnector.connect(
      to: .mds, host: host, port: port, security: NodeCredentials(trusting: [ca]), group: group,
      timeout: .seconds(5), logger: logger)
    defer { connection.close() }
    let letters: [Character] = name.map { MemberIdentity.isValidName(String($0)) ? $0 : "-" }
    let arguments = JOIN1args(
      request: try key.signingRequest(), keyDigest: key.digest,
      tokens: keys.codes(.token, key.digest),
      name: String(letters.prefix(JOIN1args.nameLimitBytes)), isTemporary: isTemporary)
    return try Self.certificate(in: await Self.call(.JOIN, arguments.xdr, on: connection))
  }

  /// Fetches the CA and then requests a certificate, for an identity that is kept only in memory.
  /// It waits for up to 30 seconds while the MDS finds out whether the name is in use.
  /// - Throws: the errors of ``discoverCA()`` and ``certificate(for:name:from:isTemporary:)``, or
  ///   `CertificateError` if the issued certificate is unusable.
  public func join(
    name: String, key: NodeKey = NodeKey(), isTemporary: Bool = false
  ) async throws -> NodeCredentials {
    let ca = try await discoverCA()
    let deadline = ContinuousClock.now + .seconds(isTemporary ? 0 : 30)
    while true {
      do {
        let issued = try await certificate(for: key, name: name, from: ca, isTemporary: isTemporary)
        let credentials = NodeCredentials()
        try credentials.install(key: key, chain: [issued], roots: [ca])
        return credentials
      } catch JoinRefusal1.unavailable where ContinuousClock.now < deadline {
        try await Task.sleep(for: .milliseconds(500))
      }
    }
  }

  /// Renews the certificate with which a connection to the MDS was opened. It needs no cluster key.
  /// - Throws: the `JoinRefusal1` of the MDS, `RPCCallError`, or the error of decoding the reply.
  public static func renew(_ key: NodeKey, on connection: RPCConnection) async throws
    -> NodeCertificate
  {
    let arguments = JOIN1args(request: try key.signingRequest())
    return try certificate(in: await call(.RENEW, arguments.xdr, on: connection))
  }

  /// Asks the MDS to forget a node whose peer has stopped. It needs no cluster key.
  /// - Throws: the `JoinRefusal1` of the MDS, or the error of connecting or of the call.
  public func leave(as identity: IdentityFile) async throws {
    let credentials = NodeCredentials()
    try identity.install(in: credentials)
    let connection = try await RPCConnector.connect(
      to: .mds, host: host, port: port, security: credentials, group: group,
      timeout: .seconds(5), logger: logger)
    defer { connection.close() }
    let arguments = JOIN1args(request: [], keyDigest: identity.key.digest)
    let reply = try JOIN1res(xdr: await Self.call(.RENEW, arguments.xdr, on: connection))
    if case .refused(let refusal) = reply { throw refusal }
  }

  /// Calls TRUST on a member's connection to the MDS. By default, the reply does not wait.
  /// - Throws: `RPCCallError` if the call fails or times out, or `XDRError` for a malformed reply.
  public static func trust(
    _ arguments: TRUST1args = TRUST1args(), on connection: RPCConnection
  ) async throws -> TRUST1res {
    let timeout = TimeAmount.seconds(arguments.version == 0 ? 10 : 120)
    return try TRUST1res(xdr: await call(.TRUST, arguments.xdr, on: connection, timeout: timeout))
  }

  private static func certificate(in reply: ByteBuffer) throws -> NodeCertificate {
    switch try JOIN1res(xdr: reply) {
    case .issued(let der): return try NodeCertificate(der: der)
    case .refused(let refusal): throw refusal
    }
  }

  private static func call(
    _ procedure: BlockProtocol.Procedure, _ arguments: ByteBuffer, on connection: RPCConnection,
    timeout: TimeAmount = .seconds(10)
  ) async throws -> ByteBuffer {
    try await connection.call(
      program: BlockProtocol.program, version: BlockProtocol.baseVersion,
      procedure: procedure.rawValue, arguments: arguments, timeout: timeout
    ).get()
  }
}

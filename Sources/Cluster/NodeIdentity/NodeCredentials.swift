import Logging
import NIOCore
import NIOSSL
import RPC
import Support
import Synchronization
import Telemetry

/// Holds a daemon's certificate and verifies the certificates of remote hosts. This class is
/// thread-safe.
///
/// A member's connection ends when the member is revoked, when the certificate that it presented
/// expires, or when a CA is no longer trusted. So does an NFS client's, except that it outlasts the
/// certificate.
public final class NodeCredentials: ConnectionSecurity {
  /// A connection, and the IDs whose revocation ends it.
  private typealias Certified = (connection: RPCConnection, ids: [MemberID])

  private struct State {
    var material = TLSMaterial()
    /// The CAs of NFS clients; nil if they are those of members.
    var clientRoots: [NodeCertificate]?
    /// Whether the first call of `load` named a site certificate.
    var hasSiteCertificate: Bool?
    var revoked: Set<MemberID> = []
    /// The open connections of members, and of NFS clients with certificates.
    var connections: [ObjectIdentifier: Certified] = [:]
    var failureCounts: [HandshakeFailure.Cause: Int] = [:]
  }

  private let state = Mutex(State())
  private let problems: ProblemTracker?
  /// Logs failures that are no reason to alert, such as those from port scans and restarts.
  private let unlisted: ProblemTracker?

  /// Creates credentials that can neither accept nor make a TLS connection yet.
  /// - Parameters:
  ///   - problems: receives refused certificates and the coming expiry of this node's own.
  ///   - logger: receives all other handshake failures, at a limited rate.
  public init(problems: ProblemTracker? = nil, logger: Logger? = nil) {
    self.problems = problems
    unlisted = logger.map { ProblemTracker(logger: $0) }
  }

  /// Creates the credentials of a caller that verifies servers and has no certificate itself.
  /// - Throws: the error of the TLS library if it cannot create a context.
  public convenience init(trusting roots: [NodeCertificate]) throws {
    self.init()
    adopt(try TLSMaterial(roots: roots))
  }

  /// The member that this node's certificate names; nil until the node has one.
  public var local: MemberIdentity? { state.withLock { $0.material.local } }

  /// This node's certificate.
  public var certificate: NodeCertificate? { state.withLock { $0.material.path.first } }

  /// The CAs that may issue members' certificates.
  public var roots: [NodeCertificate] { state.withLock { $0.material.roots } }

  // MARK: Changing certificates and trust

  /// Uses a certificate for all new connections. If a CA is no longer among `roots`, all members
  /// have to reconnect.
  /// - Parameter chain: the node's certificate, followed by any intermediate CAs.
  /// - Throws: ``CertificateError`` if the key, chain and roots do not belong together.
  public func install(key: NodeKey, chain: [NodeCertificate], roots: [NodeCertificate]) throws {
    adopt(
      try CertificateError.during("cannot use the certificate") {
        try TLSMaterial(key: key, chain: chain, roots: roots)
      })
  }

  /// Reads the files that the configuration names, at the start and on each reload. It blocks.
  /// - Parameter role: the role that a site certificate must name; nil accepts both.
  /// - Throws: ``CertificateError`` if a file is unusable or would change the node's identity.
  ///   Nothing has changed then.
  public func load(_ files: CertificateFiles, role: MemberIdentity.Role? = nil) throws {
    let material = try files.site.map { try TLSMaterial.load($0, role: role) }
    let clientRoots = try files.clientCA.map { path in
      try PrivateFile.load(path) { try NodeCertificate.list(pem: $0) }
    }
    if let previous = state.withLock({ $0.hasSiteCertificate }), previous != (material != nil) {
      throw CertificateError("adding or removing tls.cert_file requires a restart")
    }
    if let previous = local, let next = material?.local, previous.uri != next.uri {
      throw CertificateError("changing from \(previous.uri) to \(next.uri) requires a restart")
    }
    let formerRoots = state.withLock { $0.clientRoots ?? $0.material.roots }
    state.withLock {
      $0.clientRoots = clientRoots
      $0.hasSiteCertificate = material != nil
    }
    if let material { adopt(material) }
    if !Set(formerRoots).isSubset(of: clientRoots ?? roots) {
      closeConnections { $0.connection.identity.member == nil }
    }
  }

  /// Replaces the revoked members and NFS clients, and closes their connections in both directions.
  public func setRevoked(_ ids: Set<MemberID>) {
    state.withLock { $0.revoked = ids }
    closeConnections { $0.ids.contains(where: ids.contains) }
  }

  /// Returns a connection that the revocation of an ID would close.
  public func connection(of id: MemberID) -> RPCConnection? {
    state.withLock { $0.connections.values.first { $0.ids.contains(id) }?.connection }
  }

  /// Closes the connections whose remote certificate has expired, and reports a problem if this
  /// node's certificate or one of its CAs expires soon. Call it once a second.
  public func tick() {
    let now = NodeCertificate.now
    closeConnections { $0.connection.identity.member?.expiresAt ?? now < now }
    for (name, certificate) in watchedCertificates {
      if certificate.expiresSoon {
        let detail = "valid until \(certificate.x509.notValidAfter)"
        problems?.report(
          Problem(.certificateExpiring, subject: name, detail: detail), for: .seconds(30))
      } else {
        problems?.resolve(.certificateExpiring, subject: name)
      }
    }
  }

  private func adopt(_ material: TLSMaterial) {
    let previous = state.withLock { state in
      let previous = state.material.roots
      state.material = material
      return previous
    }
    if !Set(previous).isSubset(of: material.roots) { closeConnections { _ in true } }
  }

  private func closeConnections(where isEnded: (Certified) -> Bool) {
    for entry in state.withLock({ Array($0.connections.values) }) where isEnded(entry) {
      entry.connection.close()
    }
  }

  // MARK: ConnectionSecurity

  public func context(for use: TLSUse) -> NIOSSLContext? {
    switch use {
    case .acceptClient, .acceptMember: state.withLock { $0.material.accepting }
    case .callMember, .callServer: state.withLock { $0.material.calling }
    }
  }

  public func verify(
    _ chain: [NIOSSLCertificate], for use: TLSUse
  ) async throws(HandshakeFailure) -> MemberIdentity? {
    guard let parsed = try? chain.map({ try NodeCertificate(der: $0.toDERBytes()) }) else {
      throw HandshakeFailure(.foreign, "a certificate is malformed or of an unsupported kind")
    }
    let clientRoots = use == .acceptClient ? state.withLock({ $0.clientRoots }) : nil
    let member = try await ChainPolicy(use: use).verify(parsed, roots: clientRoots ?? roots)
    let ids = member.map { [$0.id] } ?? parsed[0].clientIDs
    if let failure = revocation(of: ids, named: parsed[0].holder) { throw failure }
    return member
  }

  public func established(_ connection: RPCConnection) {
    let member = connection.identity.member
    guard member != nil || connection.identity.transport == .mtls else { return }
    guard let ids = member.map({ [$0.id] }) ?? Self.certificate(on: connection)?.clientIDs else {
      return connection.close()
    }
    let key = ObjectIdentifier(connection)
    state.withLock { $0.connections[key] = (connection, ids) }
    connection.channel.closeFuture.whenComplete { _ in
      _ = self.state.withLock { $0.connections.removeValue(forKey: key) }
    }
    // The holder may have been revoked since `verify`, so check again. A later revocation will find
    // the connection in the table.
    guard let failure = revocation(of: ids, named: member?.name ?? "a client") else { return }
    record(failure, remote: connection.remoteAddress)
    connection.close()
  }

  public func handshakeFailed(_ failure: HandshakeFailure, for use: TLSUse, remote: SocketAddress?)
  {
    // This alert is all that a server learns from a caller that does not accept its certificate.
    if use == .acceptMember, local?.role == .mds,
      failure.description.hasSuffix("CERTIFICATE_UNKNOWN")
    {
      let subject = "peer \(remote?.ipAddress ?? "unknown")"
      problems?.report(Problem(.certificateRefused, subject: subject), for: .seconds(30))
    }
    record(failure, remote: remote)
  }

  private static func certificate(on connection: RPCConnection) -> NodeCertificate? {
    let presented = try? connection.channel.pipeline.syncOperations.nioSSL_peerCertificate()
    return presented.flatMap { try? NodeCertificate(der: $0.toDERBytes()) }
  }

  private func revocation(of ids: [MemberID], named name: @autoclosure () -> String)
    -> HandshakeFailure?
  {
    guard state.withLock({ !$0.revoked.isDisjoint(with: ids) }) else { return nil }
    return HandshakeFailure(.revoked, "\(name()) has been revoked")
  }

  private func record(_ failure: HandshakeFailure, remote: SocketAddress?) {
    let tracker: ProblemTracker? =
      switch failure.cause {
      case .expired, .foreign, .revoked: problems
      case .stalled, .unavailable, .protocolError: unlisted
      }
    let subject = "\(remote?.ipAddress ?? "unknown host"), \(failure.cause.rawValue)"
    tracker?.report(
      Problem(.handshakeFailed, subject: subject, detail: failure.description),
      for: Problem.recurrence)
    state.withLock { $0.failureCounts[failure.cause, default: 0] += 1 }
  }

  // MARK: Metrics

  /// The number of failed handshakes in both directions. Causes that never occurred are absent.
  public var failureCounts: [HandshakeFailure.Cause: Int] { state.withLock { $0.failureCounts } }

  /// The handshake failures and the expiry times of this node's certificates.
  public var metrics: [MetricFamily] {
    let counts = failureCounts
    let failures: [(String, Int)] = HandshakeFailure.Cause.allCases.map {
      ($0.rawValue, counts[$0] ?? 0)
    }
    let expiries: [(String, Int64)] = watchedCertificates.map { ($0.0, $0.1.expiresAt) }
    return [
      .family(
        "tls_handshake_failures_total", "TLS handshakes that failed, in both directions.",
        .counter, "cause", failures),
      .family(
        "certificate_expiry_timestamp_seconds", "When a certificate expires, in Unix time.",
        .gauge, "certificate", expiries),
    ]
  }

  /// The size of the connection table.
  public var tableSizes: [TableSize] {
    [TableSize("member_tls_connections", state.withLock { $0.connections.count })]
  }

  /// The node's certificate, and the first to expire among its issuers and among the clients' CAs.
  private var watchedCertificates: [(String, NodeCertificate)] {
    let (path, clientRoots) = state.withLock { ($0.material.path, $0.clientRoots ?? []) }
    let groups: [(String, ArraySlice<NodeCertificate>)] = [
      ("node", path.prefix(1)), ("ca", path.dropFirst()), ("client_ca", clientRoots[...]),
    ]
    return groups.compactMap { name, group in
      group.min { $0.expiresAt < $1.expiresAt }.map { (name, $0) }
    }
  }
}

extension Problem.Kind {
  static let handshakeFailed = Problem.Kind(
    "tls_handshake_failed", summary: "a TLS handshake failed",
    remedy: "stop the node if it was revoked; otherwise check both hosts' certificates and clocks")
  static let certificateRefused = Problem.Kind(
    "certificate_refused", summary: "a peer does not accept the certificate of this MDS",
    remedy: "if state_dir was lost, restore /etc/p2pnfs/mds.secrets from a backup, delete the new "
      + "ca.pem and filehandle.key in state_dir, and restart the MDS; otherwise see "
      + "'p2pnfs status' on that node")
  static let certificateExpiring = Problem.Kind(
    "certificate_expiring", summary: "a certificate has expired or expires soon",
    remedy: "replace a certificate of your own CA and send SIGHUP, or check the clock and the "
      + "network to the MDS"
  )
}

import ClusterNode
import ClusterRPC
import ClusterWire
import Logging
import NIOCore
import NodeIdentity
import ONCRPC
import RPC
import Settings
import Support
import Synchronization
import Telemetry

extension Problem.Kind {
  static let joinRefused = Self(
    "join_refused", summary: "the MDS does not issue a certificate to this peer",
    remedy: "remove the cause that the MDS reported; the peer retries automatically")
  static let mdsNotTrusted = Self(
    "mds_not_trusted", summary: "the MDS's CA is not the one that this peer saved when it joined",
    remedy: "if the MDS was rebuilt, follow 'p2pnfs status' there to restore its secrets; if they "
      + "are lost, remove 'identity' from cache.path and reboot this node")
  static let identityCorrupt = Self(
    "identity_corrupt", summary: "this peer does not join, because it has lost the pinned CA",
    remedy: "restore the file, or remove it to trust the cluster key again; then restart the peer")
}

/// Maintains a peer's membership: it joins the cluster, renews the certificate, and applies the
/// revocations and gossip keys from the MDS.
///
/// It uses the connection of the peer's session, so a peer that cannot hear of revocations cannot
/// renew its lease either.
package final class Enrollment: Sendable {
  private let settings: PeerSettings
  private let identity: PeerIdentity
  private let credentials: NodeCredentials
  private let ring: KeyRing
  private let gossip: ClusterGossip
  private let control: ControlLoop
  private let problems: ProblemTracker
  private let logger: Logger
  /// The addresses in `mds` that closed the last connection without a reply, which is all that a
  /// caller with a refused certificate sees in TLS 1.3.
  private let refusing = Mutex(Set<Endpoint>())
  private let current = Mutex<RPCConnection?>(nil)

  package init(
    settings: PeerSettings, identity: PeerIdentity, credentials: NodeCredentials, keys: KeyRing,
    gossip: ClusterGossip, control: ControlLoop, problems: ProblemTracker, logger: Logger
  ) {
    self.settings = settings
    self.identity = identity
    self.credentials = credentials
    ring = keys
    self.gossip = gossip
    self.control = control
    self.problems = problems
    self.logger = logger
    keys.onChange { [weak self] _ in
      guard let self, let connection = self.current.withLock({ $0 }) else { return }
      // If this fails, the next TRUST call tells the MDS about the new keys.
      Task { _ = try? await self.trust(version: 0, on: connection) }
    }
  }

  /// Joins unless the peer has a usable certificate. A CA that has been pinned is never replaced,
  /// or else every holder of the cluster key could pose as the MDS.
  func joinIfNeeded(at address: Endpoint) async throws {
    let isDoubted = refusing.withLock { $0.remove(address) != nil }
    let file = identity.file
    guard !settings.tls.hasSiteCertificate, isDoubted || file.issued?.certificate.isExpired != false
    else { return }
    if case .failure(let error) = identity.formerCA {
      problems.report(Problem(.identityCorrupt, subject: identity.name, detail: "\(error)"))
    }
    let pinned = try file.issued?.ca ?? identity.formerCA?.get()
    let client = JoinClient(
      host: address.host, port: address.port, keys: ring.keys, group: control.loop, logger: logger)
    do {
      let ca: NodeCertificate
      if let pinned { ca = pinned } else { ca = try await client.discoverCA() }
      try install(await client.certificate(for: file.key, name: identity.name, from: ca), ca: ca)
      logger.notice("joined the cluster", metadata: ["name": "\(credentials.local?.name ?? "")"])
    } catch let refusal as JoinRefusal1 {
      report(refusal)
      throw refusal
    } catch RPCCallError.refused(.progUnavail), RPCCallError.refused(.authError) {
      // The server is another product, or a peer.
      throw MetadataClientError.serverKnowsNoPeers
    }
  }

  /// Fetches the MDS's epoch, revocations and gossip keys on a new connection.
  func fetchTrust(from address: Endpoint, on connection: RPCConnection) async throws -> TRUST1res {
    do {
      return try await trust(version: 0, on: connection)
    } catch RPCCallError.closed {
      refusing.withLock { _ = $0.insert(address) }
      throw HandshakeFailure(.protocolError, "the MDS closed the connection; its log says why")
    }
  }

  /// Applies the result of `fetchTrust`, once the peer has accepted the MDS's epoch.
  func attach(_ connection: RPCConnection, trust first: TRUST1res) async {
    current.withLock { $0 = connection }
    problems.resolve(.joinRefused, subject: identity.name)
    apply(first)
    await renewIfNeeded(addresses: first.addresses, on: connection)
  }

  /// Applies TRUST updates from the MDS and renews the certificate until the task is cancelled.
  /// Cancellation closes the connection.
  func run(from version: UInt64, on connection: RPCConnection) async {
    await withTaskGroup(of: Void.self) { tasks in
      tasks.addTask { await self.keepRenewing(on: connection) }
      await withTaskCancellationHandler {
        await follow(from: version, on: connection)
      } onCancel: {
        connection.close()
      }
    }
  }

  private func follow(from first: UInt64, on connection: RPCConnection) async {
    var version = first
    while !Task.isCancelled {
      guard let reply = try? await trust(version: version, on: connection) else {
        return connection.close()
      }
      if reply.version != version, !Task.isCancelled { apply(reply) }
      version = reply.version
    }
  }

  private func trust(version: UInt64, on connection: RPCConnection) async throws -> TRUST1res {
    let tokens = JoinKeys(ring.keys).codes(.token, identity.file.key.digest)
    return try await JoinClient.trust(TRUST1args(version: version, tokens: tokens), on: connection)
  }

  private func apply(_ reply: TRUST1res) {
    let excluded = Set(reply.excluded.map { MemberID($0) })
    credentials.setRevoked(excluded)
    gossip.setTrust(keys: reply.gossipKeys, excluded: excluded)
    if excluded != identity.file.excluded { identity.update { $0.excluded = excluded } }
  }

  // MARK: Renewal

  /// Renews the certificate after half of its lifetime, and when the MDS has verified an address
  /// that it lacks. Attempts back off, since an address may be unreachable or the clock wrong.
  private func keepRenewing(on connection: RPCConnection) async {
    guard !settings.tls.hasSiteCertificate else { return }
    let listening = try? SocketAddress(ipAddress: settings.listen.host, port: 0)
    let local: [HostAddress] =
      settings.advertise.isEmpty
      ? [listening?.hostAddress, connection.localAddress?.hostAddress].compactMap { $0 }
      : settings.advertise.map(\.address.host)
    var pause = Duration.seconds(1)
    var attemptAt = Instant.zero
    var wasDue = false
    let isDue: @Sendable () -> Bool = { self.credentials.certificate?.needsRenewal == true }
    while !Task.isCancelled {
      try? await control.tick(every: .seconds(1)) { [wasDue, attemptAt] in
        isDue() && !wasDue || MonotonicClock.now() >= attemptAt && (isDue() || self.lacks(local))
      }
      pause = isDue() && !wasDue ? .seconds(2) : min(.seconds(60), pause * 2)
      attemptAt = MonotonicClock.now() + pause
      wasDue = isDue()
      guard let reply = try? await trust(version: 0, on: connection) else { continue }
      await renewIfNeeded(addresses: reply.addresses, on: connection)
      wasDue = isDue()
    }
  }

  private func lacks(_ addresses: [HostAddress]) -> Bool {
    let certified = credentials.local?.addresses ?? []
    return addresses.contains { !$0.isUnspecified && !certified.contains($0.unmapped) }
  }

  private func renewIfNeeded(addresses: [[UInt8]], on connection: RPCConnection) async {
    let file = identity.file
    guard !settings.tls.hasSiteCertificate, let issued = file.issued,
      issued.certificate.needsRenewal || lacks(addresses.map { HostAddress($0) })
    else { return }
    do {
      try install(await JoinClient.renew(file.key, on: connection), ca: issued.ca)
      logger.info("renewed this peer's certificate")
    } catch {
      if connection.channel.isActive { report(error) }
    }
  }

  private func install(_ certificate: NodeCertificate, ca: NodeCertificate) throws {
    try credentials.install(key: identity.file.key, chain: [certificate], roots: [ca])
    identity.update { $0.issued = (certificate, ca) }
    problems.resolve(.joinRefused, subject: identity.name)
  }

  private func report(_ error: any Error) {
    problems.report(Problem(.joinRefused, subject: identity.name, detail: "\(error)"))
  }
}

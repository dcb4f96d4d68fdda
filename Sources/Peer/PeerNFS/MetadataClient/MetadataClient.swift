import ClusterRPC
import ClusterWire
import Coherence
import Logging
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Settings
import Support
import Synchronization
import Telemetry

/// The peer's NFS client for the MDS. It maintains one NFSv4.2 session with a backchannel,
/// reconnects after failures, and registers the peer as a data server within that session.
///
///     connect → TLS handshake → (session? BIND_CONN_TO_SESSION : EXCHANGE_ID, CREATE_SESSION)
///             → RECLAIM_COMPLETE → REGISTER_DS → serving, renewed by SEQUENCE
///     serving → connection lost → reconnect immediately, same session, same registration
///             → session lost (BADSESSION …) → all grants end → connect and start over
///             → a new leader (higher epoch) → start a new session, and defer RECLAIM_COMPLETE
///               until the previous leader's grants are dropped
///
/// Requests may be submitted from any thread and complete on the connection's event loop. They are
/// queued in order while there is no connection or free slot, and fail if `waitingLimit` requests
/// are already queued.
package final class MetadataClient: Sendable {
  package struct Configuration: Sendable {
    /// At least one address. At most one server among them serves at a time.
    var addresses: [Endpoint]
    /// Other addresses, from the last configuration that worked. They are tried as well until one
    /// of `addresses` has been reached.
    package var formerAddresses: [Endpoint] = []
    var owner: ClientOwner4
    /// The credential of all requests.
    var credential: OpaqueAuth
    package var security: any ConnectionSecurity
    /// Returns the REGISTER_DS arguments for a connection. If nil, the peer does not register.
    package var registration: (@Sendable (RPCConnection) async throws -> REGISTER_DS4args)?
    /// Obtains a certificate before connecting, and receives revocations over the connection.
    package var enrollment: Enrollment?
    var problems: ProblemTracker?
    /// Called with the IP address of the MDS, before the peer registers there.
    package var onConnected: @Sendable (Endpoint, _ isNewLeader: Bool) -> Void = { _, _ in }

    package init(
      addresses: [Endpoint], owner: ClientOwner4, credential: OpaqueAuth,
      security: any ConnectionSecurity, problems: ProblemTracker? = nil
    ) {
      self.addresses = addresses
      self.owner = owner
      self.credential = credential
      self.security = security
      self.problems = problems
    }
  }

  static let waitingLimit = 4096
  static let registrationAge = Duration.seconds(2)
  static let requestTimeout = TimeAmount.seconds(10)

  package struct State: Sendable {
    package var registration: REGISTER_DS4resok?
    /// Verifies the grants in layouts; nil if the MDS has sent no key.
    var grantSecret: GrantSecret?
    package var registeredAt = Instant.zero
    /// The addresses that the peer registered, to which the MDS directs clients.
    var registeredAddresses: [DsregAddr4] = []
    var leaseSeconds: UInt32 = 30
    /// Whether the MDS has reported that the backchannel is down.
    var isCallbackPathDown = false
    /// Whether the peer is shutting down and must not register again.
    var isLeaving = false
    /// Whether an operator has drained the peer.
    var isDrained = false
    /// Whether the peer and the MDS have no version of the protocol in common.
    var isIncompatible = false
    /// Whether the peer must not register, and relays all calls of its mounts.
    var isDraining: Bool { isDrained || isIncompatible }
    /// Whether the peer is shutting down and must not reconnect.
    var isStopping = false
    /// Whether RECLAIM_COMPLETE has yet to be sent in this session.
    var isReclaiming = false
    var disconnectedAt = MonotonicClock.now()
    /// Whether an MDS has refused the peer's identity since then, as it does after a revocation.
    var isRefused = false
    var epoch = LeaderEpoch()
    /// The latest MDS that the peer has reached. Its connection may be closed.
    var leader: LeaderContact?
    /// The MDS that replied while `leader` was unresponsive. The peer uses it next.
    var successor: LeaderContact?
    /// The connections of relays, which end with the main one.
    var relays: [ConnectionID: RPCConnection] = [:]
    /// When the grants of a previous leader were retained, and when a client last used one.
    var retainedAt = Instant.zero
    var retainedUsedAt = Instant.zero
  }

  package let state = Mutex(State())
  package let configuration: Configuration
  /// The session with the MDS. An attached connection is always bound to the session.
  package let session: ClientSession
  let grants: GrantStore
  package let directories: DirectoryLease
  package let group: any EventLoopGroup
  package let control: ControlLoop
  package let logger: Logger
  let wakeUps: AsyncStream<Void>
  let wakeUp: AsyncStream<Void>.Continuation
  private let onRegistered: @Sendable (REGISTER_DS4resok, RPCConnection, Instant) async -> Void

  /// - Parameter onRegistered: called after every REGISTER_DS that succeeded, with its time.
  package init(
    configuration: Configuration, grants: GrantStore, group: any EventLoopGroup,
    control: ControlLoop? = nil, logger: Logger,
    onRegistered: @escaping @Sendable (REGISTER_DS4resok, RPCConnection, Instant) async -> Void
  ) {
    self.configuration = configuration
    self.grants = grants
    self.group = group
    self.control = control ?? ControlLoop(group.next())
    self.logger = logger
    self.onRegistered = onRegistered
    (wakeUps, wakeUp) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    session = ClientSession(
      Self.sessionParameters(owner: configuration.owner),
      configuration: ClientSession.Configuration(
        credential: configuration.credential, waitingLimit: Self.waitingLimit,
        timeout: Self.requestTimeout),
      now: MonotonicClock.now)
    directories = DirectoryLease(grants: grants, session: session, loop: self.control.loop)
    session.setDelegate(self)
  }

  /// Whether the peer is registered, its lease is valid, and the MDS has not refused it since.
  package var isRegistered: Bool {
    let isConnected = session.connection != nil
    return state.withLock { $0.registration != nil && (isConnected || !$0.isRefused) }
      && grants.lease.isValid(now: MonotonicClock.now())
  }
  package var isDraining: Bool { state.withLock { $0.isDraining } }
  /// Whether the peer has had no connection to the MDS for longer than a short lease, and its
  /// leases on directories have ended.
  var isUnreachable: Bool {
    session.connection == nil
      && MonotonicClock.now() - state.withLock { $0.disconnectedAt }
        > .seconds(PROXY_SYNC.shortLeaseSeconds)
      && !directories.hasLeases
  }
  /// Whether the peer is going to register, but has not done so in this session.
  var isRegistering: Bool {
    configuration.registration != nil
      && state.withLock { $0.registration == nil && !$0.isLeaving && !$0.isDraining }
  }

  /// Maintains the session and the registration until `stop` is called.
  /// - Throws: `MetadataClientError` for failures that a retry cannot fix.
  package func run() async throws {
    var backoff = Backoff()
    var random = SystemRandomNumberGenerator()
    var (isOut, wasDistrusted) = (false, false)
    while !state.withLock({ $0.isStopping }) {
      do {
        try await serveOneConnection {
          backoff.reset()
          isOut = false
        }
        logger.notice("lost the connection to the MDS")
      } catch let error as MetadataClientError {
        sessionLost(nil)
        throw error
      } catch is CancellationError {
        break
      } catch {
        // Log an untrusted MDS certificate even if the outage has already been logged.
        let isDistrusted = (error as? HandshakeFailure)?.cause == .foreign
        complain(of: error, at: address, isNews: !isOut || (isDistrusted && !wasDistrusted))
        isOut = true
        wasDistrusted = isDistrusted
      }
      guard !state.withLock({ $0.isStopping }) else { break }
      let wait = backoff.wait(random: &random)
      if wait > .zero { try? await Task.sleep(for: wait) }
      if Task.isCancelled { break }
    }
  }

  /// Records why a connection attempt failed. Attempts repeat every few seconds, so only the first
  /// failure of an outage is a warning.
  func complain(of error: any Error, at address: Endpoint, isNews: Bool) {
    if error is JoinRefusal1 || error is HandshakeFailure { state.withLock { $0.isRefused = true } }
    if (error as? HandshakeFailure)?.cause == .foreign {
      configuration.problems?.report(
        Problem(.mdsNotTrusted, subject: "\(address)"), for: .seconds(30))
    }
    let text: Logger.Message =
      switch error {
      case is JoinRefusal1: "cannot join the cluster, trying again"
      case let failure as HandshakeFailure where failure.cause == .foreign:
        """
        the MDS's certificate is not from this peer's CA; if the MDS has a new state_dir, restore \
        its secrets there
        """
      case is HandshakeFailure:
        "the TLS handshake with the MDS failed, trying again; check the certificates of both nodes"
      case ConnectionFault.wrongMember:
        "a peer listens at the address in 'mds', trying again; set it to the metadata server"
      case ConnectionFailure.noGossip:
        "cannot open the gossip socket, trying again; check that gossip.listen is a local address"
      case ConnectionFailure.outdatedEpoch:
        "rejected an MDS that another one has replaced, trying again"
      case ConnectionFailure.registrationRefused:
        "the MDS rejected this peer's registration, trying again"
      case RPCCallError.refused(.progMismatch):
        "the MDS uses another version of the peer protocol; install the same version on both nodes"
      default:
        """
        cannot connect to the metadata server, trying again; check that it is running and that \
        'mds' is its address
        """
      }
    var reason = "\(error)"
    if case ConnectionFailure.noGossip(let text) = error { reason = text }
    logger.log(
      level: isNews ? .warning : .info, text,
      metadata: ["mds": "\(address)", "error": "\(reason)"])
  }

  // MARK: One connection

  /// Opens a connection to a member that has the certificate of the MDS.
  func connect(to address: Endpoint, service: any RPCService, on loop: (any EventLoop)? = nil)
    async throws -> RPCConnection
  {
    // Give up early on one host of several, because the pauses between SYN packets double.
    let timeout: TimeAmount = configuration.addresses.count > 1 ? .milliseconds(1500) : .seconds(5)
    do {
      return try await RPCConnector.connect(
        to: .mds, host: address.host, port: address.port,
        security: configuration.security, group: loop ?? control.loop, service: service,
        timeout: timeout,
        logger: logger)
    } catch let failure as HandshakeFailure where failure.cause == .protocolError {
      try await checkProgram(at: address)
      throw failure
    }
  }

  /// Throws a clearer error than a failed handshake if the server is another product or version.
  private func checkProgram(at address: Endpoint) async throws {
    let connection = try await RPCConnector.connect(
      host: address.host, port: address.port, group: group, service: NoCalls(),
      limits: RPCConnectionLimits(), timeout: .seconds(5), logger: logger)
    defer { connection.close() }
    do {
      _ = try await connection.call(
        program: BlockProtocol.program, version: BlockProtocol.baseVersion,
        procedure: BlockProtocol.Procedure.NULL.rawValue, arguments: ByteBuffer(),
        timeout: Self.requestTimeout
      ).get()
    } catch RPCCallError.refused(.progUnavail) {
      // This reply is not authenticated, so it must not stop a peer that has been in service.
      guard state.withLock({ $0.registeredAddresses.isEmpty }) else { return }
      throw MetadataClientError.serverKnowsNoPeers
    }
  }

  private func serveOneConnection(established: () -> Void) async throws {
    let leader = try await connectToLeader()
    let connection = leader.connection
    defer { connection.close() }
    // Leaving this scope cancels the tasks and waits for them.
    async let _: Void = watchForSuccessor(of: leader)
    await configuration.enrollment?.attach(connection, trust: leader.trust)
    async let _: Void? = configuration.enrollment?.run(from: leader.trust.version, on: connection)
    await compareVersions(with: leader)
    let wakeUp = wakeUp
    connection.channel.closeFuture.whenComplete { _ in wakeUp.yield() }
    let isNew = try await ensureSession(on: connection)
    guard session.id != nil else { throw ConnectionFailure.sessionLost }
    session.attach(connection)
    defer {
      state.withLock { state in
        state.disconnectedAt = MonotonicClock.now()
        state.isRefused = false
      }
      session.detach(connection)
      // The host of a replaced leader may never close its connections.
      for relay in state.withLock({ $0.relays.values }) { relay.close() }
    }
    if isNew { state.withLock { $0.isReclaiming = true } }
    if !grants.hasRetainedGrants { try await completeReclaim() }
    directories.requestSync()
    try await compareAddresses(connection)
    control.recordActivity()
    control.setIdleInterval(idleInterval)
    try await withTaskExecutorPreference(control) {
      try await keepAlive(connection, established: established)
    }
  }

  /// Sends RECLAIM_COMPLETE once per session. It lets other clients modify the files that were
  /// served in the old session, so that session's grants are dropped first.
  private func completeReclaim() async throws {
    guard state.withLock({ $0.isReclaiming }) else { return }
    grants.dropRetainedGrants()
    try await session.reclaimComplete()
    state.withLock { $0.isReclaiming = false }
  }

  /// Registers, renews the lease and rebinds the backchannel until the connection or session ends.
  /// - Parameter established: called once the connection is fully usable. Until then the backoff
  ///   keeps growing, so a connection on which the peer cannot register counts as a failure.
  private func keepAlive(_ connection: RPCConnection, established: () -> Void) async throws {
    let ticks = control.repeating(every: .milliseconds(250)) { [wakeUp] in wakeUp.yield() }
    defer { ticks.cancel() }
    wakeUp.yield()
    var nextRegistration = Instant.zero
    for await _ in wakeUps {
      let now = MonotonicClock.now()
      let (mayRegister, drained, isPathDown, isStopping) = state.withLock {
        (
          $0.registration == nil && !$0.isLeaving && !$0.isDraining,
          $0.isDraining && !$0.isLeaving ? $0.registration : nil, $0.isCallbackPathDown,
          $0.isStopping
        )
      }
      guard connection.channel.isActive, session.id != nil, !isStopping else { return }
      if isPathDown {
        state.withLock { $0.isCallbackPathDown = false }
        try await bind(connection)
      }
      if mayRegister, configuration.registration != nil, now >= nextRegistration {
        nextRegistration = now + .seconds(1)
        try await register(on: connection)
      }
      if state.withLock({ $0.registration != nil || $0.isDraining })
        || configuration.registration == nil
      {
        established()
      }
      if !mayKeepRetainedGrants(now: now) { try await completeReclaim() }
      if let drained { try await unregister(drained) }
      // The last renewal was sent slightly after its tick.
      let slack = Duration.milliseconds(100)
      // Any call renews the lease. While others do, the log is read as rarely as on an idle peer.
      let isDue =
        now - (grants.lease.lastRenewal ?? .zero) >= renewalInterval - slack
        && !directories.reopener.send(isEarly: true)
      let interval = (isDue ? renewalInterval : idleInterval) - slack
      if !directories.syncIfOlder(than: interval, now: now), isDue { session.renewLease() }
    }
    throw CancellationError()
  }

  /// The lease renewal interval: a twentieth of the lease, clamped to 0.5...1 s. Frequent renewal
  /// maximizes how long clients can keep reading during an MDS outage. An idle peer has no readers,
  /// and renews once per ``idleInterval``.
  var renewalInterval: Duration {
    guard !control.isIdle else { return idleInterval }
    return .milliseconds(max(500, min(1000, 50 * state.withLock { Int($0.leaseSeconds) })))
  }

  /// The time between the ticks of an idle peer: at most an eighth of the lease, within 0.5...4 s.
  private var idleInterval: Duration {
    let limit = 125 * state.withLock { Int($0.leaseSeconds) }
    return .milliseconds([4000, 2000, 1000].first { $0 <= limit } ?? 500)
  }

  // MARK: Registration

  /// Forces a new registration if this host's addresses have changed since the last one.
  private func compareAddresses(_ connection: RPCConnection) async throws {
    guard state.withLock({ $0.registration != nil }),
      let arguments = try await configuration.registration?(connection)
    else {
      return
    }
    state.withLock { state in
      if state.registeredAddresses != arguments.addrs { state.registration = nil }
    }
  }

  private func register(on connection: RPCConnection) async throws {
    guard let arguments = try await configuration.registration?(connection) else { return }
    do {
      let resok = try await session.call(REGISTER_DS.self, arguments)
      grants.begin(cookie: resok.cookie, registration: resok.stateid.other)
      grants.lease.setLease(seconds: resok.leaseTime)
      state.withLock { state in
        state.registration = resok
        state.grantSecret = resok.grantKey.isEmpty ? nil : GrantSecret(resok.grantKey)
        state.registeredAt = MonotonicClock.now()
        state.registeredAddresses = arguments.addrs
        state.leaseSeconds = resok.leaseTime
      }
      control.setIdleInterval(idleInterval)
      logger.notice(
        "registered as a data server", metadata: ["lease_seconds": "\(resok.leaseTime)"])
      let declared = [arguments.zone, arguments.rack, arguments.node]
      if zip(declared, [resok.zone, resok.rack, resok.node]).contains(where: {
        !$0.isEmpty && $1.isEmpty
      }) {
        logger.warning(
          "the MDS ignored part of 'locality'; add this peer's address to 'localities' on the MDS")
      }
      await onRegistered(resok, connection, state.withLock { $0.registeredAt })
    } catch ClientError.status(let status, operation: _) {
      switch status {
      case .NFS4ERR_OP_ILLEGAL: throw MetadataClientError.serverKnowsNoPeers
      case .NFS4ERR_NOTSUPP, .NFS4ERR_INVAL, .NFS4ERR_MINOR_VERS_MISMATCH:
        throw MetadataClientError.refused(status)
      case .NFS4ERR_CB_PATH_DOWN: try await bind(connection)
      case .NFS4ERR_PERM, .NFS4ERR_ACCESS, .NFS4ERR_BADXDR:
        logger.warning("\(Self.reason(status))", metadata: ["status": "\(status)"])
        throw ConnectionFailure.registrationRefused(status)
      default:
        logger.info(
          "the MDS has not accepted the registration yet, retrying",
          metadata: ["status": "\(status)"])
      }
    }
  }

  private static func reason(_ status: Nfsstat4) -> StaticString {
    switch status {
    case .NFS4ERR_ACCESS:
      """
      the MDS does not allow a data server at this address; add it to 'clients' of an export, \
      and any other advertised address to 'peer_addresses'
      """
    case .NFS4ERR_BADXDR:
      "the MDS runs an incompatible version, trying again; upgrade the MDS or this peer"
    default: "the MDS does not accept this certificate for a data server; it must name a peer"
    }
  }

  /// Starts or stops draining. Existing grants remain valid until the MDS revokes them as it
  /// recalls the layouts.
  package func setDraining(_ isDraining: Bool) {
    state.withLock { $0.isDrained = isDraining }
    directories.setDraining(self.isDraining)
    wakeUp.yield()
  }

  private func unregister(_ registration: REGISTER_DS4resok) async throws {
    do {
      _ = try await session.call(
        UNREGISTER_DS.self, UNREGISTER_DS4args(stateid: registration.stateid))
    } catch ClientError.status(.NFS4ERR_BAD_STATEID, operation: _) {
      // The MDS has no such registration, which is the desired result.
    }
    state.withLock { state in
      if state.registration?.stateid == registration.stateid { state.registration = nil }
    }
    logger.notice("unregistered as a data server to drain")
  }

  /// Registers again because the MDS appears to have lost the registration. Does nothing if the
  /// registration is so recent that the error must predate it.
  func registrationDoubted() {
    let now = MonotonicClock.now()
    let isLost = state.withLock { state in
      guard state.registration != nil, now - state.registeredAt >= Self.registrationAge else {
        return false
      }
      state.registration = nil
      return true
    }
    guard isLost else { return }
    grants.end()
    wakeUp.yield()
  }

  /// Ends a lost session, and discards the registration, lease and grants that depend on it.
  /// - Parameters:
  ///   - sessionid: the session that was lost, or nil for the current one.
  ///   - isFailover: whether a new leader has taken over, so that the grants may be retained.
  func sessionLost(_ sessionid: Sessionid4?, isFailover: Bool = false) {
    session.end(sessionid) {
      state.withLock { $0.registration = nil }
      directories.end()
      if isFailover, retainGrants() { return }
      grants.lease.end()
      grants.end()
    }
    wakeUp.yield()
  }

  // MARK: Stopping

  /// Disconnects gracefully: unregisters, runs `drain`, and then destroys the session. It takes at
  /// most a few seconds, even if the MDS does not reply.
  /// - Parameter drain: waits for clients to leave.
  package func stop(drain: @Sendable (_ wasRegistered: Bool) async -> Void) async {
    let registration = state.withLock { state in
      state.isLeaving = true
      return state.registration
    }
    if let registration {
      if session.connection != nil {
        // A queued request has no timeout, and a connection or slot may never become available.
        let expiry = group.any().scheduleTask(in: .seconds(2)) { self.session.failWaiting() }
        _ = try? await session.call(
          UNREGISTER_DS.self, UNREGISTER_DS4args(stateid: registration.stateid),
          timeout: .seconds(2))
        expiry.cancel()
      }
    }
    await drain(registration != nil)
    await directories.release(in: session)
    state.withLock { state in
      state.isStopping = true
      state.registration = nil
    }
    grants.end()
    await session.destroy(timeout: .seconds(1))
    sessionLost(nil)
  }
}

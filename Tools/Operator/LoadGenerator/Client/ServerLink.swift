import Logging
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization

/// The role in which the client uses a server.
public enum ServerRole: Sendable {
  /// Serves lookups, opens, layouts, and READs without a layout. The session ends if the server
  /// loses the client's state.
  case metadata
  /// Serves READs through a layout (RFC 8881 §13).
  case data
}

/// One NFSv4.1 or 4.2 session with a server. Like a stock client, it recovers from broken
/// connections and lost sessions.
///
///     open ─▶ connected ─(connection lost)─▶ connecting ─▶ connected, same session: pending
///                 │                              │         requests are resent in their slots
///                 │                              └─(reconnect timeout)─▶ ended
///                 ├─(BADSESSION …)─▶ renewing ─▶ connected, new session: pending requests
///                 │                                        are sent as new ones
///                 └─close─▶ ended: every request fails
final class ServerLink: Sendable {
  /// The parameters for creating and maintaining a session.
  struct Configuration: Sendable {
    var server: ServerAddress
    var identity: ClientIdentity
    var role: ServerRole
    /// How long to keep trying to reconnect. Zero means a single attempt.
    var reconnectTimeout = TimeAmount.seconds(60)
    /// The timeout of one connection attempt.
    var connectTimeout = TimeAmount.seconds(5)
    /// Where sockets are created, which decides their network namespace; nil means on any thread.
    var socketExecutor: (any TaskExecutor)?

    init(server: ServerAddress, identity: ClientIdentity, role: ServerRole) {
      self.server = server
      self.identity = identity
      self.role = role
      // Like a stock client, fail READs to a data server when its connection cannot be restored.
      if role == .data { reconnectTimeout = .zero }
    }
  }

  private struct State: Sendable {
    /// The client ID of the last session, and the sequence number of its next CREATE_SESSION.
    var client: (id: Clientid4, createSequence: UInt32)?
    var leaseSeconds: UInt32 = 30
    /// When the lease was last renewed, or a renewal was submitted.
    var renewedAt = MonotonicClock.now()
    var isBinding = false
    /// The number of consecutive connections that delivered no reply.
    var failedConnections = 0
    /// The maximum size of a reply, in bytes.
    var maxResponseBytes = 0
    var handler: (any CallbackHandler & Sendable)?
    var renewal: RepeatedTask?
  }

  /// The number of consecutive connections without a reply after which the server is abandoned.
  private static let failedConnectionLimit = 50

  let session: ClientSession
  let configuration: Configuration
  private let state = Mutex(State())
  private let group: any EventLoopGroup
  private let logger: Logger

  /// Creates an unconnected session. Call `start` to establish it.
  init(_ configuration: Configuration, group: any EventLoopGroup, logger: Logger) {
    self.configuration = configuration
    self.group = group
    self.logger = logger
    let identity = configuration.identity
    var parameters = SessionParameters(owner: identity.owner, minorversion: identity.minorversion)
    if configuration.role == .data { parameters.exchangeFlags.insert(.USE_PNFS_DS) }
    if identity.followsReferrals { parameters.exchangeFlags.insert(.SUPP_MOVED_REFER) }
    parameters.claimsAllSlots = true
    var limits = ClientSession.Configuration(
      credential: identity.machine, waitingLimit: 65_536, timeout: .seconds(20))
    // A stock client waits indefinitely for a reply as long as the connection is up.
    limits.requestTimeout = .hours(24)
    limits.delayRetries = 600
    session = ClientSession(parameters, configuration: limits, now: { MonotonicClock.now() })
    session.setDelegate(self)
  }

  /// Connects and creates the session: EXCHANGE_ID, CREATE_SESSION, RECLAIM_COMPLETE.
  /// - Parameter handler: handles callbacks; nil if none are expected.
  /// - Throws: `ClientError` or the connection error, after which the session is unusable.
  func start(handler: (any CallbackHandler & Sendable)? = nil) async throws {
    state.withLock { $0.handler = handler }
    do {
      try await establish(on: try await openConnection())
      try await session.reclaimComplete()
    } catch {
      finish(.closed)
      throw error
    }
    keepAlive()
  }

  /// The maximum size of one READ.
  var maxReadBytes: Int {
    // RPC and COMPOUND headers, and the results of SEQUENCE and PUTFH, take the rest.
    state.withLock { max(4096, $0.maxResponseBytes - 512) }
  }

  /// Whether requests can still be made.
  var isUsable: Bool { !session.isShutDown }

  /// Sets the server's lease time. An idle session renews the lease after two thirds of it.
  func setLease(seconds: UInt32) { state.withLock { $0.leaseSeconds = max(1, seconds) } }

  /// Sends SEQUENCE alone when nothing else was sent for two thirds of the lease.
  private func keepAlive() {
    let task = group.next().scheduleRepeatedTask(initialDelay: .seconds(1), delay: .seconds(1)) {
      [weak self] task in
      guard let self, self.isUsable else { return task.cancel() }
      let now = MonotonicClock.now()
      let isDue = self.state.withLock { state in
        guard now - state.renewedAt >= .milliseconds(667) * state.leaseSeconds else { return false }
        state.renewedAt = now
        return true
      }
      if isDue { self.session.renewLease() }
    }
    state.withLock { $0.renewal = task }
  }

  /// Creates a session and attaches the connection to it. Closes the connection on failure.
  /// - Throws: `stateLost` if the role is `metadata` and the server has forgotten the client ID.
  private func establish(on connection: RPCConnection) async throws {
    do {
      let client = try await session.exchangeId(on: connection)
      if configuration.role == .data, !client.flags.contains(.USE_PNFS_DS) {
        throw ClientError.unusable("\(configuration.server) is not a data server")
      }
      var sequence = client.sequenceid
      if let previous = state.withLock({ $0.client }) {
        if previous.id != client.clientid {
          if configuration.role == .metadata { throw ClientError.stateLost }
        } else if client.flags.contains(.CONFIRMED_R) {
          sequence = previous.createSequence
        }
      }
      let created = try await session.create(
        for: client.clientid, sequence: sequence, on: connection)
      state.withLock { [sequence] state in
        state.client = (client.clientid, sequence &+ 1)
        state.maxResponseBytes = Int(created.foreChanAttrs.maxresponsesize)
      }
    } catch {
      connection.close()
      throw error
    }
    attach(connection)
  }

  // MARK: Connections

  /// Connects on the configured executor.
  private func openConnection() async throws -> RPCConnection {
    try await withTaskExecutorPreference(configuration.socketExecutor) {
      try await RPCConnector.connectFromReservedPort(
        host: configuration.server.host, port: configuration.server.port, group: group,
        service: self, limits: RPCConnectionLimits(), timeout: configuration.connectTimeout,
        security: configuration.identity.security, use: .callServer, logger: logger)
    }
  }

  private func attach(_ connection: RPCConnection) {
    state.withLock { $0.failedConnections += 1 }
    session.attach(connection)
    // The connection may have closed before it was adopted, which would otherwise go unnoticed.
    if !connection.channel.isActive { closed(connection) }
  }

  private func connectionLost() {
    logger.debug("connection lost", metadata: ["server": "\(configuration.server)"])
    let failures = state.withLock { $0.failedConnections }
    let limit = configuration.reconnectTimeout == .zero ? 1 : Self.failedConnectionLimit
    guard failures <= limit else {
      return finish(.disconnected("\(configuration.server) closes every connection"))
    }
    Task { await self.reconnect(isAgain: failures > 1) }
  }

  /// - Parameter isAgain: whether the previous connection delivered no reply.
  private func reconnect(isAgain: Bool) async {
    let end = NIODeadline.now() + configuration.reconnectTimeout
    var wait = Duration.milliseconds(50)
    if isAgain { try? await Task.sleep(for: wait * 2) }
    while isUsable {
      let reason: String
      do {
        attach(try await openConnection())
        return
      } catch {
        reason = "\(error)"
      }
      guard NIODeadline.now() < end else {
        return finish(.disconnected("\(configuration.server): \(reason)"))
      }
      try? await Task.sleep(for: wait)
      wait = min(wait * 2, .seconds(2))
    }
  }

  /// Ends the session and fails all current and future requests.
  private func finish(_ error: ClientError) {
    session.shutDown(error)
    let renewal = state.withLock { state in
      // Break the reference cycle through the callback handler.
      state.handler = nil
      return state.renewal
    }
    renewal?.cancel()
  }

  /// Sends DESTROY_SESSION and DESTROY_CLIENTID, with a two-second timeout each, and ends the
  /// session.
  func close() async {
    await session.destroy(timeout: .seconds(2))
    finish(.closed)
  }
}

extension ServerLink: SessionDelegate {
  func leaseRenewed(sentAt: Instant) {
    state.withLock { state in
      state.renewedAt = max(state.renewedAt, sentAt)
      state.failedConnections = 0
    }
  }

  /// Binds this connection to the backchannel after the server has reported the callback path as
  /// down.
  func bindingLost(on connection: RPCConnection) {
    let wasBinding = state.withLock { state in
      defer { state.isBinding = true }
      return state.isBinding
    }
    guard !wasBinding else { return }
    Task {
      try? await self.session.bind(connection)
      self.state.withLock { $0.isBinding = false }
    }
  }

  /// Creates a new session on the same connection after the old one was lost, unless that is
  /// already in progress.
  func sessionRejected(_ sessionid: Sessionid4, status: Nfsstat4, on connection: RPCConnection) {
    guard session.detach(connection) else { return }
    logger.debug("session lost", metadata: ["server": "\(configuration.server)"])
    Task {
      do {
        try await self.establish(on: connection)
      } catch ClientError.stateLost {
        self.finish(.stateLost)
      } catch {
        // The connection is unusable too. Try again on a new one.
        self.connectionLost()
      }
    }
  }
}

extension ServerLink: RPCService {
  func opened(_ connection: RPCConnection) {}

  func closed(_ connection: RPCConnection) { if session.detach(connection) { connectionLost() } }

  func received(_ call: RPCCall, on connection: RPCConnection) {
    let handler = state.withLock { $0.handler }
    let reply = session.execute(call, on: connection, handler: handler)
    reply?()
  }
}

import Glibc
import Logging
import NIOCore
import NIOPosix
import ONCRPC
import Support
import Telemetry

extension Problem.Kind {
  /// A configured limit makes a daemon refuse clients. The subject is the setting.
  public static let limitReached = Self(
    "limit_reached", summary: "a limit is reached, so new clients and peers are refused",
    remedy:
      "raise the setting that is named and restart the daemon, or stop the host that uses it up")
  static let connectionStalled = Self(
    "connection_stalled", summary: "a host does not accept the replies that it has asked for",
    remedy: "check whether that host is frozen or overloaded, or has lost its link")
}

/// A listening socket whose connections carry RPC.
///
/// At `connectionLimit` connections, new ones are closed immediately and existing ones are
/// unaffected. See `ConnectionSlots`.
public final class RPCListener: Sendable {
  private let channel: any Channel
  private let second: (any Channel)?
  public let localAddress: SocketAddress?
  private static let backlog: Int32 = 1024

  private init(channel: any Channel, second: (any Channel)? = nil) {
    self.second = second
    self.channel = channel
    self.localAddress = channel.localAddress
  }

  /// - Parameters:
  ///   - port: 0 for any free port, which `localAddress` then reports.
  ///   - secondPort: another port, whose connections count against the same limits.
  ///   - socket: a socket that is already bound to the address. The listener will close it.
  ///   - connectionLimit: lowered if the process's descriptor limit does not allow that many.
  ///   - budget: the memory budget of all connections.
  ///   - problems: lists refused and stalled connections.
  ///   - security: offers TLS beside plain TCP on the same port. The service then learns of a
  ///     connection only when its first bytes have arrived or its handshake is complete.
  ///   - kerberos: verifies RPCSEC_GSS calls. Without it, only AUTH_SYS and AUTH_NONE are accepted.
  ///   - servesAddress: whether a connection to this local address is served. Any other gets no
  ///     reply, and is closed after a second.
  /// - Throws: `IOError` if the address cannot be bound.
  public static func bind(
    host: String, port: Int, secondPort: Int? = nil, socket: Int32? = nil,
    group: any EventLoopGroup, service: any RPCService,
    limits: RPCConnectionLimits, connectionLimit: Int,
    budget: ConnectionBudget = ConnectionBudget(), problems: ProblemTracker? = nil,
    security: (any ConnectionSecurity)? = nil,
    kerberos: GSSServer? = nil, logger: Logger,
    servesAddress: @escaping @Sendable (SocketAddress?) -> Bool = { _ in true }
  ) async throws -> RPCListener {
    let possible = DescriptorLimit.connections(of: DescriptorLimit.raise())
    if possible < connectionLimit {
      logger.warning(
        """
        the open file limit is too low for limits.connections; raise LimitNOFILE= in the \
        systemd unit or the container's nofile limit
        """, metadata: ["connections": "\(possible)"])
    }
    let limit = min(connectionLimit, possible)
    let problems = problems ?? ProblemTracker(logger: logger)
    let slots = TableLock(ConnectionSlots(limit: limit))
    let refusal = Problem(
      .limitReached, subject: possible < connectionLimit ? "LimitNOFILE=" : "limits.connections",
      detail: "\(limit) connections")
    let bootstrap = ServerBootstrap(group: group)
      .serverChannelOption(.backlog, value: backlog)
      .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
      .childChannelInitializer { channel in
        // The remote address is unavailable if the connection has already been reset. Do not run
        // its requests: a valid one would be refused, and the refusal would be cached for its
        // retry.
        guard let address = channel.remoteAddress?.hostAddress else { return channel.close() }
        let host = HostKey(address: address.bytes)
        guard slots.withLock({ $0.admit(host) }) else {
          problems.report(refusal, for: Problem.recurrence)
          return channel.close()
        }
        channel.closeFuture.whenComplete { _ in slots.withLock { $0.leave(host) } }
        guard servesAddress(channel.localAddress) else {
          // Linux connects again without a pause, a thousand times per second.
          channel.eventLoop.scheduleTask(in: .seconds(1)) { channel.close(promise: nil) }
          return channel.eventLoop.makeSucceededVoidFuture()
        }
        return channel.eventLoop.makeCompletedFuture {
          try channel.setUp(security: security) { identity in
            RPCChannelHandler(
              service: service, limits: limits, budget: budget, problems: problems,
              security: security,
              identity: identity, kerberos: kerberos, logger: logger,
              firstXid: .random(in: 0...(.max)))
          }
        }
      }
      .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
      .childChannelOption(.socketOption(.so_keepalive), value: 1)
      .childChannelOption(
        .writeBufferWaterMark, value: .init(low: 1 << 20, high: 8 << 20)
      )
      .childChannelOption(.maxMessagesPerRead, value: 4)
    guard let socket else {
      let first = try await bootstrap.bind(host: host, port: port).get()
      guard let secondPort else { return RPCListener(channel: first) }
      let second = bootstrap.bind(host: host, port: secondPort)
      second.whenFailure { _ in first.close(promise: nil) }
      return RPCListener(channel: first, second: try await second.get())
    }
    let channel = try await bootstrap.withBoundSocket(socket).get()
    // NIO starts to listen on such a socket before it applies the backlog option.
    _ = listen(socket, backlog)
    return RPCListener(channel: channel)
  }

  /// Lets other sockets of this user bind the listening port, if they set SO_REUSEPORT.
  /// - Throws: the error of setsockopt(2), or `ChannelError` if the listener is closed.
  public func sharePort() async throws {
    let option = NIOBSDSocket.Option(rawValue: SO_REUSEPORT)
    try await channel.setOption(.socketOption(option), value: 1).get()
    try await second?.setOption(.socketOption(option), value: 1).get()
  }

  /// Stops listening. Existing connections stay open.
  public func close() async {
    try? await channel.close()
    try? await second?.close()
  }
}

/// Opens connections to other nodes.
public enum RPCConnector {
  /// Connects from a port below 1024 if possible. See `ReservedPort`.
  /// - Throws: the error from resolving the name or from connect(2); ``HandshakeFailure``;
  ///   `RPCCallError.closed` if the remote side closed the connection immediately.
  public static func connectFromReservedPort(
    host: String, port: Int, group: any EventLoopGroup, service: any RPCService,
    limits: RPCConnectionLimits, timeout: TimeAmount,
    security: (any ConnectionSecurity)? = nil, use: TLSUse = .callMember, logger: Logger
  ) async throws -> RPCConnection {
    var resolved = try? SocketAddress(ipAddress: host, port: port)
    if resolved == nil {
      // Binding needs the address family, so find out which of the name's addresses is reachable.
      let probe = try await ClientBootstrap(group: group).connectTimeout(timeout)
        .connect(host: host, port: port).get()
      resolved = probe.remoteAddress
      probe.close(promise: nil)
    }
    guard let destination = resolved, let address = destination.ipAddress else {
      throw RPCCallError.closed
    }
    var search = ReservedPort.Search()
    while true {
      do {
        return try await connect(
          host: address, port: port,
          from: search.port == 0 ? nil : ReservedPort.source(search.port, for: destination),
          group: group, service: service, limits: limits, timeout: timeout, security: security,
          use: use, logger: logger)
      } catch let error as IOError {
        guard search.advance(after: error.errnoCode) else { throw error }
      }
    }
  }

  /// - Parameters:
  ///   - source: the local address to bind; nil lets the kernel choose.
  ///   - timeout: the time limit for connecting.
  ///   - handshakeTimeout: the time limit for the handshake; nil for the same as `timeout`.
  ///   - security: nil for plain TCP.
  ///   - use: `callMember` or `callServer`.
  /// - Throws: the error from connect(2); ``HandshakeFailure``; `RPCCallError.closed` if the remote
  ///   side accepted the connection and closed it immediately.
  public static func connect(
    host: String, port: Int, from source: SocketAddress? = nil, group: any EventLoopGroup,
    service: any RPCService, limits: RPCConnectionLimits, timeout: TimeAmount,
    handshakeTimeout: TimeAmount? = nil,
    security: (any ConnectionSecurity)? = nil, use: TLSUse = .callMember, logger: Logger
  ) async throws -> RPCConnection {
    // A connection keeps the buffer of its largest read, and a peer connects to many members.
    let readLimitBytes = security != nil && use == .callMember ? 256 << 10 : 1 << 20
    var bootstrap = ClientBootstrap(group: group)
      .connectTimeout(timeout)
      .channelOption(.tcpOption(.tcp_nodelay), value: 1)
      .channelOption(.socketOption(.so_keepalive), value: 1)
      .channelOption(
        .recvAllocator,
        value: AdaptiveRecvByteBufferAllocator(
          minimum: 4096, initial: 16384, maximum: readLimitBytes)
      )
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          let limit = handshakeTimeout ?? timeout
          try channel.setUp(security: security, use: use, timeLimit: limit) { identity in
            RPCChannelHandler(
              service: service, limits: limits, security: security, identity: identity,
              logger: logger, firstXid: .random(in: 0...(.max)))
          }
        }
      }
    if let source {
      bootstrap = bootstrap.channelOption(.socketOption(.so_reuseaddr), value: 1).bind(to: source)
    }
    // Skip name resolution for a numeric address, because the resolver's threads may be busy.
    let channel =
      if let address = try? SocketAddress(ipAddress: host, port: port) {
        try await bootstrap.connect(to: address).get()
      } else {
        try await bootstrap.connect(host: host, port: port).get()
      }
    if security != nil {
      let outcome = channel.eventLoop.makePromise(of: Void.self)
      channel.eventLoop.execute {
        let negotiator = try? channel.pipeline.syncOperations.handler(type: TLSNegotiator.self)
        guard let negotiator else { return outcome.fail(RPCCallError.closed) }
        negotiator.start(outcome)
      }
      try await outcome.futureResult.get()
    }
    // A name with several addresses creates several channels, so get the handler from the one that
    // connected.
    return try await channel.eventLoop.submit {
      let handler = try? channel.pipeline.syncOperations.handler(type: RPCChannelHandler.self)
      guard let connection = handler?.connection else { throw RPCCallError.closed }
      return connection
    }.get()
  }
}

extension Channel {
  /// Adds the RPC handler, or with `security` a negotiator that adds it later.
  fileprivate func setUp(
    security: (any ConnectionSecurity)?, use: TLSUse? = nil,
    timeLimit: TimeAmount = TLSNegotiator.timeLimit,
    makeHandler: @escaping (ConnectionIdentity?) -> RPCChannelHandler
  ) throws {
    guard let security else { return try pipeline.syncOperations.addHandler(makeHandler(nil)) }
    try pipeline.syncOperations.addHandler(
      TLSNegotiator(security: security, use: use, timeLimit: timeLimit, makeHandler: makeHandler))
  }
}

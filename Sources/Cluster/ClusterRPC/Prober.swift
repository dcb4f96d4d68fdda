import ClusterWire
import Logging
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support

/// Tests the network by connecting to members, without joining the cluster. Each test uses a
/// connection of its own and ends within seconds.
public struct Prober: Sendable {
  private static let connectTimeout = TimeAmount.seconds(2)
  private static let replyTimeout = TimeAmount.seconds(3)
  /// The timeout of a PROBE call. It exceeds the time that the callee needs to connect,
  /// authenticate and make one call.
  private static let probeTimeout = TimeAmount.seconds(15)

  /// The member ID that this process uses in the replies of ``standIn(at:)``.
  public let id: MemberID
  private let security: (any ConnectionSecurity)?
  private let gossipKeys: [[UInt8]]
  private let group: any EventLoopGroup
  private let logger = Logger(label: "prober") { _ in SwiftLogNoOpLogHandler() }

  /// Creates a prober. Tests that do not require membership need only `group`.
  /// - Parameter security: the certificates of the member `id`.
  public init(
    security: (any ConnectionSecurity)? = nil, gossipKeys: [[UInt8]] = [], id: MemberID = 0,
    group: any EventLoopGroup
  ) {
    self.security = security
    self.gossipKeys = gossipKeys
    self.id = id
    self.group = group
  }

  /// Asks a member for the members that it knows.
  /// - Returns: the reply, and the addresses of both ends of the connection.
  /// - Throws: the fault that kept the connection, the handshake or the call from succeeding.
  public func members(
    at address: HostPort
  ) async throws(ConnectionFault) -> (reply: MembersReply, local: String?, remote: String?) {
    // Probe without TLS first. On a path that drops large packets, the TLS handshake would stall
    // without revealing the cause.
    _ = try await withConnection(to: address) { connection in
      try await AddressProbe.identify(on: connection, timeout: Self.replyTimeout)
    }
    return try await withConnection(to: address, security: security) { connection in
      (
        try await call(.MEMBERS, ByteBuffer(), on: connection, timeout: Self.replyTimeout),
        connection.localAddress?.ipAddress, connection.remoteAddress?.ipAddress
      )
    }
  }

  /// Asks a member to run ``perform(_:)``.
  /// - Throws: the fault that kept the connection, the handshake or the call from succeeding.
  public func probe(
    _ request: ProbeRequest, from member: HostPort
  ) async throws(ConnectionFault) -> ProbeReply {
    try await withConnection(to: member, security: security) { connection in
      try await call(
        .PROBE, REPORT1(encoding: request).xdr, on: connection, timeout: Self.probeTimeout)
    }
  }

  /// Tests all addresses of a request from this host, concurrently.
  public func perform(_ request: ProbeRequest) async -> ProbeReply {
    let attempts = request.tcp.map { address in
      Task { () -> ProbeReply.Outcome in
        do throws(ConnectionFault) {
          return .reached(member: try await members(at: address).reply.id)
        } catch {
          return .failed(error)
        }
      }
    }
    var reply = ProbeReply(tcp: [])
    if let target = request.udp?.endpoint {
      reply.udp = await GossipEcho.roundTrip(to: target, keys: gossipKeys, group: group)
    }
    for attempt in attempts { reply.tcp.append(await attempt.value) }
    return reply
  }

  /// Calls the NULL procedure of NFSv4, which any host may do, and tests large packets.
  /// - Throws: the fault of the connection or the call, such as `largePacketsDropped`.
  public func ping(_ address: HostPort) async throws(ConnectionFault) {
    try await withConnection(to: address) { connection in
      _ = try await connection.call(
        program: NFS4.program, version: NFS4.version, procedure: NFS4.PROC_NULL,
        arguments: ByteBuffer(), timeout: Self.replyTimeout
      ).get()
      do {
        _ = try await AddressProbe.identify(on: connection, timeout: Self.replyTimeout)
      } catch is RPCCallError {
        // The data servers of other products do not implement IDENTIFY.
      }
    }
  }

  /// Returns whether a server is far, judging by the handshakes of three connections. It counts as
  /// near if one of them fails.
  public func isFar(_ address: HostPort) async -> Bool {
    for _ in 0..<3 {
      let time = try? await withConnection(to: address) { await $0.shortestRoundTrip() }
      if time ?? .zero < .farRoundTrip { return false }
    }
    return true
  }

  /// Asks a metadata server about this host.
  /// - Throws: ``ConnectionFault/notMember`` for another kind of NFS server;
  ///   ``ConnectionFault/wrongKey`` if no export admits this host.
  public func clientStatus(at address: HostPort) async throws(ConnectionFault) -> ClientStatus {
    try await withConnection(to: address) { connection in
      _ = try await AddressProbe.identify(on: connection, timeout: Self.replyTimeout)
      return try await call(
        .CLIENT_STATUS, ByteBuffer(), on: connection, timeout: Self.replyTimeout)
    }
  }

  /// Asks a metadata server about a path, with the authority of an NFS client on this host.
  /// - Parameter ids: a uid, a gid and up to 16 further gids.
  /// - Throws: as ``clientStatus(at:)``.
  public func explain<Reply: Decodable>(
    _ question: some Encodable, as ids: [UInt32], at address: HostPort
  ) async throws(ConnectionFault) -> Reply {
    do {
      let connection = try await RPCConnector.connectFromReservedPort(
        host: address.host, port: address.port, group: group, service: NoCalls(),
        limits: RPCConnectionLimits(), timeout: Self.connectTimeout, logger: logger)
      defer { connection.close() }
      let user = AuthsysParms(uid: ids[0], gid: ids[1], gids: Array(ids[2...]))
      return try await call(
        .EXPLAIN, REPORT1(encoding: question).xdr, as: user.credential, on: connection,
        timeout: Self.probeTimeout)
    } catch {
      throw ConnectionFault(error)
    }
  }

  /// Replies to probes on a TCP port in place of a daemon that is not running.
  /// - Returns: a function that stops listening; nil if the port cannot be bound.
  public func standIn(at address: HostPort) async -> (@Sendable () async -> Void)? {
    let calls = BlockCalls(handler: StandIn.Handler(id: id))
    let listener = try? await RPCListener.bind(
      host: address.host, port: address.port, group: group, service: StandIn(calls: calls),
      limits: RPCConnectionLimits(), connectionLimit: 64, security: security, logger: logger)
    guard let listener else { return nil }
    return { await listener.close() }
  }

  private func withConnection<Value>(
    to address: HostPort, security: (any ConnectionSecurity)? = nil,
    _ body: (RPCConnection) async throws -> Value
  ) async throws(ConnectionFault) -> Value {
    do {
      let connection = try await RPCConnector.connect(
        host: address.host, port: address.port, group: group, service: NoCalls(),
        limits: RPCConnectionLimits(), timeout: Self.connectTimeout, security: security,
        logger: logger)
      defer { connection.close() }
      return try await body(connection)
    } catch {
      throw ConnectionFault(error)
    }
  }

  private func call<Reply: Decodable>(
    _ procedure: BlockProtocol.Procedure, _ body: ByteBuffer, as credential: OpaqueAuth = .none,
    on connection: RPCConnection,
    timeout: TimeAmount
  ) async throws -> Reply {
    let message = try await connection.call(
      program: BlockProtocol.program,
      version: procedure.isBase ? BlockProtocol.baseVersion : BlockProtocol.versions.lowerBound,
      procedure: procedure.rawValue, credential: credential, arguments: body, timeout: timeout
    ).get()
    guard let reply: Reply = REPORT1.decode(message) else { throw ConnectionFault.notMember }
    return reply
  }
}

/// Replies to MEMBERS.
private struct StandIn: RPCService {
  struct Handler: MemberCallHandler {
    let id: MemberID

    func received(_ call: MemberCall) {
      guard call.procedure == .MEMBERS else { return call.refuse() }
      call.reply(REPORT1(encoding: MembersReply(id: id)))
    }

    func closed(_ connection: RPCConnection) {}
  }

  let calls: BlockCalls

  func opened(_ connection: RPCConnection) {}

  func received(_ call: RPCCall, on connection: RPCConnection) {
    // An NFS client sees a closed connection, as it would without this listener.
    guard call.prog == BlockProtocol.program else { return connection.close() }
    calls.received(call, on: connection)
  }

  func closed(_ connection: RPCConnection) { calls.closed(connection) }
}

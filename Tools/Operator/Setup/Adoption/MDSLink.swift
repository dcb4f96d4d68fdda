import AdminAPI
import ClusterRPC
import ClusterWire
import FilerClients
import Logging
import NIOPosix
import NodeIdentity
import RPC
import Settings

/// A connection to the leading MDS for FILER_RIGHTS.
actor MDSLink {
  private let servers: [Endpoint]
  private let authenticate: @Sendable (Endpoint) async throws -> NodeCredentials
  private var connection: RPCConnection?
  private var sent: [String: RightsCall.Finding]?
  private var version: UInt32?
  /// The exports of the followed filers, as of the last call.
  private(set) var areas: [RightsCall.Area] = []

  /// Whether the MDS has closed the connection since the last call.
  var isBroken: Bool { connection?.channel.isActive == false }

  /// Uses the identity of the node's peer.
  init(_ peer: PeerSettings) {
    servers = peer.mds
    authenticate = { _ in
      let credentials = NodeCredentials()
      try credentials.load(peer.tls.files, role: .peer)
      if credentials.certificate == nil {
        try PeerSetup.identity(of: peer)?.install(in: credentials)
      }
      guard credentials.certificate != nil else { throw SetupError("the peer has not joined yet") }
      return credentials
    }
  }

  /// Uses a temporary identity, on a node that has not joined.
  init(server: Endpoint, keys: [[UInt8]]) {
    servers = [server]
    authenticate = { server in
      try await JoinClient(
        host: server.host, port: server.port, keys: keys,
        group: MultiThreadedEventLoopGroup.singleton
      ).join(name: "plan-" + String(UInt32.random(in: 0...(.max)), radix: 16), isTemporary: true)
    }
  }

  deinit { connection?.close() }

  /// Makes this node's peer see all that the filers have now.
  static func reachConsistency() async throws {
    guard case .peer(let peer) = try PeerSetup.settingsInUse() else { return }
    var request = RightsCall.Request()
    request.isPointOfConsistency = true
    _ = try await MDSLink(peer).call(request)
    guard try await AdminClient(local: peer.admin).perform(.recheck).status == 200 else {
      throw SetupError("the peer is older than this program; restart it")
    }
  }

  /// Sends the node's findings, and brings `areas` up to date.
  /// - Parameter findings: nil to leave them as the MDS has them.
  func report(_ findings: [String: RightsCall.Finding]?) async throws -> RightsCall.Reply {
    if isBroken { connection = nil }
    var request = RightsCall.Request()
    request.findings = connection != nil && findings == sent ? nil : findings
    request.confirmsFindings = findings != nil
    var reply: RightsCall.Reply = try await call(request)
    sent = findings
    guard reply.isSurveyed, reply.version != version else { return reply }
    let first: UInt32 = reply.version
    var pages: [RightsCall.Area] = []
    while pages.count < reply.areaCount {
      request = RightsCall.Request()
      request.offset = pages.count
      reply = try await call(request)
      guard !reply.areas.isEmpty else { return reply }
      pages += reply.areas
    }
    // Pages of several versions serve until the next call, unless an area has moved between them.
    guard Set(pages.map { $0.host + $0.path }).count == reply.areaCount else { return reply }
    (areas, version) = (pages, first)
    return reply
  }

  private func call(_ request: RightsCall.Request) async throws -> RightsCall.Reply {
    do {
      let body = try await connect().call(
        program: BlockProtocol.program, version: BlockProtocol.baseVersion,
        procedure: BlockProtocol.Procedure.FILER_RIGHTS.rawValue,
        arguments: REPORT1(encoding: request).xdr, timeout: .seconds(5)
      ).get()
      guard let reply: RightsCall.Reply = REPORT1.decode(body) else {
        throw SetupError("its reply is malformed")
      }
      return reply
    } catch {
      connection?.close()
      connection = nil
      throw error
    }
  }

  private func connect() async throws -> RPCConnection {
    if let connection { return connection }
    var failure: any Error = SetupError("no server is configured")
    for server in servers {
      do {
        let made: RPCConnection = try await RPCConnector.connect(
          to: .mds, host: server.host, port: server.port, security: try await authenticate(server),
          group: MultiThreadedEventLoopGroup.singleton, timeout: .seconds(3),
          logger: Logger(label: "adopt") { _ in SwiftLogNoOpLogHandler() })
        connection = made
        return made
      } catch {
        failure = error
      }
    }
    throw failure
  }
}

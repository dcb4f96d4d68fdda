import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

/// A client for a node's admin API. It opens one connection per request.
public struct AdminClient: Sendable {
  /// The reason why a request failed.
  public enum Failure: Error, Hashable, Sendable, CustomStringConvertible {
    /// The connection failed, closed or timed out before the response was complete.
    case unreachable(String)
    /// The response is not a valid admin API response.
    case unexpected(String)
    /// One end did not accept the identity of the other.
    case refused(String)

    /// A one-sentence description of the failure.
    public var description: String {
      switch self {
      case .unreachable(let reason), .unexpected(let reason), .refused(let reason): reason
      }
    }
  }

  /// An HTTP response.
  public struct Reply: Hashable, Sendable {
    /// The HTTP status code.
    public var status: Int
    /// The response body, at most `bodyLimit` bytes.
    public var body: [UInt8]
  }

  /// The maximum size of a response body in bytes.
  public static let bodyLimit = 64 << 20

  /// The token that is sent with each request.
  public var token: String?
  /// If set, TCP connections use TLS.
  public var tls: AdminTLS?
  /// Whether a daemon on this machine is reached through its ``AdminSocket``. If there is none, TCP
  /// is used without the token, because any user can take the port of a stopped daemon.
  public var prefersSocket = true

  private let host: String
  private let port: Int
  private let timeout: Duration

  /// Creates a client for one node. `timeout` covers a whole request, including the connect.
  public init(host: String, port: Int, timeout: Duration = .seconds(10)) {
    self.host = host
    self.port = port
    self.timeout = timeout
  }

  /// Fetches the node's status.
  public func status() async throws(Failure) -> StatusDocument {
    let response = try await get("/v1/status")
    if response.status == 401 || response.status == 403 {
      let line = response.body.prefix(500).prefix { $0 >= 0x20 }
      throw .refused("\(host):\(port): \(String(decoding: line, as: UTF8.self))")
    }
    guard response.status == 200 else {
      throw .unexpected("\(host):\(port) responded with HTTP status \(response.status)")
    }
    do {
      return try StatusDocument(json: response.body)
    } catch {
      throw .unexpected("the response from \(host):\(port) is not a p2pnfsd status")
    }
  }

  /// Sends a GET request.
  public func get(_ path: String) async throws(Failure) -> Reply { try await ask(.GET, path) }

  /// Asks the node to perform an action.
  public func perform(_ action: AdminAction) async throws(Failure) -> Reply {
    try await ask(.POST, "/v1/\(action.rawValue)")
  }

  /// Sends a POST request with a JSON body.
  public func post(_ path: String, json: [UInt8]) async throws(Failure) -> Reply {
    try await ask(.POST, path, body: json)
  }

  /// Sends a DELETE request.
  public func delete(_ path: String) async throws(Failure) -> Reply { try await ask(.DELETE, path) }

  private func ask(
    _ method: HTTPMethod, _ path: String, body: [UInt8] = []
  ) async throws(Failure) -> Reply {
    do {
      return try await withThrowingTaskGroup(of: Reply?.self) { [timeout] group in
        group.addTask { try await request(method, path, body) }
        group.addTask {
          try await Task.sleep(for: timeout)
          return nil
        }
        defer { group.cancelAll() }
        guard let first = try await group.next(), let response = first else {
          throw Failure.unreachable("\(host):\(port) did not respond within \(timeout)")
        }
        return response
      }
    } catch let failure as Failure {
      throw failure
    } catch let error as NIOConnectionError {
      let reason =
        error.connectionErrors.first.map { attempt in
          (attempt.error as? IOError)?.reasonText ?? "\(attempt.error)"
        } ?? "unknown host name"
      throw .unreachable("cannot connect to \(host):\(port): \(reason)")
    } catch let error where error is NIOSSLError || error is NIOSSLExtraError {
      throw .refused(
        "TLS with \(host):\(port) failed: \(error); check that it has admin.tls, with a current "
          + "certificate for \(host) from the CA in --admin-ca")
    } catch let error as HTTPParserError {
      throw .unexpected("\(host):\(port) does not speak HTTP: \(error)")
    } catch {
      throw .unreachable("request to \(host):\(port) failed: \(error)")
    }
  }

  private func request(
    _ method: HTTPMethod, _ path: String, _ body: [UInt8]
  ) async throws -> Reply {
    let authority = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    var headers: HTTPHeaders = ["Host": authority, "Connection": "close", "User-Agent": "p2pnfs"]
    if method != .GET { headers.add(name: "Content-Length", value: "\(body.count)") }
    if !body.isEmpty { headers.add(name: "Content-Type", value: "application/json") }
    let sockets = prefersSocket ? AdminSocket.names(host: host, port: port) : []
    let local = try await connect(toOneOf: sockets)
    if let token, sockets.isEmpty || local != nil {
      headers.add(name: "Authorization", value: "Bearer \(token)")
    }
    let head = HTTPRequestHead(version: .http1_1, method: method, uri: path, headers: headers)
    let parts: [HTTPClientRequestPart] = [
      .head(head), .body(.byteBuffer(ByteBuffer(bytes: body))), .end(nil),
    ]
    let connection = if let local { local } else { try await connectOverTCP() }
    return try await connection.executeThenClose { inbound, outbound in
      // A write error is ignored, because the next read returns its cause or an early response.
      try? await outbound.write(contentsOf: parts)
      var response = Reply(status: 0, body: [])
      for try await part in inbound {
        switch part {
        case .head(let head):
          response.status = Int(head.status.code)
        case .body(let bytes):
          guard bytes.readableBytes <= Self.bodyLimit - response.body.count else {
            throw Failure.unexpected("the response from \(host):\(port) is too large")
          }
          response.body.append(contentsOf: bytes.readableBytesView)
        case .end:
          return response
        }
      }
      throw Failure.unreachable("\(host):\(port) closed the connection without responding")
    }
  }

  private typealias Connection = NIOAsyncChannel<HTTPClientResponsePart, HTTPClientRequestPart>

  private var bootstrap: ClientBootstrap {
    ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .connectTimeout(.nanoseconds(Int64(timeout / .nanoseconds(1))))
  }

  private func connectOverTCP() async throws -> Connection {
    try await bootstrap.connect(host: host, port: port) { prepare($0, tls: tls) }
  }

  /// Connects to the first socket that a trusted user owns. Returns nil if none of them exists.
  /// - Throws: if only untrusted users own them. Such a user may have taken the TCP port as well.
  private func connect(toOneOf sockets: [String]) async throws -> Connection? {
    var stranger: UInt32?
    for name in sockets {
      let connection: Connection? = try? await bootstrap.connect(unixDomainSocketPath: name) {
        prepare($0, tls: nil)
      }
      guard let connection else { continue }
      let uid = await AdminSocket.remoteUser(of: connection.channel) ?? .max
      if AdminSocket.isPrivileged(uid) || uid == AdminSocket.serviceUser { return connection }
      stranger = uid
      try? await connection.executeThenClose { _, _ in }
    }
    guard let stranger else { return nil }
    throw Failure.refused(
      "the admin socket of \(host):\(port) belongs to uid \(stranger), not to root or p2pnfs; if "
        + "that is the daemon's user, run this command as that user or pass --token-file")
  }

  private func prepare(_ channel: any Channel, tls: AdminTLS?) -> EventLoopFuture<Connection> {
    channel.eventLoop.makeCompletedFuture {
      if let tls {
        // SNI cannot carry an address. Without a name, the remote address is verified.
        let name: String? = (try? SocketAddress(ipAddress: host, port: port)) == nil ? host : nil
        try channel.pipeline.syncOperations.addHandler(
          NIOSSLClientHandler(context: tls.context, serverHostname: name))
      }
      try channel.pipeline.syncOperations.addHTTPClientHandlers()
      return try Connection(wrappingChannelSynchronously: channel)
    }
  }
}

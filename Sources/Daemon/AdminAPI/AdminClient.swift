import HTTPClient
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import Support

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

  /// An HTTP response, with a body of at most 64 MiB.
  public typealias Reply = HTTPConnection.Response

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
  /// - Throws: the errors of ``get(_:)``, `refused` for HTTP status 401 or 403, or `unexpected` for
  ///   any other response that is not a status document.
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
  /// - Throws: `unreachable` if no complete response arrives in time, `refused` if the node's
  ///   identity is not accepted, or `unexpected` if the response is too large or not HTTP. An HTTP
  ///   error status is returned, not thrown.
  public func get(_ path: String) async throws(Failure) -> Reply { try await ask(.GET, path) }

  /// Asks the node to perform an action.
  /// - Throws: the errors of ``get(_:)``.
  public func perform(_ action: AdminAction) async throws(Failure) -> Reply {
    try await ask(.POST, "/v1/\(action.rawValue)")
  }

  /// Sends a POST request with a JSON body.
  /// - Throws: the errors of ``get(_:)``.
  public func post(_ path: String, json: [UInt8]) async throws(Failure) -> Reply {
    try await ask(.POST, path, body: json)
  }

  /// Sends a DELETE request.
  /// - Throws: the errors of ``get(_:)``.
  public func delete(_ path: String) async throws(Failure) -> Reply { try await ask(.DELETE, path) }

  private func ask(
    _ method: HTTPMethod, _ path: String, body: [UInt8] = []
  ) async throws(Failure) -> Reply {
    do {
      return try await request(method, path, body)
    } catch let failure as Failure {
      throw failure
    } catch HTTPConnection.Failure.timedOut, ChannelError.connectTimeout {
      throw .unreachable("\(host):\(port) did not respond within \(timeout)")
    } catch HTTPConnection.Failure.tooLarge {
      throw .unexpected("the response from \(host):\(port) is too large")
    } catch ChannelError.eof {
      throw .unreachable("\(host):\(port) closed the connection without responding")
    } catch let error where error is NIOConnectionError || error is IOError {
      let cause = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
      let reason = cause is NIOConnectionError ? "unknown host name" : "\(cause)"
      throw .unreachable(
        "cannot connect to \(host):\(port): \((cause as? IOError)?.reasonText ?? reason)")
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
    let deadline = NIODeadline.now() + TimeAmount(timeout)
    var headers: HTTPHeaders = ["User-Agent": "p2pnfs"]
    let sockets = prefersSocket ? AdminSocket.paths(host: host, port: port) : []
    let local = try await connect(toOneOf: sockets, deadline)
    if let token, sockets.isEmpty || local != nil {
      headers.add(name: "Authorization", value: "Bearer \(token)")
    }
    let connection =
      if let local { local } else { try await connect(.tcp(tls: tls?.context), deadline) }
    return try await connection.sendAndClose(
      method, path, headers: headers, json: ByteBuffer(bytes: body), deadline: deadline)
  }

  private func connect(
    _ transport: HTTPConnection.Transport, _ deadline: NIODeadline
  ) async throws -> HTTPConnection {
    try await HTTPConnection.open(host: host, port: port, over: transport, deadline: deadline).get()
  }

  /// Connects to the first socket that a trusted user owns. Returns nil if none of them exists.
  /// - Throws: if only untrusted users own them. Such a user may have taken the TCP port as well.
  private func connect(toOneOf sockets: [String], _ deadline: NIODeadline) async throws
    -> HTTPConnection?
  {
    var stranger: UInt32?
    for name in sockets {
      guard let connection = try? await connect(.unixSocket(name), deadline) else { continue }
      let uid = await AdminSocket.remoteUser(of: connection.channel) ?? .max
      if AdminSocket.isPrivileged(uid) || uid == AdminSocket.serviceUser { return connection }
      stranger = uid
      connection.close()
    }
    guard let stranger else { return nil }
    throw Failure.refused(
      "the admin socket of \(host):\(port) belongs to uid \(stranger), not to root or p2pnfs; if "
        + "that is the daemon's user, run this command as that user or pass --token-file")
  }
}

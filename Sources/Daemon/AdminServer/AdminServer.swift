import AdminAPI
import Glibc
import Hummingbird
import HummingbirdCore
import Logging
import NIOCore
import NIOPosix
import ServiceLifecycle
import Settings

/// The HTTP/1.1 server of the admin API. `GET /v1/openapi.json` describes every route. The main
/// ones are:
///
/// - `GET /v1/status`: a `StatusDocument` in JSON;
/// - `GET /metrics`: metrics in the Prometheus text format;
/// - `GET /healthz`, `GET /readyz`: 200 and `ok`, or 503 and the reason;
/// - `GET /`: the dashboard;
/// - `GET /v1/cluster`, `GET /v1/map`, `GET /v1/why`, `/v1/jobs`: see `ClusterSource`;
/// - `POST /v1/NAME` for each `AdminAction`.
///
/// The API is served at `admin.listen` and on an `AdminSocket`. Requests under `/v1` need
/// `Authorization: Bearer TOKEN` unless they come through the socket from root or the daemon's
/// user. They fail with 401 if the token is missing or wrong, 403 if it is read-only or the node
/// has none, 404 if the role does not support the action, and 409 if the action is not possible.
/// `admin.metrics_listen` serves only the metrics and health checks.
///
/// Each listener allows at most `connectionLimit` connections (see `ConnectionLimiter`). It closes
/// connections that are idle for 30 seconds or whose request or response is too slow. It stops on
/// graceful shutdown.
public struct AdminServer<Source: AdminSource>: Service {
  /// The maximum number of concurrent connections.
  public static var connectionLimit: Int { 256 }

  private let settings: AdminSettings
  private let routes: AdminRoutes<Source>
  private let access: AdminAccess
  private let logger: Logger
  private let onServing: @Sendable (_ host: String, _ port: Int) async -> Void

  /// Creates a server. Call `run()` to start it.
  /// - Parameter onServing: called once all listeners are bound, with the API's address and port.
  public init(
    settings: AdminSettings, source: Source, access: AdminAccess, logger: Logger,
    onServing: @escaping @Sendable (_ host: String, _ port: Int) async -> Void = { _, _ in }
  ) {
    self.settings = settings
    routes = AdminRoutes(source: source, logger: logger)
    self.access = access
    self.logger = logger
    self.onServing = onServing
  }

  private enum Listener: Sendable {
    case api(Endpoint)
    case socket(path: String)
    case metrics(Endpoint)

    var address: BindAddress {
      switch self {
      case .api(let endpoint), .metrics(let endpoint): .hostname(endpoint.host, port: endpoint.port)
      case .socket(let path): .unixDomainSocket(path: path)
      }
    }

    func failure(_ reason: String) -> String {
      let free = "a free address of this machine, or to port 0 for any."
      return switch self {
      case .api(let endpoint):
        "cannot serve the admin interface on \(endpoint): \(reason). Set admin.listen to \(free)"
      case .metrics(let endpoint):
        "cannot serve metrics on \(endpoint): \(reason). Set admin.metrics_listen to \(free)"
      case .socket(let path):
        "cannot bind the admin socket \(path): \(reason). Set admin.socket to false to do without."
      }
    }
  }

  /// Serves until graceful shutdown or cancellation.
  /// - Throws: `AdminError` if an address cannot be bound.
  public func run() async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      try await startListeners(in: &tasks)
      // The first error cancels the other listeners.
      while try await tasks.next() != nil {}
    }
  }

  private func startListeners(in tasks: inout ThrowingTaskGroup<Void, any Error>) async throws {
    guard let api = await start(.api(settings.listen), in: &tasks) else { return }
    if settings.hasSocket {
      guard let path = AdminSocket.preparePath(address: api.host, port: api.port) else {
        throw AdminError(
          "cannot create the admin socket. Give the daemon's user the directory /run/p2pnfs with "
            + "mode 0700, or set admin.socket to false.")
      }
      guard await start(.socket(path: path), in: &tasks) != nil else { return }
      chmod(path, 0o600)
    }
    if let endpoint = settings.metricsListen {
      guard let bound = await start(.metrics(endpoint), in: &tasks) else { return }
      logger.notice("serving metrics and health checks", metadata: ["address": "\(bound)"])
    }
    await onServing(api.host, api.port)
  }

  /// Waits until a listener is bound.
  /// - Returns: its address, which is empty for the socket; nil if its task has ended instead.
  private func start(
    _ listener: Listener, in tasks: inout ThrowingTaskGroup<Void, any Error>
  ) async -> Endpoint? {
    let (addresses, bound) = AsyncStream.makeStream(of: Endpoint.self)
    tasks.addTask {
      defer { bound.finish() }
      try await serve(listener) { channel in
        let address = channel.localAddress
        bound.yield(Endpoint(host: address?.ipAddress ?? "", port: address?.port ?? 0))
      }
    }
    for await address in addresses { return address }
    return nil
  }

  private func serve(
    _ listener: Listener, onBound: @escaping @Sendable (any Channel) async -> Void
  ) async throws {
    // Silence Hummingbird, which logs every cancelled connection as an error. Real failures are
    // thrown from this method.
    var quiet = logger
    quiet.logLevel = .critical
    let limiter = ConnectionLimiter(limit: Self.connectionLimit)
    let http = HTTP1Channel.Configuration(
      additionalChannelHandlers: [RequestDeadline(limiter)], idleTimeout: .seconds(30))
    let tls: AdminAccess? = if case .api = listener { access } else { nil }
    let router: Router<AdminContext> =
      if case .metrics = listener { routes.monitoringRouter() } else { routes.router(access) }
    let responder = router.buildResponder()
    // Hummingbird's `Application` would wake an idle daemon every second to format the date.
    let server = try HTTPServerBuilder { responder in
      AdminChannel(http: HTTP1Channel(responder: responder, configuration: http), access: tls)
    }.buildServer(
      configuration: ServerConfiguration(address: listener.address),
      eventLoopGroup: MultiThreadedEventLoopGroup.singleton, logger: quiet,
      responder: { [quiet] (request, writer: consuming ResponseWriter, channel) in
        let context = AdminContext(source: .init(channel: channel, logger: quiet))
        var response =
          (try? await responder.respond(to: request, context: context))
          ?? Response(status: .internalServerError)
        response.headers[.date] = Self.date()
        try await writer.write(response: response.head, body: response.body)
      }, onServerRunning: onBound)
    do {
      try await server.run()
    } catch let error as IOError {
      throw AdminError(listener.failure(error.reasonText))
    }
  }

  /// Returns the value of the Date header (RFC 9110 §5.6.7).
  private static func date() -> String {
    var seconds = time(nil)
    var parts = tm()
    gmtime_r(&seconds, &parts)
    return String(unsafeUninitializedCapacity: 32) { text in
      text.withMemoryRebound(to: CChar.self) {
        $0.baseAddress.map { strftime($0, 32, "%a, %d %b %Y %T GMT", &parts) } ?? 0
      }
    }
  }
}

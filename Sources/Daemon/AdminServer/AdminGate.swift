import AdminAPI
import Hummingbird
import Logging
import NIOCore
import Telemetry

/// The per-request routing context, which records who sent the request.
struct AdminContext: RequestContext {
  /// What a caller may do, in ascending order.
  enum Rights: Comparable {
    case anonymous, reader, administrator
  }

  var coreContext: CoreRequestContextStorage
  let channel: any Channel
  /// The remote address, or `uid:N` on the Unix socket.
  var caller: String
  var rights = Rights.anonymous

  init(source: ApplicationRequestContextSource) {
    coreContext = CoreRequestContextStorage(source: source)
    channel = source.channel
    caller = source.channel.remoteAddress?.ipAddress ?? "unknown"
  }
}

/// Authorizes every request before it reaches a route, and audits changes and refusals.
///
/// The method decides which rights a request needs, so a new route is protected by default. Only
/// administrators may see what each user does.
struct AdminGate: RouterMiddleware {
  /// The paths that need no credentials: static files, and routes that redact their responses.
  static let publicPaths: Set = ["/", "/v1/openapi.json", "/metrics", "/healthz", "/readyz"]

  /// Returns the maximum size of a request's body in bytes. A job may list 100,000 paths.
  static func bodyLimit(of request: Request) -> Int {
    request.uri.path == "/v1/jobs" ? 32 << 20 : 1 << 20
  }

  let access: AdminAccess
  let logger: Logger

  func handle(
    _ request: Request, context: AdminContext,
    next: (Request, AdminContext) async throws -> Response
  ) async throws -> Response {
    var request = request
    var context = context
    let secrets = access.current
    let header = request.headers[.authorization]
    if Self.matches(header, secrets.readToken) { context.rights = .reader }
    if Self.matches(header, secrets.token) { context.rights = .administrator }
    if let uid = await AdminSocket.remoteUser(of: context.channel) {
      context.caller = "uid:\(uid)"
      if AdminSocket.isPrivileged(uid) { context.rights = .administrator }
    }
    let isChange = request.method != .get && request.method != .head
    let namesUsers = request.uri.queryParameters["by"] == "user"
    let needed: AdminContext.Rights = namesUsers ? .administrator : .reader
    if !isChange, context.rights >= needed || Self.publicPaths.contains(request.uri.path) {
      return try await next(request, context)
    }
    let object = "\(request.method.rawValue) \(request.uri.description)"
    guard context.rights == .administrator else {
      let response = Self.refusal(
        context.rights, secrets, needsAdministrator: isChange || namesUsers, header: header)
      logger.audit(
        .adminRefused, caller: context.caller, object: object,
        details: ["status": "\(response.status.code)"])
      return response
    }
    var details: Logger.Metadata = [:]
    defer { logger.audit(.adminAction, caller: context.caller, object: object, details: details) }
    let response: Response
    let limit = Self.bodyLimit(of: request)
    if let body = try? await request.collectBody(upTo: limit) {
      // Compact the JSON, so that indentation does not count toward the audit length limit.
      if let json = try? JSONText.value(Array(body.readableBytesView)).map(JSONText.line) {
        details["body"] = .string(json)
      }
      response = try await next(request, context)
    } else {
      response = AdminResponses.line(
        .contentTooLarge, "the request body exceeds \(limit) bytes")
    }
    details["status"] = "\(response.status.code)"
    return response
  }

  private static func refusal(
    _ rights: AdminContext.Rights, _ secrets: AdminAccess.Secrets, needsAdministrator: Bool,
    header: String?
  ) -> Response {
    let keys = needsAdministrator ? "admin.token_file" : "admin.read_token_file or admin.token_file"
    if secrets.token == nil, needsAdministrator || secrets.readToken == nil {
      return AdminResponses.line(
        .forbidden, "permission denied; run p2pnfs as root on the node, or set \(keys)")
    }
    if rights == .reader {
      return AdminResponses.line(.forbidden, "this token is read-only; use the one in \(keys)")
    }
    var response = AdminResponses.line(
      .unauthorized,
      header == nil
        ? "token required; run p2pnfs as root on the node, or send the token in \(keys) with "
          + "--token-file or as 'Authorization: Bearer TOKEN'"
        : "invalid token; it does not match the node's \(keys)")
    response.headers[.wwwAuthenticate] = "Bearer"
    return response
  }

  /// Compares in constant time, so that timing does not reveal where the strings differ.
  private static func matches(_ header: String?, _ token: String?) -> Bool {
    guard let header, let token else { return false }
    let (left, right) = (Array(header.utf8), Array("Bearer \(token)".utf8))
    guard left.count == right.count else { return false }
    return zip(left, right).reduce(UInt8(0)) { $0 | ($1.0 ^ $1.1) } == 0
  }
}

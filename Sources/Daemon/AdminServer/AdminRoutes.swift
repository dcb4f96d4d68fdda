import AdminAPI
import Hummingbird
import Logging
import NIOCore
import Telemetry

/// The routes of the admin API. `Dashboard/openapi.json` is their machine-readable description.
struct AdminRoutes<Source: AdminSource>: Sendable {
  let source: Source
  let logger: Logger

  /// The routes of `admin.metrics_listen`, where every caller is anonymous.
  func monitoringRouter() -> Router<AdminContext> {
    let router = Router(context: AdminContext.self, options: .autoGenerateHeadEndpoints)
    addMonitoring(to: router)
    router.add(middleware: NoSuchPath(hint: "this port serves /metrics, /healthz and /readyz"))
    return router
  }

  func router(_ access: AdminAccess) -> Router<AdminContext> {
    let router = Router(context: AdminContext.self, options: .autoGenerateHeadEndpoints)
    router.add(middleware: AdminGate(access: access, logger: logger))
    addMonitoring(to: router)
    addPages(to: router)
    addReads(to: router)
    addClusterReads(to: router)
    addJobs(to: router)
    addTuning(to: router)
    addIdentities(to: router)
    for action in AdminAction.allCases {
      router.post("v1/\(action.rawValue)") { request, _ in
        do throws(AdminRefusal) {
          guard try await Self.body(of: request).isEmpty else {
            throw .invalid("this action takes no request body; it applies only to this node")
          }
        } catch {
          return AdminResponses.refusal(error)
        }
        let outcome = await source.perform(action)
        if case .done = outcome {
          logger.notice("admin action requested", metadata: ["action": "\(action.rawValue)"])
        }
        return AdminResponses.outcome(outcome)
      }
    }
    // Middleware that is added after the routes runs only for requests that match none of them.
    router.add(middleware: NoSuchPath(hint: "see /v1/openapi.json"))
    return router
  }

  private func addPages(to router: Router<AdminContext>) {
    router.get("/") { _, _ in
      AdminResponses.response(.ok, "text/html; charset=utf-8", bytes: Dashboard.page)
    }
    router.get("v1/openapi.json") { _, _ in
      AdminResponses.response(.ok, "application/json", bytes: Dashboard.openAPI)
    }
  }

  /// Whether the request has `peers=false`, which keeps the response small in a large cluster.
  private static func omitsPeers(_ request: Request) -> Bool {
    request.uri.queryParameters["peers"] == "false"
  }

  private func addReads(to router: Router<AdminContext>) {
    router.get("v1/status") { request, _ in
      var status = source.status()
      if Self.omitsPeers(request) { status.peers = [] }
      status.problems = source.problems()
      return AdminResponses.json { try status.json() }
    }
    router.get("v1/traffic") { request, _ in
      let limit: Int? = request.uri.queryParameters["clients"].map { Int($0) } ?? Int.max
      guard let limit, limit >= 0 else {
        return AdminResponses.line(.badRequest, "'clients' must be the number of clients to list")
      }
      var traffic = source.traffic()
      traffic.clients = Array(traffic.clients.prefix(limit))
      return AdminResponses.json { try JSONText.encoded(traffic) }
    }
    router.get("v1/settings") { _, _ in
      AdminResponses.json { try JSONText.encoded(source.configuration(), isPretty: true) }
    }
    router.get("v1/events") { request, _ in
      let after = request.uri.queryParameters["after"].map { Int($0) } ?? 0
      guard let after else {
        return AdminResponses.line(.badRequest, "'after' must be an event number")
      }
      return AdminResponses.json { try JSONText.encoded(source.events.events(after: after)) }
    }
  }

  private func addMonitoring(to router: Router<AdminContext>) {
    router.get("metrics") { _, context in
      var families = source.metrics() + AuditLog.shared.metrics + MetricFamily.process
      if let exports = exportInfo(for: context) { families.append(exports) }
      if let problems = MetricFamily(problems(for: context)) { families.append(problems) }
      return AdminResponses.response(
        .ok, "text/plain; version=0.0.4; charset=utf-8",
        bytes: Array(MetricFamily.exposition(families).utf8))
    }
    router.get("healthz") { _, context in check(source.health(), for: context) }
    router.get("readyz") { _, context in check(source.readiness(), for: context) }
  }

  /// Names the exports in other metrics. Anonymous callers do not learn paths, and get the ID in
  /// their place so that the same queries work.
  private func exportInfo(for context: AdminContext) -> MetricFamily? {
    let isRedacted = context.rights == .anonymous
    let samples = source.exportPaths.sorted { $0.key < $1.key }.map { id, path in
      MetricFamily.Sample(
        labels: [.init("export_id", "\(id)"), .init("export", isRedacted ? "\(id)" : path)],
        value: 1)
    }
    guard !samples.isEmpty else { return nil }
    return MetricFamily(
      name: "p2pnfs_export_info",
      help: "Always 1, labelled with an export's path, or with its ID for an anonymous scrape.",
      kind: .gauge, samples: samples)
  }

  private func problems(for context: AdminContext) -> [Problem] {
    guard context.rights == .anonymous else { return source.problems() }
    var seen = Set<Problem>()
    return source.problems().map(\.redacted).filter { seen.insert($0).inserted }
  }

  private func check(_ health: Health, for context: AdminContext) -> Response {
    // Anonymous callers do not get the reason, because it may quote settings.
    let isRedacted = context.rights == .anonymous && health != .healthy
    return AdminResponses.health(
      isRedacted ? .unhealthy(reason: "unavailable; see p2pnfs status") : health,
      problems: problems(for: context))
  }

  // MARK: The cluster

  private func addClusterReads(to router: Router<AdminContext>) {
    router.get("v1/cluster") { _, _ in
      guard let cluster = source.cluster else { return noCluster }
      let document = await cluster.cluster()
      return AdminResponses.json { try document.json() }
    }
    router.get("v1/load") { request, context in
      await respond(request, context) { cluster, query throws(AdminRefusal) in
        guard let grouping = LoadDocument.Grouping(rawValue: try query("by")) else {
          throw .invalid("'by' must be user or directory")
        }
        let load = cluster.load(by: grouping)
        return { try JSONText.encoded(load) }
      }
    }
    router.get("v1/map") { request, context in
      await respond(request, context) { cluster, query throws(AdminRefusal) in
        let map = try await cluster.map(try query("path"))
        return { try map.json() }
      }
    }
    router.get("v1/why") { request, context in
      await respond(request, context) { cluster, query throws(AdminRefusal) in
        let choice = try await cluster.why(
          try query("path"), client: try query("client"), user: try? query("user"))
        return { try choice.json() }
      }
    }
    router.get("v1/clients") { request, context in
      await respond(request, context) { cluster, _ throws(AdminRefusal) in
        let omitsPeers = Self.omitsPeers(request)
        let clients = cluster.clients().filter { !(omitsPeers && $0.isPeer) }
        return { try JSONText.encoded(clients, isPretty: true) }
      }
    }
    router.get("v1/jobs") { request, context in
      await respond(request, context) { cluster, _ throws(AdminRefusal) in
        let jobs = try await cluster.jobs()
        return { try JSONText.encoded(jobs, isPretty: true) }
      }
    }
    router.get("v1/jobs/{id}") { request, context in
      let id = context.parameters.get("id")
      return await respond(request, context) { cluster, _ throws(AdminRefusal) in
        guard let job = try await cluster.jobs().first(where: { $0.id == id }) else {
          throw .absent("job not found; it may have expired from the job history")
        }
        return { try job.json() }
      }
    }
  }

  private func addJobs(to router: Router<AdminContext>) {
    router.post("v1/jobs") { request, _ in
      await change(request) { cluster throws(AdminRefusal) in
        let job = try await Self.job(in: request)
        let issued = try await cluster.issue(job)
        logger.notice(
          "job started through the admin API",
          metadata: [
            "action": "\(job.action.rawValue)", "files": "\(issued.fileCount)",
            "peers": "\(issued.peers.count)",
          ])
        return AdminResponses.json(.accepted) { try issued.json() }
      }
    }
    router.delete("v1/jobs/{id}") { request, context in
      await change(request) { cluster throws(AdminRefusal) in
        let job = try await cluster.cancel(context.parameters.get("id") ?? "")
        return AdminResponses.json { try job.json() }
      }
    }
    router.post("v1/refresh") { request, _ in
      await change(request) { cluster throws(AdminRefusal) in
        try await cluster.refresh(request.uri.queryParameters.get("path") ?? "")
        return Response(status: .noContent)
      }
    }
    router.delete("v1/clients/{address}") { request, context in
      await change(request) { cluster throws(AdminRefusal) in
        let address = context.parameters.get("address") ?? ""
        try cluster.expire(client: address)
        logger.notice(
          "admin action requested", metadata: ["action": "expire", "client": "\(address)"])
        return Response(status: .noContent)
      }
    }
  }

  /// Parses and validates the job request in a request body.
  private static func job(in request: Request) async throws(AdminRefusal) -> JobRequest {
    let bytes = try await body(of: request)
    guard let job = try? JobRequest(json: bytes) else {
      let actions = JobAction.allCases.map(\.rawValue).joined(separator: ", ")
      throw .invalid(
        "the body must be JSON such as {\"action\": \"warm\", \"paths\": [\"/images\"]}; "
          + "valid actions are \(actions)")
    }
    try check(
      JSONText.value(bytes),
      knows: ["action", "paths", "listed_paths", "peers", "bytes_per_second", "copies", "within"])
    return job
  }

  /// Rejects unknown and null fields. Such a field may have been intended to select peers, and
  /// ignoring it would apply the request to all of them.
  static func check(_ object: JSONValue?, knows names: [String]) throws(AdminRefusal) {
    guard case .object(let members)? = object else { return }
    if let unknown = members.keys.filter({ !names.contains($0) }).min() {
      throw .invalid(
        "unknown field '\(unknown)'; valid fields are \(names.joined(separator: ", "))")
    }
    if let empty = members.filter({ $0.value == .null }).keys.min() {
      throw .invalid("field '\(empty)' must not be null; omit it to use the default")
    }
  }

  /// Reads a request body of at most `AdminGate.bodyLimit` bytes.
  static func body(of request: Request) async throws(AdminRefusal) -> [UInt8] {
    let limit = AdminGate.bodyLimit(of: request)
    guard let body = try? await request.body.collect(upTo: limit) else {
      throw .tooLarge("the request body exceeds \(limit) bytes")
    }
    return Array(body.readableBytesView)
  }

  var noCluster: Response {
    if let failover = source.status().failover {
      let leader = failover.leader ?? "none at present"
      return AdminResponses.line(
        .notFound, "this MDS is a standby; send cluster requests to the leader (\(leader))")
    }
    return AdminResponses.line(
      .notFound, "this node is a peer; send cluster requests to the metadata server")
  }

  /// Handles a request that changes cluster state.
  func change(
    _ request: Request,
    _ body: (any ClusterSource) async throws(AdminRefusal) -> Response
  ) async -> Response {
    guard let cluster = source.cluster else { return noCluster }
    do throws(AdminRefusal) {
      return try await body(cluster)
    } catch {
      return AdminResponses.refusal(error)
    }
  }

  /// Returns the value of a required query parameter.
  typealias Query = (String) throws(AdminRefusal) -> String

  /// Handles a query about the cluster.
  func respond(
    _ request: Request, _ context: AdminContext,
    _ body: (any ClusterSource, Query) async throws(AdminRefusal) -> () throws -> [UInt8]
  ) async -> Response {
    guard let cluster = source.cluster else { return noCluster }
    let parameters = request.uri.queryParameters
    let query: Query = { name throws(AdminRefusal) in
      guard let value = parameters[Substring(name)].map(String.init), !value.isEmpty else {
        throw .invalid("query parameter '\(name)' is required")
      }
      return value
    }
    do throws(AdminRefusal) {
      let make = try await body(cluster, query)
      return AdminResponses.json(.ok, make)
    } catch {
      return AdminResponses.refusal(error)
    }
  }
}

/// Responds with 404 to requests whose path and method match no route.
private struct NoSuchPath: RouterMiddleware {
  let hint: String

  func handle(
    _ request: Request, context: AdminContext,
    next: (Request, AdminContext) async throws -> Response
  ) async throws -> Response {
    AdminResponses.line(
      .notFound,
      "no route for \(request.method.rawValue) \(request.uri.path); \(hint)")
  }
}

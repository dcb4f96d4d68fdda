import AdminAPI
import AdminServer
import Logging
import NIOCore
import NIOPosix
import ServiceLifecycle
import Settings
import Telemetry
import Testing

/// A fake role with configurable responses.
private struct Source: AdminSource {
  var state = Health.healthy
  var count = 0
  let events = EventLog()

  func status() -> StatusDocument {
    StatusDocument(
      role: "peer", version: "1", nfs: "127.0.0.1:2049", uptimeSeconds: 5,
      counters: Dictionary(uniqueKeysWithValues: (0..<count).map { ("counter_\($0)", $0) }))
  }

  func metrics() -> [MetricFamily] {
    [MetricFamily(name: "up", help: "Up.", kind: .gauge, samples: [.init(value: 1)])]
  }

  func health() -> Health { state }

  func perform(_ action: AdminAction) async -> AdminOutcome {
    switch action {
    case .drain: .done(["draining": true])
    case .recheck: .done([:])
    case .undrain: .refused("not today")
    case .drainPersistent, .failover: .unknown
    }
  }
}

/// A role without actions.
private struct Idle: AdminSource {
  let events = EventLog()
  func status() -> StatusDocument {
    StatusDocument(role: "mds", version: "1", nfs: "127.0.0.1:2049", uptimeSeconds: 5)
  }
  func metrics() -> [MetricFamily] { [] }
  func health() -> Health { .healthy }
}

@Suite struct AdminServerTests {
  @Test("the client can fetch the status from a server on an ephemeral port")
  func status() async throws {
    try await withAdminServer(Source()) { client, _ in
      let status = try await client.status()
      #expect(status == Source().status())
    }
  }

  @Test("a status of several megabytes is transferred completely")
  func largeStatus() async throws {
    try await withAdminServer(Source(count: 100_000)) { client, _ in
      let status = try await client.status()
      #expect(status.counters.count == 100_000)
    }
  }

  @Test("metrics are served as text")
  func metrics() async throws {
    try await withAdminServer(Source()) { client, _ in
      let answer = try await client.get("/metrics")
      #expect(answer.status == 200)
      #expect(text(answer).hasPrefix("# HELP up Up.\n# TYPE up gauge\nup 1\n# HELP p2pnfs_audit"))
    }
  }

  @Test("health is 200 or 503 with its reason")
  func health() async throws {
    try await withAdminServer(Source()) { client, _ in
      let answer = try await client.get("/healthz")
      #expect(answer.status == 200)
      #expect(text(answer) == "ok\n")
    }
    try await withAdminServer(Source(state: .unhealthy(reason: "the cache is full"))) { client, _ in
      let answer = try await client.get("/healthz")
      #expect(answer.status == 503)
      #expect(text(answer) == "the cache is full\n")
    }
  }

  @Test("the dashboard loads no external resources")
  func dashboard() async throws {
    try await withAdminServer(Source()) { client, _ in
      let answer = try await client.get("/")
      #expect(answer.status == 200)
      #expect(text(answer).hasPrefix("<!doctype html>"))
      // The SVG namespace is an identifier, not a URL that is fetched.
      let page = text(answer).replacing("http://www.w3.org/2000/svg", with: "")
      for word in ["http:", "https:", "src=", "@import", "innerHTML"] {
        #expect(!page.contains(word), "\(word)")
      }
    }
  }

  @Test("an unknown path returns 404")
  func absent() async throws {
    try await withAdminServer(Source()) { client, _ in
      let answer = try await client.get("/v1/nothing")
      #expect(answer.status == 404)
      #expect(
        String(decoding: answer.body, as: UTF8.self).hasPrefix("no route for GET /v1/nothing"))
    }
  }

  @Test("a port that is in use is reported with a remedy")
  func portInUse() async throws {
    try await withAdminServer(Source()) { _, port in
      let second = AdminServer(
        settings: AdminSettings(listen: Endpoint(host: "127.0.0.1", port: port)), source: Source(),
        access: AdminAccess(), logger: Logger(label: "test"))
      let error = await #expect(throws: AdminError.self) { try await second.run() }
      #expect(
        error?.description
          == "cannot serve the admin interface on 127.0.0.1:\(port): Address already in use. "
          + "Set admin.listen to a free address of this machine, or to port 0 for any.")
    }
  }

  @Test("the client reports a refused connection")
  func refused() async throws {
    let group = MultiThreadedEventLoopGroup.singleton
    let server = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
    defer { server.close(promise: nil) }
    let address = try #require(server.localAddress)
    // Use the local port of a connection: it has no listener and cannot be bound by others.
    let connection = try await ClientBootstrap(group: group).connect(to: address).get()
    defer { connection.close(promise: nil) }
    let port = try #require(connection.localAddress?.port)
    let error = await #expect(throws: AdminClient.Failure.self) {
      try await AdminClient(host: "127.0.0.1", port: port).status()
    }
    guard case .unreachable(let reason) = error else {
      Issue.record("\(String(describing: error))")
      return
    }
    #expect(reason == "cannot connect to 127.0.0.1:\(port): Connection refused")
  }

  @Test("the client distinguishes a closed connection from an unexpected protocol")
  func otherServers() async throws {
    try await answering(nil) { client in
      await #expect(throws: AdminClient.Failure.self) { try await client.status() }
    }
    try await answering("\u{80}\0\0\u{1c} not http\r\n\r\n") { client in
      let error = await #expect(throws: AdminClient.Failure.self) { try await client.status() }
      guard case .unexpected = error else {
        Issue.record("\(String(describing: error))")
        return
      }
    }
    try await answering("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}") { client in
      let error = await #expect(throws: AdminClient.Failure.self) { try await client.status() }
      guard case .unexpected(let reason) = error else {
        Issue.record("\(String(describing: error))")
        return
      }
      #expect(reason.hasSuffix("is not a p2pnfsd status"))
    }
  }

  @Test("an action with the correct token is performed")
  func job() async throws {
    try await withAdminServer(Source(), token: "a token of letters") { client, _ in
      let done = try await client.using("a token of letters").perform(.drain)
      #expect(done.status == 200)
      #expect(text(done) == "{\n  \"draining\" : true\n}")
      let refused = try await client.using("a token of letters").perform(.undrain)
      #expect(refused.status == 409)
      #expect(text(refused) == "not today\n")
    }
  }

  @Test(
    "an action with a wrong or partial token fails with 401",
    arguments: ["", "a token of letter", "a token of lettersx", "A token of letters"])
  func wrongToken(token: String) async throws {
    try await withAdminServer(Source(), token: "a token of letters") { client, _ in
      let answer = try await client.using(token).perform(.drain)
      #expect(answer.status == 401)
      #expect(text(answer).contains("admin.token_file"))
    }
  }

  @Test("a node without a token rejects actions and names admin.token_file")
  func noToken() async throws {
    try await withAdminServer(Source()) { client, _ in
      for token in ["", "a token of letters"] {
        let answer = try await client.using(token).perform(.drain)
        #expect(answer.status == 403)
        #expect(text(answer).contains("admin.token_file"))
      }
    }
  }

  @Test("an unsupported action, or a GET of an action, returns 404")
  func noAction() async throws {
    try await withAdminServer(Idle(), token: "a token of letters") { client, _ in
      let ordered = try await client.using("a token of letters").perform(.drain)
      #expect(ordered.status == 404)
      let read = try await client.get("/v1/drain")
      #expect(read.status == 404)
    }
  }

  @Test("a client that expects a socket does not send its token to a local port without one")
  func missingSocket() async throws {
    try await withAdminServer(Source(), hasSocket: false) { client, _ in
      var local = client
      local.prefersSocket = true
      let answer = try await local.get("/v1/status")
      #expect(text(answer).hasPrefix("token required"))
    }
  }

  // MARK: -

  private func text(_ answer: AdminClient.Reply) -> String {
    String(decoding: answer.body, as: UTF8.self)
  }

  /// Runs a server that sends `text`, if any, and then closes the connection.
  private func answering(
    _ text: String?, _ body: (AdminClient) async throws -> Void
  ) async throws {
    let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .childChannelInitializer { child in
        child.eventLoop.makeCompletedFuture {
          try child.pipeline.syncOperations.addHandler(Answering(text: text))
        }
      }
      .bind(host: "127.0.0.1", port: 0).get()
    try await body(
      AdminClient(host: "127.0.0.1", port: try #require(channel.localAddress?.port)))
    try await channel.close()
  }
}

/// Responds to the first data that it receives.
private final class Answering: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  typealias OutboundOut = ByteBuffer
  private let text: String?

  init(text: String?) {
    self.text = text
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    if let text {
      context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: text)), promise: nil)
    }
    context.close(promise: nil)
  }
}

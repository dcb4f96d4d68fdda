import Logging
import ServiceLifecycle
import Settings
import Testing

@testable import AdminAPI
@testable import AdminServer

/// Runs `body` with an admin server on a free port, and a client with its read-only token.
func withAdminServer(
  _ source: some AdminSource, token: String? = nil, hasSocket: Bool = true,
  _ body: (AdminClient, Int) async throws -> Void
) async throws {
  let (ports, continuation) = AsyncStream.makeStream(of: Int.self)
  var settings = AdminSettings(listen: Endpoint(host: "127.0.0.1", port: 0))
  settings.hasSocket = hasSocket
  let server = AdminServer(
    settings: settings, source: source,
    access: AdminAccess(token: token, readToken: "the read-only token"),
    logger: Logger(label: "test")
  ) { host, port in
    #expect(host == "127.0.0.1")
    continuation.yield(port)
    continuation.finish()
  }
  let group = ServiceGroup(
    configuration: .init(services: [.init(service: server)], logger: Logger(label: "test")))
  try await withThrowingTaskGroup(of: Void.self) { tasks in
    tasks.addTask {
      defer { continuation.finish() }
      try await group.run()
    }
    let port = try #require(await ports.first { _ in true })
    try await body(AdminClient(host: "127.0.0.1", port: port).using("the read-only token"), port)
    await group.triggerGracefulShutdown()
    try await tasks.waitForAll()
  }
}

extension AdminClient {
  /// Returns a client that connects over TCP and sends this token.
  func using(_ token: String?) -> AdminClient {
    var client = self
    client.token = token
    client.prefersSocket = false
    return client
  }
}

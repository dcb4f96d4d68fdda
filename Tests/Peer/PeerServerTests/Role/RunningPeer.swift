import AdminAPI
import Foundation
import Logging
import NIOCore
import NIOPosix
import PeerServer
import ServiceLifecycle
import Settings
import Support
import TestPKI
import TestSupport

@testable import ScriptedNFS

/// A running peer and its scripted MDS on the loopback interface.
struct RunningPeer {
  let server: ScriptedServer
  let group: MultiThreadedEventLoopGroup
  /// The peer's NFS port.
  let port: Int
  let admin: AdminClient
  private let services: ServiceGroup

  /// Runs a peer in a directory of its own until `body` is done.
  /// - Parameter standby: a second server for the peer's `mds` list.
  static func with(
    _ script: ScriptedServer.Script, memoryBytes: Int = 64 << 20, logger: Logger = quiet,
    standby: ScriptedServer? = nil, _ body: (RunningPeer) async throws -> Void
  ) async throws {
    let directory = TemporaryDirectory()
    let tls = try TestPKI.shared.writeSiteFiles(in: directory.path, role: .peer, name: "peer")
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let server = ScriptedServer(script: script)
    let listener = try await server.listen(on: group)
    let standbyListener = try await standby?.listen(on: group)
    let addresses = [standby?.port, server.port].compactMap { $0 }.map { "127.0.0.1:\($0)" }
    let text = """
      role: peer
      mds: \(addresses)
      listen: 127.0.0.1:0
      cache:
        path: \(directory.path)/cache
        bytes: 64MiB
        block_bytes: 64KiB
        memory_bytes: \(memoryBytes)
        free_space_floor: 0
      gossip:
        listen: 127.0.0.1:0
      \(tls)
      admin:
        listen: 127.0.0.1:0
      """
    guard case .peer(let settings) = try NodeSettings.read(Array(text.utf8), file: "peer.yml")
    else { return }
    let (lines, line) = AsyncStream.makeStream(of: String.self)
    let role = PeerRole(settings: settings, keys: KeyRing([]), logger: logger) { line.yield($0) }
    let services = ServiceGroup(
      services: [role], gracefulShutdownSignals: [], cancellationSignals: [], logger: logger)
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask {
        defer { line.finish() }
        try await services.run()
      }
      var (port, adminPort) = (0, 0)
      for await said in lines {
        port = Int(said.split(separator: " ")[2].split(separator: ":")[1]) ?? 0
        adminPort = Int(said.split(separator: " ")[3].split(separator: ":")[1]) ?? 0
        break
      }
      if port == 0 { try await tasks.next() }
      let admin = AdminClient(host: "127.0.0.1", port: adminPort, timeout: .seconds(60))
      try await body(
        RunningPeer(server: server, group: group, port: port, admin: admin, services: services))
      tasks.cancelAll()
      while let _ = try? await tasks.next() {}
    }
    await listener.close()
    await standbyListener?.close()
    try await group.shutdownGracefully()
  }

  /// Triggers a graceful shutdown, as SIGINT does.
  func stop() async { await services.triggerGracefulShutdown() }
}

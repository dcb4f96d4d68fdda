import Logging
import NIOCore
import NIOPosix

@testable import LoadGenerator
@testable import ScriptedNFS

/// A metadata server, a data server, and a client that has mounted.
struct Pair: Sendable {
  let mds: ScriptedServer
  let dataServer: ScriptedServer
  let client: PnfsClient

  static let content: [UInt8] = (0..<300_000).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }

  /// Runs a test on a new pair and tears it down afterwards.
  static func with(
    _ script: ScriptedServer.Script = .init(), dataServer: ScriptedServer.Script = .init(),
    _ body: (Pair) async throws -> Void
  ) async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    var script = script
    var dataServerScript = dataServer
    script.content = content
    script.isStockServer = true
    dataServerScript.content = content
    dataServerScript.isStockServer = true
    let dataServer = ScriptedServer(script: dataServerScript, roles: .USE_PNFS_DS)
    let dataServerListener = try await dataServer.listen(on: group)
    if script.dataServerPort == 1 { script.dataServerPort = dataServer.port }
    let mds = ScriptedServer(script: script)
    let listener = try await mds.listen(on: group)
    let client = try await PnfsClient.mount(
      ServerAddress(host: "127.0.0.1", port: mds.port),
      as: ClientIdentity(name: "client", verifier: 1), group: group,
      logger: Logger(label: "test"))
    let result: Result<Void, any Error>
    do {
      try await body(Pair(mds: mds, dataServer: dataServer, client: client))
      result = .success(())
    } catch {
      result = .failure(error)
    }
    mds.release()
    dataServer.release()
    await client.unmount()
    await listener.close()
    mds.cut()
    await dataServerListener.close()
    dataServer.cut()
    try await group.shutdownGracefully()
    try result.get()
  }

  /// Opens the file.
  func open() async throws -> PnfsClient.OpenFile {
    try await client.open(Array("file".utf8), in: try await client.directory([]))
  }

  /// Sends one READ.
  func read(
    _ file: PnfsClient.OpenFile, at offset: Int = 0, count: Int = 1000
  ) async throws -> PnfsClient.ReadReply {
    try await client.read(file, at: UInt64(offset), count: UInt32(count))
  }

  /// Polls until a condition is true.
  func until(_ isDone: () -> Bool) async throws {
    while !isDone() {
      try Task.checkCancellation()
      await Task.yield()
    }
  }
}

import Foundation
import Lab
import LabTraits
import LoadGenerator
import Logging
import NIOCore
import NIOPosix
import Testing

/// Real daemons and the project's own pNFS client, which need no privileges.
@Suite("Smoke test on loopback", .timeLimit(.minutes(3)), .explainsFailures)
struct LoopbackSmokeTests {
  private static let fileBytes = 1 << 20

  @Test("a client reads a file from a peer, and from the MDS after the peer is killed")
  func read() async throws {
    try await Network.temporary(.loopback) { try await run(Cluster(on: $0, nodeCount: 1)) }
  }

  private func run(_ cluster: Cluster) async throws {
    let path = cluster.exportPath + "/file"
    try Noise.write(Self.fileBytes, seed: 1, to: path)
    // Peers serve only files that everyone may read, whatever the caller's umask is.
    try await cluster.mds.node.run(["chmod", "-R", "a+rX", cluster.exportPath])
    let content = ByteBuffer(bytes: try Data(contentsOf: URL(filePath: path)))
    let settled = ContinuousClock.now + Cluster.settlingTime
    let mds = try await cluster.mds.start()
    try await cluster.startPeers()
    try await Task.sleep(until: settled)

    let address = try #require(mds.ready.nfs)
    let client = try await PnfsClient.mount(
      ServerAddress(host: address.address, port: Int(address.port)),
      as: ClientIdentity(name: "smoke", verifier: 1), group: MultiThreadedEventLoopGroup.singleton,
      logger: Logger(label: "smoke") { _ in SwiftLogNoOpLogHandler() })
    let file = try await client.open(
      Array("file".utf8), in: client.directory([Array("export".utf8)]))
    func readsContent() async throws -> Bool {
      var data = ByteBuffer()
      while data.readableBytes < Self.fileBytes {
        let offset = UInt64(data.readableBytes)
        let reply: PnfsClient.ReadReply = try await withCheckedThrowingContinuation { reply in
          client.read(file, at: offset, count: 1 << 17) { reply.resume(with: $0) }
        }
        try #require(data.writeImmutableBuffer(reply.data) > 0)
      }
      return data == content
    }

    #expect(try await readsContent())
    #expect(try await cluster.peers[0].daemon.readBytes() == Self.fileBytes)
    #expect(try await mds.readBytes() == 0)
    await cluster.peers[0].kill()
    #expect(try await readsContent())
    #expect(try await mds.readBytes() == Self.fileBytes)
    await client.unmount()
  }
}

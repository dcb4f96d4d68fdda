import Lab
import Testing

extension StockClients {
  /// The lease is so long that a whole grace period would outlast the test.
  @Suite(
    "A restart of the MDS after a peer's crash", .timeLimit(.minutes(4)),
    SharedCluster(
      fileCount: 10, byteCount: 100_000, isWritable: true, squash: .none,
      files: [MadeFile(path: "blocks", byteCount: 2_500_000)], leaseSeconds: 600, mountsPeers: true)
  )
  struct ReplacedPeerTests {
    @Test("writers do not wait for the lease of a process that has been replaced")
    func write() async throws {
      let cluster = try SharedCluster.get()
      let (reader, writer) = (try await cluster.client(0), try await cluster.client(1))
      try await reader.check("md5sum \(mountPoint)/blocks")
      await cluster.peers[0].kill()
      try await cluster.peer(0)
      try await cluster.mds.stop()
      try await cluster.mds.start()
      try await writer.check("echo new > \(mountPoint)/blocks", within: .seconds(90))
      #expect(try await reader.check("cat \(mountPoint)/blocks") == "new\n")
    }
  }
}

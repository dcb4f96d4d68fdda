import Lab
import Testing

extension StockClients {
  @Suite("One node alone", .serialized, .timeLimit(.minutes(3)))
  struct LoneReaderTests {
    private static let files = [MadeFile(path: "lone/large", byteCount: 64 << 20)]

    /// The first client keeps the file open, and reads too little for its speed to count.
    private func expectPeersFromTheSecondReaderOn() async throws {
      let cluster = try SharedCluster.get()
      let peers = [try await cluster.peer(0), try await cluster.peer(1)]
      let guests = [try await cluster.client(0), try await cluster.client(1)]
      func why() async throws -> String {
        try await cluster.mds.command(
          "why", "/export/lone/large", "--client", guests[0].node.address)
      }
      let command = "head -c 8M large | md5sum"
      let expected = try await cluster.expected(command, in: "lone")
      let job = try guests[0].start(
        "(head -c 4K; mkfifo /tmp/go; cat /tmp/go; head -c 8188K) < large | md5sum", in: "lone")
      try await guests[0].wait(for: "/tmp/go")
      #expect(try await peers[0].readBytes() == 0)
      #expect(try await why().contains("serves the first reader"))

      #expect(try await cluster.seen(command, by: guests[1], in: "lone") == expected)
      try await guests[0].check(": > /tmp/go")
      #expect(try await job.check() == expected)
      #expect(try await cluster.mds.status().readBytes < 1 << 20, "[cost]")
      #expect(try await why().contains("another client"))
    }

    @Test(
      "the MDS withholds a large file's layout until a second client opens it",
      SharedCluster(fileCount: 20, byteCount: 100_000, files: files, sharesAddresses: true))
    func layouts() async throws { try await expectPeersFromTheSecondReaderOn() }

    @Test(
      "the first reader of a large file gets a layout if it uses O_DIRECT",
      SharedCluster(fileCount: 20, byteCount: 100_000, files: files, sharesAddresses: true))
    func unbuffered() async throws {
      let cluster = try SharedCluster.get()
      let peer = try await cluster.peer(0)
      let guest = try await cluster.client(0)
      _ = try await guest.start("dd if=large of=/dev/null iflag=direct bs=8M count=1", in: "lone")
        .check()
      #expect(try await peer.readBytes() == 8 << 20)
    }

    @Test(
      "a peer relays a large file's READs until a second client opens it",
      SharedCluster(fileCount: 20, byteCount: 100_000, files: files, mountsPeers: true))
    func mounts() async throws { try await expectPeersFromTheSecondReaderOn() }
  }
}

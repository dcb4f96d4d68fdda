import Lab
import Testing

private let modelBytes = 96 << 20

extension StockClients {
  @Suite("Queued reads", .timeLimit(.minutes(4)))
  struct QueuedReadTests {
    /// Requests a whole file at once in direct reads of 8 MiB, as runai-model-streamer does.
    private static let streamer = """
      /usr/bin/python3 - <<'END'
      import concurrent.futures, mmap, os
      file, step = os.open('\(mountPoint)/model', os.O_DIRECT), 8 << 20
      def read(offset): return os.preadv(file, [mmap.mmap(-1, step)], offset)
      pool = concurrent.futures.ThreadPoolExecutor(64)
      print(sum(pool.map(read, range(0, \(modelBytes), step))))
      END
      """

    @Test(
      "three nodes whose READs queue behind slow links cost the MDS about one copy",
      SharedCluster(
        fileCount: 10, byteCount: 1000, files: [MadeFile(path: "model", byteCount: modelBytes)],
        nodeCount: 3, mountsPeers: true))
    func slowLink() async throws {
      let cluster = try SharedCluster.get()
      for index in cluster.nodes.indices { try await cluster.client(index) }
      // A peer goes to the MDS instead of a parent that it has not yet heard of.
      for index in cluster.nodes.indices {
        try await eventually("peer \(index) knows the other peers and the MDS") {
          try await cluster.peer(index).status().counters["members"] == cluster.nodes.count
        }
      }
      for node in cluster.nodes + [cluster.mds.node] {
        try await node.limit(megabitsPerSecond: 100)
      }
      let before = try await cluster.mds.node.counters()
      for job in try cluster.guests.map({ try $0.start(Self.streamer) }) {
        #expect(try await job.check(within: .seconds(150)) == "\(modelBytes)\n")
      }
      #expect(try await cluster.mds.status().readBytes == 0)
      let sent = try await (cluster.mds.node.counters() - before).sentBytes
      #expect(Double(sent) / Double(modelBytes) <= 1.15, "[cost]")
    }
  }
}

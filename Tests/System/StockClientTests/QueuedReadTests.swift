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
      "READs that queue behind a slow link wait for their blocks instead of going to the MDS",
      SharedCluster(
        fileCount: 10, byteCount: 1000, files: [MadeFile(path: "model", byteCount: modelBytes)],
        nodeCount: 3, mountsPeers: true,
        // The MDS would serve the first reader itself, which costs up to one more copy.
        prepare: { $0.mds.configuration.merge("placement: {direct_load: 0}") }))
    func slowLink() async throws {
      let cluster = try SharedCluster.get()
      for index in cluster.nodes.indices { try await cluster.client(index) }
      for node in cluster.nodes + [cluster.mds.node] {
        try await node.limit(megabitsPerSecond: 100)
      }
      for job in try cluster.guests.map({ try $0.start(Self.streamer) }) {
        #expect(try await job.check(within: .seconds(150)) == "\(modelBytes)\n")
      }
      #expect(try await cluster.mds.status().readBytes == 0)
    }
  }
}

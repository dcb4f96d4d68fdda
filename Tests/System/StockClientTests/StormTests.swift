import Lab
import Testing

extension StockClients {
  /// Six clients behind six peers in two racks read the same tree at the same time.
  @Suite(
    "A storm", .serialized, .timeLimit(.minutes(4)),
    SharedCluster(fileCount: 300, byteCount: 48_000_000, nodeCount: 6, racks: 2))
  struct StormTests {
    /// Reads the whole tree on every client and returns the bytes that the MDS's interface sent.
    /// - Parameter midway: runs when a third of the tree has been read through the first peer.
    private func storm(
      _ cluster: StockCluster, midway: () async throws -> Void = {}
    ) async throws -> Int {
      let expected = try await cluster.expected(Look.checksums)
      let before = try await cluster.mds.node.counters()
      let first = try await cluster.peer(0)
      let readBefore = try await first.readBytes()
      let jobs = try cluster.guests.map { try $0.start(Look.checksums, in: "tree") }
      try await eventually("a third of the tree is read", within: .seconds(60)) {
        try await first.readBytes() - readBefore
          >= cluster.tree.byteCount / 3
      }
      try await midway()
      for (index, job) in jobs.enumerated() {
        let seen = try await job.check(within: .seconds(90))
        #expect(difference(seen, expected) == nil, "client \(index + 1)")
      }
      return Int(try await cluster.mds.node.counters().sentBytes - before.sentBytes)
    }

    @Test("six clients read correct data and the MDS sends it once, even if a peer is killed")
    func sixClients() async throws {
      let cluster = try SharedCluster.get()
      let bytes = cluster.tree.byteCount
      for index in cluster.nodes.indices {
        try await cluster.peer(index)
        _ = try await cluster.client(index, options: "vers=4.2")
      }
      // Throttle the link so that the storm is still running when the test checks it.
      try await cluster.mds.node.limit(megabitsPerSecond: 200)
      let before = try await cluster.mds.status()
      let cold = try await storm(cluster) { await cluster.peers[3].kill() }
      let after = try await cluster.mds.status()
      let blocks = after.blockBytes - before.blockBytes
      // The MDS sends the tree about once, not six times. Blocks that the killed peer had requested
      // may be sent twice.
      #expect(blocks <= bytes * 5 / 4, "[cost] \(blocks) of \(bytes)")
      // How well the tree compresses depends on the host. Besides blocks, the MDS sends metadata
      // and whatever the dead peer's client reads from it.
      let compressed = after.compressedBlockBytes - before.compressedBlockBytes
      #expect(
        cold - compressed <= bytes / 2, "[cost] \(cold) sent, \(compressed) as blocks, of \(bytes)")

      try await cluster.mds.node.limit(megabitsPerSecond: 4000)
      try await cluster.peer(3)
      for guest in cluster.guests { try await guest.dropCaches() }
      let warmBefore = try await cluster.mds.status()
      let warm = try await storm(cluster)
      let warmAfter = try await cluster.mds.status()
      #expect(warmAfter.blockBytes - warmBefore.blockBytes <= bytes / 50, "[cost]")
      #expect(warm <= bytes / 6, "[cost] \(warm) of \(bytes)")
    }
  }
}

import Lab
import TestHistory
import Testing

/// Both sizes exceed a peer's cache in memory.
private let size =
  TestLength.isLong ? (files: 3000, bytes: 300_000_000) : (files: 1000, bytes: 100_000_000)

extension StockClients {
  /// Reads a whole tree through an unmodified kernel's NFS client.
  @Suite(
    "A tree", .serialized, .timeLimit(.minutes(5)),
    SharedCluster(fileCount: size.files, byteCount: size.bytes, sharesAddresses: true))
  struct TreeTests {
    /// mount.nfs tries "4.2" first when no version is specified.
    @Test(
      "find, ls -lR, stat and md5sum print the same as on the host, with owners and times",
      arguments: ["4.1", "4.2"])
    func sameTree(version: String) async throws {
      let cluster = try SharedCluster.get()
      #expect(cluster.tree.fileCount >= size.files)
      #expect(cluster.tree.byteCount >= size.bytes)
      let peer = try await cluster.peer(0)
      try await cluster.peer(1)
      // Run these first, and stat last, because reading changes access times on the host.
      for command in [Look.checksums, Look.find, Look.list, Look.stat] {
        _ = try await cluster.expected(command)
      }
      let checksums = try await cluster.expected(Look.checksums)
      let guest = try await cluster.client(0, options: "vers=\(version)")
      let mount = try await guest.check("grep ' \(mountPoint) ' /proc/mounts")
      #expect(mount.contains("vers=\(version),"))
      let before = try await peer.status()
      for command in [Look.find, Look.list, Look.stat] {
        let found = difference(
          try await cluster.seen(command, by: guest), try await cluster.expected(command))
        #expect(found == nil)
      }
      let found = difference(try await cluster.seen(Look.checksums, by: guest), checksums)
      #expect(found == nil)
      let after = try await peer.status()
      #expect(after.readBytes - before.readBytes >= cluster.tree.largeFileBytes)
      #expect(try await guest.operationCounts()["GETDEVICEINFO"] ?? 0 > 0)
    }

    @Test(
      "once one peer is warm, reads through it or a cold peer need no data from the MDS"
    )
    func warmPass() async throws {
      let cluster = try SharedCluster.get()
      let bytes = cluster.tree.byteCount
      let checksums = try await cluster.expected(Look.checksums)
      let warm = try await cluster.peer(0)
      let first = try await cluster.client(0)
      _ = try await cluster.seen(Look.checksums, by: first)

      // The second client's peer is cold and fetches everything from the first peer.
      let cold = try await cluster.peer(1, cold: true)
      let second = try await cluster.client(1)
      let atStart = try await cluster.mds.status()
      let firstStart = try await warm.status()
      let secondFound = difference(
        try await cluster.seen(Look.checksums, by: second), checksums)
      #expect(secondFound == nil)
      let fetched = try await cluster.mds.status()
      let filled = try await cold.status()
      #expect(filled.readBytes >= bytes)
      // The first peer may lack the small files, which its client may have read from the MDS.
      #expect(fetched.blockBytes - atStart.blockBytes <= cluster.tree.smallFileBytes, "[cost]")
      #expect(filled.counters["downloaded_block_bytes"] ?? 0 > 0)
      #expect(fetched.readBytes == atStart.readBytes)
      #expect(try await warm.readBytes() == firstStart.readBytes)

      // The first client's page cache is empty, and its peer has the whole tree.
      try await first.check("sync; echo 1 > /proc/sys/vm/drop_caches")
      let interfaceBefore = try await cluster.mds.node.counters()
      let peerBefore = try await warm.status()
      let found = difference(try await cluster.seen(Look.checksums, by: first), checksums)
      let sent = try await cluster.mds.node.counters() - interfaceBefore
      let mdsAfter = try await cluster.mds.status()
      let peerAfter = try await warm.status()
      #expect(found == nil)
      #expect(sent.sentBytes < UInt64(bytes / 50), "[cost] the MDS's interface, of \(bytes)")
      #expect(mdsAfter.readBytes == fetched.readBytes)
      #expect(mdsAfter.blockBytes == fetched.blockBytes)
      #expect(peerAfter.fetchedBytes == peerBefore.fetchedBytes)
      #expect(peerAfter.cachedBytes - peerBefore.cachedBytes >= cluster.tree.largeFileBytes)
    }
  }
}

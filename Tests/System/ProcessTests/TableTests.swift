import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Tables", .timeLimit(.minutes(3)))
  struct TableTests {
    private static let blockCount = Cluster.largeBytes / (256 << 10)

    /// The tables of `p2pnfs_table_entries`, in the order of the output.
    private func gauges(of daemon: Daemon) async throws -> [String] {
      try await daemon.text("/metrics").matches(of: /\np2pnfs_table_entries\{table="(\w+)"/).map {
        String($0.1)
      }
    }

    /// The tables that docs/internals/code.md lists for a role, sorted.
    private func documented(for role: String) throws -> [String] {
      let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../../docs/internals/code.md").path
      return try String(contentsOfFile: path, encoding: .utf8)
        .matches(of: /\n\| `([a-z_]+)` \| (\w+) \|/)
        .filter { $0.output.2 == role || $0.output.2 == "both" }.map { String($0.output.1) }
        .sorted()
    }

    @Test("each role exports exactly the table gauges that are documented for it")
    func documentedGauges() async throws {
      let (_, mds, peer) = try await Cluster.start()
      for (daemon, role) in [(mds, "MDS"), (peer, "peer")] {
        try await eventually("gossip runs") { try await daemon.entries("gossip_senders") == 1 }
        #expect(try await gauges(of: daemon) == documented(for: role))
      }
    }

    @Test("a peer whose cache directory is removed withdraws its blocks and caches on disk again")
    func cacheDirectoryRemoved() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let cache = cluster.cachePath
      func identity() -> String? {
        try? String(contentsOfFile: cache + "/identity", encoding: .utf8)
      }
      func read(as owner: String) async throws {
        try await cluster.stranger.inside { try PeerReader(cluster, owner: owner).readWhole() }
        try await eventually("the blocks are on disk and advertised") {
          let onDisk = try await peer.entries("disk_blocks")
          let advertised = try await mds.entries("availability_versions")
          return onDisk == Double(Self.blockCount) && advertised == 1
        }
      }
      try await read(as: "a")
      let previous = try #require(identity())
      try FileManager.default.removeItem(atPath: cache)
      try await eventually("the directory is set up again") { identity() == previous }
      try await eventually("the MDS knows that the blocks are gone") {
        try await mds.entries("availability_versions") == 0
      }
      #expect(peer.logTail.contains("cache_directory_lost"))
      try await read(as: "b")
      let files = try FileManager.default.contentsOfDirectory(atPath: cache)
      #expect(files.contains { $0.hasSuffix(".segment") })
    }
  }
}

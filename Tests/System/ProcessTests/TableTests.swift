import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Tables", .timeLimit(.minutes(3)))
  struct TableTests {
    private static let blockCount = Cluster.largeBytes / (256 << 10)

    /// The samples of `p2pnfs_table_entries`, in the order of the output.
    private func gauges(of daemon: Daemon) async throws -> [(name: String, entries: Int?)] {
      String(decoding: try await daemon.get("/metrics"), as: UTF8.self).split(separator: "\n")
        .filter { $0.hasPrefix("p2pnfs_table_entries{") }
        .map { $0.split(separator: "\"") }
        .map { (String($0[1]), Int($0[2].dropFirst(2))) }
    }

    private func entries(_ table: String, of daemon: Daemon) async throws -> Int? {
      try await gauges(of: daemon).first { $0.name == table }?.entries
    }

    /// The tables that docs/design/state.md lists for a role, sorted.
    private func documented(for role: String) throws -> [String] {
      let path = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../../docs/design/state.md").path
      return try String(contentsOfFile: path, encoding: .utf8)
        .matches(of: /\n\| `([a-z_]+)` \| (\w+) \|/)
        .filter { $0.output.2 == role || $0.output.2 == "both" }.map { String($0.output.1) }
        .sorted()
    }

    @Test("each role exports exactly the table gauges that are documented for it")
    func documentedGauges() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      for (daemon, role) in [(mds, "MDS"), (peer, "peer")] {
        try await eventually("gossip runs") { try await entries("gossip_senders", of: daemon) == 1 }
        #expect(try await gauges(of: daemon).map(\.name) == documented(for: role))
      }
      await cluster.close()
    }

    @Test("a peer whose cache directory is removed withdraws its blocks and caches on disk again")
    func cacheDirectoryRemoved() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      let cache = cluster.directory + "/cache"
      func identity() -> String? {
        try? String(contentsOfFile: cache + "/identity", encoding: .utf8)
      }
      func read(as owner: String) async throws {
        try await cluster.stranger.inside { try PeerReader(cluster, owner: owner).readWhole() }
        try await eventually("the blocks are on disk and advertised") {
          let onDisk = try await entries("disk_blocks", of: peer)
          let advertised = try await entries("contents_versions", of: mds)
          return onDisk == Self.blockCount && advertised == 1
        }
      }
      try await read(as: "a")
      let former = try #require(identity())
      try FileManager.default.removeItem(atPath: cache)
      try await eventually("the directory is set up again") { identity() == former }
      try await eventually("the MDS knows that the blocks are gone") {
        try await entries("contents_versions", of: mds) == 0
      }
      #expect(peer.logTail.contains("cache_directory_lost"))
      try await read(as: "b")
      let files = try FileManager.default.contentsOfDirectory(atPath: cache)
      #expect(files.contains { $0.hasSuffix(".segment") })
      await cluster.close()
    }
  }
}

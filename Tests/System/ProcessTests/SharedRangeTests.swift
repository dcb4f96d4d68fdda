import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Shared ranges", .timeLimit(.minutes(3)))
  struct SharedRangeTests {
    @Test("the first peer of a sparse reader fetches a range, and the second the whole block")
    func secondPeer() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let first = try await cluster.startPeer()
      let second = try await Daemon.start(
        "second", on: cluster.stranger,
        configuration: cluster.peer(cache: cluster.directory + "/second-cache"))
      let content = try Data(contentsOf: URL(fileURLWithPath: cluster.exportPath + "/large"))
      for (peer, rangeBytes, blockBytes) in [(first, 4096, 0), (second, 0, 262_144)] {
        let bytes = try await peer.node.inside {
          try PeerReader(cluster, at: peer.node)
            .read(offset: 2_000_000, count: 4096)
        }
        #expect(Data(bytes) == content[2_000_000..<2_004_096])
        let metrics = String(decoding: try await peer.get("/metrics"), as: UTF8.self)
        #expect(metrics.contains("fetched_data_bytes_total{kind=\"range\"} \(rangeBytes)\n"))
        #expect(metrics.contains("fetched_data_bytes_total{kind=\"block\"} \(blockBytes)\n"))
      }
      let metrics = String(decoding: try await mds.get("/metrics"), as: UTF8.self)
      #expect(metrics.contains("ranges_in_demand_total 1\n"))
      await cluster.close()
    }
  }
}

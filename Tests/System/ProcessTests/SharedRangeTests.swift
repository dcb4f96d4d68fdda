import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Shared ranges", .timeLimit(.minutes(3)))
  struct SharedRangeTests {
    @Test("the first peer of a sparse reader fetches a range, and the second the whole block")
    func secondPeer() async throws {
      let (cluster, mds, first) = try await Cluster.start()
      let second = try await cluster.strangerPeer.start()
      for (peer, rangeBytes, blockBytes) in [(first, 4096, 0), (second, 0, 262_144)] {
        let bytes = try await peer.node.inside {
          try PeerReader(cluster, at: peer.node).read(offset: 2_000_000, count: 4096)
        }
        #expect(Data(bytes) == Cluster.large[2_000_000..<2_004_096])
        let metrics = try await peer.text("/metrics")
        #expect(metrics.contains("fetched_data_bytes_total{kind=\"range\"} \(rangeBytes)\n"))
        #expect(metrics.contains("fetched_data_bytes_total{kind=\"block\"} \(blockBytes)\n"))
      }
      let metrics = try await mds.text("/metrics")
      #expect(metrics.contains("ranges_in_demand_total 1\n"))
    }
  }
}

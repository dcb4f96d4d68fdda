import Foundation
import Lab
import Testing

extension ProcessTests {
  /// A short form of `Tools/bench storm --bittorrent`.
  @Suite("A storm with BitTorrent", .timeLimit(.minutes(2)))
  struct TorrentStormTests {
    struct Report: Decodable {
      struct Setup: Decodable { var rival: String }

      var setup: Setup
      var figures: [String: Double]
    }

    @Test("all nodes get the files, and the report has the time and the copies that the seed sent")
    func figures() async throws {
      let ended: CommandOutput = try await Cluster.create().mdsNode.tool(
        "p2pnfs-bench storm --bittorrent --peers 2 --rate 1gbit --sizes 1x2MiB,3x5KiB --json -")
      try #require(ended.status == 0, "\(ended.text)")
      let report: Report = try JSONDecoder().decode(Report.self, from: Data(ended.output.utf8))
      #expect(report.setup.rival.hasPrefix("libtorrent "))
      #expect(report.figures["makespan_seconds"] != nil)
      #expect(try #require(report.figures["mds_egress_ratio"]) >= 1)
      #expect(report.figures["refused_readers"] == nil)
    }

    @Test("an option that does not apply to BitTorrent is rejected as a usage error")
    func refusal() async throws {
      let ended: CommandOutput = try await Cluster.create().mdsNode.tool(
        "p2pnfs-bench storm --bittorrent --kill=1@0.5")
      #expect(ended.status == 64)
      #expect(ended.text.contains("cannot be combined with --kill."), "\(ended.text)")
    }
  }
}

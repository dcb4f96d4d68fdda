import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Idle peers", .timeLimit(.minutes(3)))
  struct IdlePeerTests {
    private struct Overview: Decodable {
      struct Peer: Decodable { var state: String }
      var peers: [Peer]
    }

    /// The numbers of requests that the MDS has received, by kind.
    private struct Requests {
      let decoded: Int
      let unchanged: Int
      let rulePolls: Int
      let compounds: Int

      init(at mds: Daemon) async throws {
        let lines = try await mds.text("/metrics").split(separator: "\n")
        func count(_ name: String) throws -> Int {
          let values = lines.filter { $0.hasPrefix("p2pnfs_\(name)_total") }
            .compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }
          try #require(!values.isEmpty)
          return values.reduce(0, +)
        }
        decoded = try count("reports_decoded")
        unchanged = try count("reports_unchanged")
        rulePolls = try count("rule_polls")
        compounds = try count("compounds")
      }
    }

    @Test("an idle peer sends only empty reports and a few renewals, and still receives its jobs")
    func emptyReports() async throws {
      let (cluster, mds, peer) = try await Cluster.start()

      var start = try await Requests(at: mds)
      try await eventually("four empty reports without a poll of the rules", within: .seconds(60)) {
        try await Task.sleep(for: .milliseconds(200))
        let now = try await Requests(at: mds)
        if now.decoded != start.decoded || now.rulePolls != start.rulePolls { start = now }
        return now.unchanged >= start.unchanged + 4
      }
      // A busy peer renews its lease ten times in these five report intervals.
      let end = try await Requests(at: mds)
      #expect(end.compounds - start.compounds <= end.unchanged - start.unchanged + 2, "[cost]")
      let overview = try JSONDecoder().decode(
        Overview.self, from: Data(try await mds.get("/v1/cluster")))
      #expect(overview.peers.map(\.state) == ["serving"])

      try await cluster.mds.command("drain", "--peers", cluster.peerNode.address, "--wait")
      #expect(try await Requests(at: mds).decoded > start.decoded)
      #expect(peer.isRunning)
    }
  }
}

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

    private func reports(at mds: Daemon) async throws -> (decoded: Int, unchanged: Int) {
      let lines = String(decoding: try await mds.get("/metrics"), as: UTF8.self)
        .split(separator: "\n")
      func count(_ name: String) throws -> Int {
        let line = lines.first { $0.hasPrefix("p2pnfs_reports_\(name)_total ") }
        let value = line?.split(separator: " ").last.flatMap { Int($0) }
        return try #require(value)
      }
      return (try count("decoded"), try count("unchanged"))
    }

    @Test("the MDS decodes no reports of an idle peer, which still receives its jobs")
    func emptyReports() async throws {
      let cluster = try await Cluster.create()
      let token = cluster.directory + "/token"
      try cluster.writeKey(Array(1...32), to: token)
      let mds = try await cluster.startMDS(cluster.mds(more: "  token_file: \(token)"))
      let peer = try await cluster.startPeer()

      var start = try await reports(at: mds)
      try await eventually("three empty reports in a row", within: .seconds(60)) {
        try await Task.sleep(for: .milliseconds(200))
        let now = try await reports(at: mds)
        if now.decoded != start.decoded { start = now }
        return now.unchanged >= start.unchanged + 3
      }
      let overview = try JSONDecoder().decode(
        Overview.self, from: Data(try await mds.get("/v1/cluster")))
      #expect(overview.peers.map(\.state) == ["serving"])

      _ = try await cluster.mdsNode.run([
        try Daemon.program("p2pnfs"), "drain", "--peers", cluster.peerNode.address, "--wait",
        "--token-file", token,
      ])
      #expect(try await reports(at: mds).decoded > start.decoded)
      #expect(peer.isRunning)
      await cluster.close()
    }
  }
}

import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Peers on two networks", .timeLimit(.minutes(4)))
  struct TwoNetworkTests {
    @Test("blocks take a network that the MDS is not on, except while it fails")
    func lossAndReturn() async throws {
      let cluster = try await Cluster.create(peerCount: 2)
      let nodes = Array(cluster.nodes.prefix(2))
      for number in 1...3 {
        try Noise.write(
          Cluster.largeBytes, seed: UInt64(number), to: cluster.exportPath + "/\(number)")
      }
      let other = try nodes[1].requireNamespace()
      try await nodes[0].run(["sh", "-c", "ip link add ib0 type veth peer name ib0 netns \(other)"])
      // The export does not admit the addresses on the fast network.
      let mds = try await cluster.mds.start { $0.export.clients = cluster.nodes.map(\.address) }
      for (index, node) in nodes.enumerated() {
        let fast = "192.0.2.\(index + 1)"
        try await node.run(["sh", "-ec", "ip addr add \(fast)/24 dev ib0; ip link set ib0 up"])
        cluster.peers[index].configuration.advertise = [fast, node.address]
        // On a busy host, a peer would otherwise give up on the other and ask the MDS.
        cluster.peers[index].configuration.merge("placement.hedge_after: 60s")
      }
      let peers = [try await cluster.peers[0].start(), try await cluster.peers[1].start()]

      @Sendable func output(_ command: String, on node: Node) async throws -> String {
        try await node.run(["sh", "-c", command]).trimmingCharacters(in: .newlines)
      }
      func waitForPeers(degraded: Bool) async throws {
        for (peer, remote) in zip(peers, nodes.reversed()) {
          try await waitUntil("\(peer.name) uses the \(degraded ? "slow" : "fast") network") {
            let slow = try await output(
              "ss -Htn state established dst \(remote.address):2049", on: peer.node)
            let members = try await peer.status().counters["members"]
            return try await peer.problems("network_degraded").isEmpty != degraded
              && slow.isEmpty != degraded && members == 2
          }
        }
      }
      /// Reads a file through both peers, and returns the copies that crossed the fast network.
      func share(_ file: Int) async throws -> Int {
        let counter = "awk '/ib0/ { print $2 + $10 }' /proc/net/dev"
        let before = try #require(Int(try await output(counter, on: nodes[0])))
        for node in nodes {
          try await cluster.stranger.inside {
            try PeerReader(cluster, file: "\(file)", at: node).readWhole()
          }
        }
        var fetched = 0
        for peer in peers { fetched += try await peer.status().counters["fetched_bytes"] ?? 0 }
        #expect(fetched < Cluster.largeBytes * file + Cluster.largeBytes / 2, "[cost]")
        let after = try #require(Int(try await output(counter, on: nodes[0])))
        return (after - before + Cluster.largeBytes / 2) / Cluster.largeBytes
      }

      try await waitForPeers(degraded: false)
      #expect(try await share(1) == 1)
      let faults = try await nodes[0].faults("--admin 127.0.0.1:9702")
      #expect(!faults.contains("192.0.2."), "\(faults)")
      // Silent loss takes several timeouts to notice.
      let isLong = ProcessInfo.processInfo.environment["P2PNFS_TEST_LONG"] != nil
      let fault = isLong ? "drop" : "reject with tcp reset"
      for node in nodes {
        try await node.setFirewall(input: ["iifname ib0 tcp dport 2049 \(fault)"])
      }
      try await waitForPeers(degraded: true)
      #expect(try await share(2) == 0)
      for node in nodes { try await node.setFirewall() }
      try await waitForPeers(degraded: false)
      #expect(try await share(3) == 1)
      #expect(!mds.log.contains("member failed"))
      #expect(try await mds.problems("address_unreachable").isEmpty)
    }
  }
}

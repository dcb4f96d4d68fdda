import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Peers on two networks", .timeLimit(.minutes(4)))
  struct TwoNetworkTests {
    enum Interruption: CaseIterable {
      case linkDown, reset, pausedSource
    }

    /// Starts an MDS and two peers, which prefer a second network, `ib0`.
    private func start(_ cluster: Cluster) async throws -> (mds: Daemon, peers: [Daemon]) {
      let nodes = Array(cluster.nodes.prefix(2))
      let other = try nodes[1].requireNamespace()
      try await nodes[0].run(["sh", "-c", "ip link add ib0 type veth peer name ib0 netns \(other)"])
      // The export does not admit the addresses on the fast network.
      let mds = try await cluster.mds.start { $0.export.clients = cluster.nodes.map(\.address) }
      for (index, node) in nodes.enumerated() {
        let fast = "192.0.2.\(index + 1)"
        try await node.run(["sh", "-ec", "ip addr add \(fast)/24 dev ib0; ip link set ib0 up"])
        cluster.peers[index].configuration.advertise = [fast, node.address]
      }
      return (mds, [try await cluster.peers[0].start(), try await cluster.peers[1].start()])
    }

    @Test(
      "a transfer from the only holder is interrupted, and goes on afterwards",
      arguments: Interruption.allCases)
    func interrupted(by interruption: Interruption) async throws {
      let cluster = try await Cluster.create(peerCount: 2)
      let byteCount = 32 << 20
      try Noise.write(byteCount, seed: 1, to: cluster.exportPath + "/file")
      try Noise.write(1 << 20, seed: 2, to: cluster.exportPath + "/marker")
      let (mds, peers) = try await start(cluster)
      let holder = peers[0].node
      // The limit keeps blocks in flight when the fault begins.
      try await holder.run([
        "sh", "-c", "tc qdisc add dev ib0 root tbf rate 100mbit burst 256k latency 50ms",
      ])
      @Sendable func read(_ file: String, at node: Node) async throws {
        try await cluster.stranger.inside {
          try PeerReader(cluster, file: file, at: node).readWhole()
        }
      }
      // Until gossip has announced its last block, the holder counts as a seeder and is replaced,
      // even before the fault. A member that knows of a later file knows of that block too.
      for file in ["file", "marker"] { try await read(file, at: holder) }
      let versionCount: Double = try await peers[0].entries("held_versions")
      for member in [mds, peers[1]] {
        try await waitUntil("\(member.name) knows the holder's blocks") {
          try await member.entries("availability_versions") >= versionCount
        }
      }
      async let second: Void = read("file", at: peers[1].node)
      try await waitUntil("the transfer has begun") {
        try await peers[1].status().counters["downloaded_block_bytes"] ?? 0 > 16 << 20
      }
      switch interruption {
      case .linkDown: try await holder.run(["ip", "link", "set", "ib0", "down"])
      case .reset:
        try await holder.setFirewall(input: ["iifname ib0 tcp dport 2049 reject with tcp reset"])
      case .pausedSource:
        peers[0].stop()
        try await Task.sleep(for: .seconds(2))
        peers[0].resume()
      }
      try await second
      let fetched = try await peers[1].status().counters["fetched_bytes"] ?? 0
      // The MDS sends blocks until the holder replies again, more on a faster machine. It would
      // send nearly half of the file if the reader gave the holder up.
      #expect(fetched <= byteCount * 35 / 100, "[cost]")
    }

    @Test("blocks take a network that the MDS is not on, except while it fails")
    func lossAndReturn() async throws {
      let cluster = try await Cluster.create(peerCount: 2)
      let nodes = Array(cluster.nodes.prefix(2))
      for number in 1...3 {
        try Noise.write(
          Cluster.largeBytes, seed: UInt64(number), to: cluster.exportPath + "/\(number)")
      }
      let (mds, peers) = try await start(cluster)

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

import Foundation
import Lab
import Testing

extension Cluster {
  /// Starts an MDS and three peers, and waits until each peer knows all members.
  /// - Parameter input: firewall rules that their nodes have from the start.
  fileprivate static func startThreePeers(input: [String] = []) async throws -> (
    cluster: Cluster, mds: Daemon, peers: [Daemon]
  ) {
    let cluster = try await create(peerCount: 3)
    try Noise.write(largeBytes, seed: 1, to: cluster.exportPath + "/large")
    for node in cluster.nodes.prefix(3) + [cluster.mdsNode] {
      try await node.setFirewall(input: input)
    }
    let mds = try await cluster.mds.start()
    var peers: [Daemon] = []
    for peer in cluster.peers.prefix(3) { peers.append(try await peer.start()) }
    for peer in peers {
      try await waitUntil("\(peer.name) knows all members") {
        try await peer.status().counters["members"] == 3
      }
    }
    return (cluster, mds, peers)
  }

  /// Runs `p2pnfs doctor` on the last node, for a peer with this configuration that is not running.
  fileprivate func faults(_ change: (inout PeerConfiguration) -> Void = { _ in }) async throws
    -> String
  {
    let original = strangerPeer.configuration
    defer { strangerPeer.configuration = original }
    change(&strangerPeer.configuration)
    return try await stranger.faults("--config \(strangerPeer.writeConfiguration())")
  }
}

extension Node {
  /// Runs `p2pnfs doctor`.
  /// - Returns: the findings at level `bad`, one per line, without those about the host's kernel.
  func faults(_ options: String...) async throws -> String {
    struct Finding: Decodable {
      var level: String
      var text: String
    }
    let result = try await tool(
      (["p2pnfs doctor --json --no-disk"] + options).joined(separator: " "))
    return try JSONDecoder().decode([Finding].self, from: Data(result.outputBytes))
      .filter { $0.level == "bad" && !$0.text.contains("kernel") }.map(\.text)
      .joined(separator: "\n")
  }
}

extension Daemon {
  /// The subjects of the daemon's problems of one kind.
  fileprivate func subjects(_ kind: String, cause: String? = nil) async throws -> Set<String> {
    Set(try await problems(kind, cause: cause).map(\.subject))
  }
}

extension ProcessTests {
  @Suite("Blocked UDP", .timeLimit(.minutes(4)))
  struct BlockedUDPTests {
    private static let kind = "gossip_udp_blocked"
    private static let dropUDP = ["meta l4proto udp drop"]

    @Test("with UDP blocked from the start, peers share blocks and a problem names the port")
    func fromTheStart() async throws {
      let (cluster, mds, peers) = try await Cluster.startThreePeers(input: Self.dropUDP)
      var fetched = 0
      for peer in peers {
        try await cluster.stranger.inside { try PeerReader(cluster, at: peer.node).readWhole() }
      }
      for peer in peers { fetched += try await peer.status().counters["fetched_bytes"] ?? 0 }
      #expect(fetched > 0)
      #expect(fetched < Cluster.largeBytes * 3 / 2, "[cost]")

      let all = Set(([mds] + peers).map { "UDP \($0.node.address):7946" })
      async let faults = cluster.peerNode.faults("--admin 127.0.0.1:9702")
      try await waitUntil("the MDS lists every port") {
        try await mds.subjects(Self.kind) == all
      }
      let found = try await faults
      #expect(
        found.contains("UDP gossip to the metadata server at \(cluster.mdsNode.address):7946"))
      #expect(found.contains("to this node at \(cluster.peerNode.address):7946"), "\(found)")

      await peers[2].kill()
      try await waitUntil("the dead peer is detected over TCP") {
        try await peers[0].status().counters["members"] == 2
      }
      for daemon in [mds] + peers { try await daemon.node.setFirewall() }
      try await waitUntil("the problem ends") {
        try await mds.subjects(Self.kind).isEmpty
      }
      // Refused connections to the dead peer do not leave a lasting problem either.
      #expect(try await peers[0].subjects("address_unreachable", cause: "live peer").isEmpty)
    }
  }
}

extension ProcessTests {
  @Suite("Firewalls", .timeLimit(.minutes(4)))
  struct FirewallTests {
    @Test("new firewall rules are reported on the affected nodes, and no member is marked dead")
    func later() async throws {
      let (_, mds, peers) = try await Cluster.startThreePeers()
      let (first, second, third) = (peers[0].node, peers[1].node, peers[2].node)
      try await first.setFirewall(input: ["ip saddr \(second.address) meta l4proto tcp drop"])
      try await third.setFirewall(output: ["meta l4proto udp drop"])
      async let faults = first.faults("--admin 127.0.0.1:9702")
      let expected = Set([first, second].map { "TCP \($0.address):2049" })
      try await waitUntil("the MDS lists both faults") {
        let tcp = try await mds.subjects("address_unreachable", cause: "live peer")
        let udp = try await peers[0].subjects("gossip_udp_blocked")
        return tcp == expected && udp == ["UDP \(third.address):7946"]
      }
      let found = try await faults
      #expect(found.contains("at \(second.address):2049 fails"), "\(found)")
      let metrics = try await peers[0].text("/metrics")
      #expect(metrics.contains("peer_connection_failures_total{peer=\"\(second.address):2049\"}"))
      #expect(peers[0].log.contains("cannot connect to a member by TCP"))

      for peer in peers { try await peer.node.setFirewall() }
      try await waitUntil("the problems end") {
        let tcp = try await mds.subjects("address_unreachable", cause: "live peer")
        let udp = try await mds.subjects("gossip_udp_blocked")
        return tcp.isEmpty && udp.isEmpty
      }
      for daemon in [mds] + peers { #expect(!daemon.log.contains("member failed")) }
    }

    @Test("doctor detects a wrong key, a blocked port, a wrong address and NAT")
    func doctor() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let (host, other) = (cluster.mdsNode.address, cluster.directory + "/other-key")
      try await eventually("the peer has joined") {
        try await peer.status().counters["members"] == 1
      }
      let running = try await cluster.peerNode.faults("--admin 127.0.0.1:9702")
      let server = try await cluster.mdsNode.faults()
      let unstarted = try await cluster.faults()
      #expect([running, server, unstarted] == ["", "", ""])

      let misdirected = try await cluster.faults { $0.advertise = [host] }
      #expect(misdirected.contains("\(host):2049: another member replies there"), "\(misdirected)")

      try await cluster.stranger.setFirewall(input: ["tcp dport 2049 reject with tcp reset"])
      let blocked = try await cluster.faults()
      #expect(blocked.contains("advertised address \(cluster.stranger.address):2049"), "\(blocked)")

      try await cluster.stranger.setFirewall(input: ["tcp sport 2049 drop"])
      let isolated = try await cluster.faults()
      let aboutServer = isolated.split(separator: "\n").filter { $0.contains("metadata server") }
      #expect(aboutServer.count == 1, "\(isolated)")
      try await cluster.stranger.setFirewall(input: ["tcp dport 2049 reject with tcp reset"])

      try cluster.writeKeys(Cluster.otherKey, to: other)
      let keyless = try await cluster.faults { $0.gossip.keyFile = other }
      #expect(keyless.contains("does not accept the key"), "\(keyless)")

      // The third host reaches the MDS only at a second address, as it would through NAT.
      let outside = try cluster.network.reserveAddress()
      try await cluster.mdsNode.run(["ip", "address", "add", outside + "/32", "dev", "lo"])
      try await cluster.stranger.setFirewall(output: ["ip daddr \(host) reject"])
      let translated = try await cluster.faults { $0.mds = [outside] }
      #expect(translated.contains("announces TCP \(host):2049"), "\(translated)")
      #expect(mds.isRunning)
    }

    @Test("drain does not report success if the peer still has grants at the timeout")
    func drainTimeout() async throws {
      let cluster = try await Cluster.startWithToken()
      // This client never returns its layout, so its grant stays.
      let (hasRead, mayLeave) = (Flag(), Flag())
      async let reader: Void = cluster.stranger.inside {
        defer { hasRead.set() }
        let reader = try PeerReader(cluster, owner: "reader")
        _ = try reader.read()
        hasRead.set()
        while !mayLeave.isSet { usleep(20_000) }
        withExtendedLifetime(reader) {}
      }
      defer { mayLeave.set() }
      try await eventually("the client has read") { hasRead.isSet }
      let drain = try await cluster.mdsNode.tool("p2pnfs drain --peers n1 --wait --timeout 4")
      #expect(drain.status == 1 && !drain.text.contains("done"), "\(drain.text)")
      mayLeave.set()
      try await reader
    }
  }
}

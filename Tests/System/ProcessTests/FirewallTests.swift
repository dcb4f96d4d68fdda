import Foundation
import Lab
import Testing

extension ProcessTests {
  @Suite("Blocked UDP", .timeLimit(.minutes(4)))
  struct BlockedUDPTests {
    private static let kind = "gossip_udp_blocked"
    private static let dropUDP = ["meta l4proto udp drop"]

    @Test("with UDP blocked from the start, peers share blocks and a problem names the port")
    func fromTheStart() async throws {
      let site = try await FirewalledCluster.start(input: Self.dropUDP)
      let cluster = site.cluster
      for node in site.nodes {
        try await cluster.stranger.inside {
          try PeerReader(cluster, owner: "reader at \(node.name)", at: node).readWhole()
        }
      }
      let fetched = try await site.counters("fetched_bytes").reduce(0, +)
      #expect(fetched > 0 && fetched < Cluster.largeBytes * 3 / 2)

      let all = Set(site.daemons.map { "UDP \($0.node.address):7946" })
      async let faults = cluster.faults(on: cluster.peerNode, ["--admin", "127.0.0.1:9702"])
      try await site.waitUntil("the MDS lists every port") {
        try await site.subjects(Self.kind, at: site.mds) == all
      }
      let found = try await faults
      #expect(
        found.contains("UDP gossip to the metadata server at \(cluster.mdsNode.address):7946"))
      #expect(found.contains("to this node at \(cluster.peerNode.address):7946"), "\(found)")

      await site.peers[2].kill()
      try await site.waitUntil("the dead peer is detected over TCP") {
        try await site.peers[0].status(as: FirewalledCluster.Status.self).counters["members"] == 2
      }
      for daemon in site.daemons { try await daemon.node.setFirewall() }
      try await site.waitUntil("the problem ends") {
        try await site.subjects(Self.kind, at: site.mds).isEmpty
      }
      // Refused connections to the dead peer do not leave a lasting problem either.
      #expect(try await site.subjects("peer_connections_fail", at: site.peers[0]).isEmpty)
      await cluster.close()
    }
  }
}

extension ServiceTests {
  @Suite("Firewalls", .timeLimit(.minutes(4)))
  struct FirewallTests {
    @Test("new firewall rules are reported on the affected nodes, and no member is marked dead")
    func later() async throws {
      let site = try await FirewalledCluster.start()
      let (first, second, third) = (site.nodes[0], site.nodes[1], site.nodes[2])
      try await first.setFirewall(input: ["ip saddr \(second.address) meta l4proto tcp drop"])
      try await third.setFirewall(output: ["meta l4proto udp drop"])
      async let faults = site.cluster.faults(on: first, ["--admin", "127.0.0.1:9702"])
      let expected = Set([first, second].map { "TCP \($0.address):2049" })
      try await site.waitUntil("the MDS lists both faults") {
        let tcp = try await site.subjects("peer_connections_fail", at: site.mds)
        let udp = try await site.subjects("gossip_udp_blocked", at: site.peers[0])
        return tcp == expected && udp == ["UDP \(third.address):7946"]
      }
      let found = try await faults
      #expect(found.contains("at \(second.address):2049 fails"), "\(found)")
      let metrics = String(decoding: try await site.peers[0].get("/metrics"), as: UTF8.self)
      #expect(metrics.contains("peer_connection_failures_total{peer=\"\(second.address):2049\"}"))
      #expect(try site.log(of: site.peers[0]).contains("cannot connect to a member by TCP"))

      for node in site.nodes { try await node.setFirewall() }
      try await site.waitUntil("the problems end") {
        let tcp = try await site.subjects("peer_connections_fail", at: site.mds)
        let udp = try await site.subjects("gossip_udp_blocked", at: site.mds)
        return tcp.isEmpty && udp.isEmpty
      }
      for daemon in site.daemons { #expect(try !site.log(of: daemon).contains("member failed")) }
      await site.cluster.close()
    }

    @Test("doctor detects a wrong key, a blocked port, a wrong address and NAT")
    func doctor() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      let (host, other) = (cluster.mdsNode.address, cluster.directory + "/other-key")
      try await eventually("the peer has joined") {
        try await peer.status(as: FirewalledCluster.Status.self).counters["members"] == 1
      }
      let running = try await cluster.faults(on: cluster.peerNode, ["--admin", "127.0.0.1:9702"])
      let server = try await cluster.faults(on: cluster.mdsNode, [])
      let unstarted = try await cluster.faults(on: cluster.stranger, configuration: cluster.peer())
      #expect([running, server, unstarted] == ["", "", ""])

      let misdirected = try await cluster.faults(
        on: cluster.stranger, configuration: cluster.peer(more: "advertise: \(host)"))
      #expect(misdirected.contains("\(host):2049: another member replies there"), "\(misdirected)")

      try await cluster.stranger.setFirewall(input: ["tcp dport 2049 reject with tcp reset"])
      let blocked = try await cluster.faults(on: cluster.stranger, configuration: cluster.peer())
      #expect(blocked.contains("advertised address \(cluster.stranger.address):2049"), "\(blocked)")

      try await cluster.stranger.setFirewall(input: ["tcp sport 2049 drop"])
      let isolated = try await cluster.faults(on: cluster.stranger, configuration: cluster.peer())
      let aboutServer = isolated.split(separator: "\n").filter { $0.contains("metadata server") }
      #expect(aboutServer.count == 1, "\(isolated)")
      try await cluster.stranger.setFirewall(input: ["tcp dport 2049 reject with tcp reset"])

      try cluster.writeKey([UInt8](repeating: 8, count: 32), to: other)
      let keyless = try await cluster.faults(
        on: cluster.stranger, configuration: cluster.peer(key: other))
      #expect(keyless.contains("does not accept the key"), "\(keyless)")

      // The third host reaches the MDS only at a second address, as it would through NAT.
      let outside = try cluster.network.reserveAddress()
      try await cluster.mdsNode.run(["sh", "-c", Self.addAddress, "sh", outside])
      try await cluster.stranger.setFirewall(output: ["ip daddr \(host) reject"])
      let translated = try await cluster.faults(
        on: cluster.stranger, configuration: cluster.peer(mds: outside))
      #expect(translated.contains("announces TCP \(host):2049"), "\(translated)")
      #expect(mds.isRunning)
      await cluster.close()
    }

    private static let addAddress = #"ip address add "$1/32" dev lo"#

    @Test("drain does not report success if the peer still has grants at the timeout")
    func drainTimeout() async throws {
      let site = try await AdminCluster.start()
      try await site.reported()
      let cluster = site.cluster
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
      let drain = try await site.run(
        "p2pnfs",
        ["drain", "--peers", "n1", "--wait", "--timeout", "4", "--token-file", site.tokenPath])
      #expect(drain.status == 1 && !drain.output.contains("done"), "\(drain.output)")
      mayLeave.set()
      try await reader
      await cluster.close()
    }
  }
}

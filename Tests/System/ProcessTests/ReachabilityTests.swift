import Foundation
import Lab
import NFSv4
import NIOCore
import RawNFS
import Support
import Testing

extension ProcessTests {
  @Suite("Reachability of peers and of the MDS", .timeLimit(.minutes(3)))
  struct ReachabilityTests {
    private func command(_ words: [String], _ cluster: Cluster) async throws -> String {
      try await cluster.mdsNode.run([try Daemon.program("p2pnfs")] + words)
    }

    private func doctorOnPeer(_ cluster: Cluster) async throws -> String {
      try await cluster.peerNode.tool(
        "p2pnfs doctor --no-disk --config \(cluster.peer.writeConfiguration())"
      ).text
    }

    /// Returns the data server addresses that a new client on the third host gets, or none if it
    /// gets no layout.
    private func selected(_ cluster: Cluster) async throws -> [String] {
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address)
        guard let device = try client.layout(of: client.open("large"))?.device else { return [] }
        let arguments = GETDEVICEINFO4args(
          deviceId: device, layoutType: .NFSV4_1_FILES, maxcount: 1 << 16, notifyTypes: Bitmap4())
        let list = try NfsvFileLayoutDsAddr4(
          xdr: client.perform(GETDEVICEINFO.self, arguments).deviceAddr.addrBody)
        return list.stripeIndices.flatMap { list.multipathDsList[Int($0)] }
          .map { String(decoding: $0.addr, as: UTF8.self) }
      }
    }

    @Test("a peer is used only at addresses where it replies, and again when its port reopens")
    func firewall() async throws {
      let cluster = try await Cluster.create()
      let local = cluster.peerNode.address
      let wrong = cluster.stranger.address
      let mds = try await cluster.mds.start()
      let peer = try await cluster.peer.start { $0.advertise = [wrong, local] }
      #expect(try await selected(cluster) == ["\(local).8.1"])
      #expect(
        try await mds.problems("address_unreachable", cause: "advertises").map(\.subject) == [
          "\(wrong):2049"
        ])

      try await cluster.peerNode.setFirewall(input: ["tcp dport 2049 reject with tcp reset"])
      try await waitUntil("two problems") {
        try await mds.problems("address_unreachable", cause: "advertises").count == 2
      }
      #expect(try await selected(cluster).isEmpty)
      #expect(try await mds.status().peers.map(\.state) == ["unreachable"])
      for words in [["status"], ["peers"], ["why", "/large", "--client", wrong]] {
        let text = try await command(words, cluster)
        #expect(text.contains("unreachable") && text.contains("\(local):2049"), "\(text)")
      }

      try await cluster.peerNode.setFirewall()
      try await waitUntil("a layout again") { try await selected(cluster) == ["\(local).8.1"] }
      try await waitUntil("one problem") {
        try await mds.problems("address_unreachable", cause: "advertises").count == 1
      }
      // Gossip has moved to the verified address too.
      #expect(!mds.logTail.contains("member failed") && peer.isRunning)
    }

    @Test("a peer is not ready before its probe has ended, and says that it has failed")
    func blockedAtStart() async throws {
      let (cluster, mds) = try await Cluster.startMDS { _ in }
      try await cluster.peerNode.setFirewall(input: ["tcp dport 2049 drop"])
      let peer = try await cluster.peer.start()
      #expect(try await mds.status().peers.map(\.state) == ["unreachable"])
      #expect(try await peer.problems("address_unreachable").count == 1)
      #expect(peer.log.contains("has not verified this peer's addresses"))
    }

    @Test("a peer is not used while its large replies are dropped, and doctor names the MTU")
    func mtuBlackHole() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      #expect(try await !selected(cluster).isEmpty)
      try await cluster.peerNode.setFirewall(output: ["tcp sport 2049 meta length gt 1400 drop"])
      try await waitUntil("the black hole is listed") {
        try await mds.problems("address_unreachable", cause: "advertises").contains {
          $0.detail.contains("MTU")
        }
      }
      #expect(try await selected(cluster).isEmpty)
      let findings = try await doctorOnPeer(cluster)
      #expect(findings.contains("use one MTU"), "\(findings)")
      #expect(peer.isRunning)
    }

    @Test("members that use IPv6 gossip by UDP with the default gossip.listen")
    func ipv6() async throws {
      let cluster = try await Cluster.create()
      for (node, address) in [(cluster.mdsNode, "fd00::1"), (cluster.peerNode, "fd00::2")] {
        try await node.run([
          "sh", "-ec",
          """
          for file in /proc/sys/net/ipv6/conf/*/disable_ipv6; do echo 0 > $file; done
          ip addr add \(address)/64 nodad dev $(ip -o addr show to \(node.address) | cut -d' ' -f2)
          """,
        ])
      }
      let mds = try await cluster.mds.start { $0.listen = "[::]:2049" }
      let peer = try await cluster.peer.start {
        $0.mds = ["[fd00::1]:2049"]
        $0.listen = "[::]:2049"
      }
      try await waitUntil("the peer knows the MDS") { peer.logTail.contains("member joined") }
      let findings = try await doctorOnPeer(cluster)
      #expect(findings.contains("at [fd00::1]:7946 works"), "\(findings)")
      #expect(findings.contains("reaches this node at UDP [fd00::2]:7946"), "\(findings)")
      #expect(!findings.contains("ss -lnp"), "\(findings)")
      #expect(mds.isRunning)
    }

    @Test("doctor finds that no export admits a peer")
    func peerOutsideClients() async throws {
      let (cluster, mds) = try await Cluster.startMDS { $0.export.clients = ["127.0.0.1"] }
      let findings = try await doctorOnPeer(cluster)
      #expect(findings.contains("add this node's address to 'clients'"), "\(findings)")
      #expect(mds.isRunning)
    }

    @Test("the MDS reports a peer with a wrong key, and one that advertises another's address")
    func misconfiguredPeers() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let (good, bad) = (cluster.peerNode.address, cluster.stranger.address)
      let key = try cluster.writeKeys(Cluster.otherKey, to: cluster.directory + "/other.key")
      _ = try await cluster.strangerPeer.run(until: "did not prove") { $0.gossip.keyFile = key }
      try await waitUntil("the wrong key is listed") {
        try await mds.problems("wrong_cluster_key").map(\.subject) == [bad]
      }
      try await waitUntil("it is logged") { mds.logTail.contains("wrong_cluster_key") }
      #expect(try await command(["status"], cluster).contains("the same cluster key"))

      let copy = try await cluster.strangerPeer.start { $0.advertise = [good] }
      try await waitUntil("the copied address is listed") {
        try await mds.problems("address_unreachable", cause: "advertises").contains {
          $0.detail.contains("a different peer")
        }
      }
      #expect(try await mds.status().peers.map(\.state) == ["registered", "unreachable"])
      #expect(try await mds.problems("wrong_cluster_key").isEmpty)
      #expect(peer.isRunning && copy.isRunning)
    }

    @Test("by default, a host without a peer is not sent to that of another host")
    func defaultDistance() async throws {
      let (cluster, _, _) = try await Cluster.start { $0.maxDistance = nil }
      try await cluster.peerNode.inside { try PeerReader(cluster).readWhole() }
      let hasLayout = try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address)
        return try client.layout(of: client.open("large")) != nil
      }
      #expect(!hasLayout)
    }

    @Test("reloaded localities and max_distance apply to a running peer, and why explains them")
    func localities() async throws {
      let cluster = try await Cluster.create()
      let local = cluster.peerNode.address
      let client = cluster.stranger.address
      let mds = try await cluster.mds.start {
        $0.merge("placement.max_distance: rack")
        $0.localities = [local: Locality(rack: "one")]
      }
      let peer = try await cluster.peer.start()
      func waitUntilWhySays(_ text: String) async throws {
        try await waitUntil("why says: \(text)") {
          try await command(["why", "/large", "--client", client], cluster).contains(text)
        }
      }
      try await waitUntilWhySays("no peer is near enough: no entry of 'localities' covers")
      #expect(try await selected(cluster).isEmpty)
      #expect(try await mds.problems("client_outside_localities").map(\.subject) == [client])

      try cluster.mds.reload { $0.localities[client] = Locality(rack: "two") }
      try await waitUntilWhySays("placement.max_distance")
      #expect(try await selected(cluster).isEmpty)
      #expect(try await mds.problems("client_outside_localities").isEmpty)

      try cluster.mds.reload { $0.localities = ["10.77.0.0/16": Locality(rack: "two")] }
      try await waitUntil("a layout") { try await selected(cluster) == ["\(local).8.1"] }
      // This table shows the locality that the peer itself reports.
      try await waitUntil("the peer has moved") {
        try await command(["peers"], cluster).contains(" two ")
      }
      #expect(peer.isRunning)
    }

    @Test("an MDS behind NAT is reported until it advertises the address that peers use")
    func mdsBehindNAT() async throws {
      let cluster = try await Cluster.create()
      let (inner, outer) = (cluster.mdsNode.address, cluster.stranger.address)
      try await cluster.stranger.run([
        "sh", "-ec",
        """
        cd /proc/sys/net/ipv4; echo 1 > ip_forward
        for file in conf/*/send_redirects; do echo 0 > $file; done
        nft add table ip nat
        nft add chain ip nat inbound '{ type nat hook prerouting priority -100; }'
        nft add chain ip nat outbound '{ type nat hook postrouting priority 100; }'
        nft add rule ip nat inbound ip daddr \(outer) dnat to \(inner)
        nft add rule ip nat outbound ip saddr \(inner) snat to \(outer)
        """,
      ])
      try await cluster.mdsNode.run(["ip", "route", "add", cluster.peerNode.address, "via", outer])
      try await cluster.peerNode.run(["ip", "route", "add", "unreachable", inner])
      var mds = try await cluster.mds.start()
      let peer = try await cluster.peer.start { $0.mds = [outer] }
      try await waitUntil("the announced address is listed") {
        try await mds.problems("address_unreachable", cause: "announces").contains {
          $0.subject == "\(inner):2049" && $0.detail.contains("\(outer):2049")
        }
      }

      try await peer.terminate()
      mds = try await cluster.mds.start { $0.advertise = outer }
      let logged = peer.log.count
      let second = try await cluster.peer.start()
      try await waitUntil("the peer knows the MDS at its public address") {
        second.log.dropFirst(logged).contains("gossip=\(outer):7946")
      }
      #expect(try await mds.status().peers.map(\.state) == ["registered"])
      #expect(try await second.problems("address_unreachable", cause: "announces").isEmpty)
    }
  }
}

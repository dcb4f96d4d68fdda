import Foundation
import Lab
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Reachability of peers and of the MDS", .timeLimit(.minutes(3)))
  struct ReachabilityTests {
    private struct Status: Decodable {
      struct Peer: Decodable {
        var address: String
        var state: String
      }

      struct Problem: Decodable {
        var kind: String
        var subject: String
        var detail: String
      }

      var peers: [Peer]
      var problems: [Problem]?
    }

    private static let limit = Duration.seconds(60)

    /// Polls without keeping the daemons busy.
    private func wait(_ what: String, until condition: () async throws -> Bool) async throws {
      try await eventually(what, within: Self.limit) {
        if try await condition() { return true }
        try await Task.sleep(for: .milliseconds(200))
        return false
      }
    }

    private func problem(_ kind: String, at daemon: Daemon) async throws -> [Status.Problem] {
      try await (daemon.status(as: Status.self).problems ?? []).filter { $0.kind == kind }
    }

    private func command(_ words: [String], _ cluster: Cluster) async throws -> String {
      try await cluster.mdsNode.run([try Daemon.program("p2pnfs")] + words)
    }

    private func doctorOnPeer(_ cluster: Cluster) async throws -> String {
      let program = try Daemon.program("p2pnfs")
      return try await cluster.peerNode.run([
        "sh", "-c", "\(program) doctor --no-disk --config \(cluster.directory)/peer.yml || true",
      ])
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
      let (own, wrong) = (cluster.peerNode.address, cluster.stranger.address)
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer(cluster.peer(more: "advertise: [\(wrong), \(own)]"))
      try await wait("a layout") { try await !selected(cluster).isEmpty }
      #expect(try await selected(cluster) == ["\(own).8.1"])
      #expect(try await problem("peer_unreachable", at: mds).map(\.subject) == ["\(wrong):2049"])

      try await cluster.peerNode.run([
        "nft",
        "add table ip wall; add chain ip wall input { type filter hook input priority 0; }; "
          + "add rule ip wall input tcp dport 2049 reject with tcp reset",
      ])
      try await wait("two problems") { try await problem("peer_unreachable", at: mds).count == 2 }
      #expect(try await selected(cluster).isEmpty)
      #expect(try await mds.status(as: Status.self).peers.map(\.state) == ["unreachable"])
      for words in [["status"], ["peers"], ["why", "/large", "--client", wrong]] {
        let text = try await command(words, cluster)
        #expect(text.contains("unreachable") && text.contains("\(own):2049"), "\(text)")
      }

      try await cluster.peerNode.run(["nft", "delete table ip wall"])
      try await wait("a layout again") { try await selected(cluster) == ["\(own).8.1"] }
      try await wait("one problem") { try await problem("peer_unreachable", at: mds).count == 1 }
      // Gossip has moved to the verified address too.
      #expect(!mds.logTail.contains("member failed") && peer.isRunning)
      await cluster.close()
    }

    @Test("a peer is not used while its large replies are dropped, and doctor names the MTU")
    func mtuBlackHole() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      try await wait("a layout") { try await !selected(cluster).isEmpty }
      try await cluster.peerNode.run([
        "nft",
        "add table ip wall; add chain ip wall output { type filter hook output priority 0; }; "
          + "add rule ip wall output tcp sport 2049 meta length gt 1400 drop",
      ])
      try await wait("the black hole is listed") {
        try await problem("peer_unreachable", at: mds).contains { $0.detail.contains("MTU") }
      }
      #expect(try await selected(cluster).isEmpty)
      let findings = try await doctorOnPeer(cluster)
      #expect(findings.contains("use one MTU"), "\(findings)")
      #expect(peer.isRunning)
      await cluster.close()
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
      let mds = try await cluster.startMDS(cluster.mds(listen: "'[::]:2049'"))
      let peer = try await cluster.startPeer(
        cluster.peer(mds: "'[fd00::1]:2049'", listen: "'[::]:2049'"))
      try await wait("the peer knows the MDS") { peer.logTail.contains("member joined") }
      let findings = try await doctorOnPeer(cluster)
      #expect(findings.contains("at [fd00::1]:7946 works"), "\(findings)")
      #expect(findings.contains("reaches this node at UDP [fd00::2]:7946"), "\(findings)")
      #expect(!findings.contains("ss -lnp"), "\(findings)")
      #expect(mds.isRunning)
      await cluster.close()
    }

    @Test("doctor finds that no export admits a peer")
    func peerOutsideClients() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS(
        cluster.mds().replacingOccurrences(of: "0.0.0.0/0, '::/0'", with: "127.0.0.1"))
      try cluster.write(cluster.peer(), to: cluster.directory + "/peer.yml")
      let findings = try await doctorOnPeer(cluster)
      #expect(findings.contains("add this node's address to 'clients'"), "\(findings)")
      #expect(mds.isRunning)
      await cluster.close()
    }

    @Test("the MDS reports a peer with a wrong key, and one that advertises another's address")
    func misconfiguredPeers() async throws {
      let cluster = try await Cluster.create()
      let (good, bad) = (cluster.peerNode.address, cluster.stranger.address)
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      let (cache, key) = (cluster.directory + "/cache2", cluster.directory + "/key2")
      try cluster.writeKey([UInt8](repeating: 8, count: 32), to: key)
      _ = try await cluster.run(
        cluster.peer(cache: cache, key: key), on: cluster.stranger, until: "did not prove")
      try await wait("the wrong key is listed") {
        try await problem("wrong_cluster_key", at: mds).map(\.subject) == [bad]
      }
      #expect(mds.logTail.contains("wrong_cluster_key"))
      #expect(try await command(["status"], cluster).contains("the same cluster key"))

      let copy = try await Daemon.start(
        "copy", on: cluster.stranger,
        configuration: cluster.peer(cache: cache, more: "advertise: \(good)"))
      try await wait("the copied address is listed") {
        try await problem("peer_unreachable", at: mds).contains {
          $0.detail.contains("a different peer")
        }
      }
      #expect(
        try await mds.status(as: Status.self).peers.map(\.state) == ["registered", "unreachable"])
      #expect(try await problem("wrong_cluster_key", at: mds).isEmpty)
      #expect(peer.isRunning && copy.isRunning)
      await cluster.close()
    }

    @Test("reloaded localities and max_distance apply to a running peer, and why explains them")
    func localities() async throws {
      let cluster = try await Cluster.create()
      let (own, client) = (cluster.peerNode.address, cluster.stranger.address)
      func configuration(_ entries: String) -> String {
        cluster.mds(more: "placement: {max_distance: rack}\nlocalities: [\(entries)]")
      }
      let mds = try await cluster.startMDS(configuration("{cidr: \(own), rack: one}"))
      let peer = try await cluster.startPeer()
      func waitUntilWhySays(_ text: String) async throws {
        try await wait("why says: \(text)") {
          try await command(["why", "/large", "--client", client], cluster).contains(text)
        }
      }
      func reload(_ entries: String) throws {
        try cluster.write(configuration(entries), to: cluster.directory + "/mds.yml")
        mds.reload()
      }
      try await waitUntilWhySays("no peer is near enough: no entry of 'localities' covers")
      #expect(try await selected(cluster).isEmpty)
      #expect(try await problem("client_outside_localities", at: mds).map(\.subject) == [client])

      try reload("{cidr: \(own), rack: one}, {cidr: \(client), rack: two}")
      try await waitUntilWhySays("placement.max_distance")
      #expect(try await selected(cluster).isEmpty)
      #expect(try await problem("client_outside_localities", at: mds).isEmpty)

      try reload("{cidr: 10.77.0.0/16, rack: two}")
      try await wait("a layout") { try await selected(cluster) == ["\(own).8.1"] }
      // This table shows the locality that the peer itself reports.
      try await wait("the peer has moved") {
        try await command(["peers"], cluster).contains(" two ")
      }
      #expect(peer.isRunning)
      await cluster.close()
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
      var mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer(cluster.peer(mds: outer))
      try await wait("the announced address is listed") {
        try await problem("mds_address_unreachable", at: mds).contains {
          $0.subject == "\(inner):2049" && $0.detail.contains("\(outer):2049")
        }
      }

      try await peer.terminate()
      try await mds.terminate()
      mds = try await cluster.startMDS(cluster.mds(more: "advertise: \(outer)"))
      let second = try await Daemon.start(
        "second", on: cluster.peerNode, configuration: cluster.peer(mds: outer))
      try await wait("the peer knows the MDS at its public address") {
        second.logTail.contains("gossip=\(outer):7946")
      }
      #expect(try await mds.status(as: Status.self).peers.map(\.state) == ["registered"])
      #expect(try await problem("mds_address_unreachable", at: second).isEmpty)
      await cluster.close()
    }
  }
}

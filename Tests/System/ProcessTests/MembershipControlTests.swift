import ClusterRPC
import ClusterWire
import Foundation
import GossipCipher
import Lab
import Logging
import NIOCore
import NIOPosix
import NodeIdentity
import RPC
import RawNFS
import Support
import TestPKI
import Testing

extension ProcessTests {
  @Suite("Joining and revocation", .timeLimit(.minutes(3)))
  struct MembershipControlTests {
    private struct Status: Decodable {
      struct Peer: Decodable { var address: String }
      struct Problem: Decodable { var kind: String }

      var peers: [Peer]
      var problems: [Problem]?
    }

    private static let newKey = [UInt8](repeating: 8, count: 32)

    private func wait(_ what: String, until condition: () async throws -> Bool) async throws {
      try await eventually(what, within: .seconds(40)) {
        if try await condition() { return true }
        try await Task.sleep(for: .milliseconds(100))
        return false
      }
    }

    @discardableResult
    private func peers(_ words: String..., in cluster: Cluster) async throws -> String {
      let command = ["sh", "-c", #""$@" 2>&1"#, "sh", try Daemon.program("p2pnfs"), "peers"]
      return try await cluster.mdsNode.run(command + words)
    }

    private func registered(at mds: Daemon) async throws -> Int {
      try await mds.status(as: Status.self).peers.count
    }

    private func log(of daemon: Daemon) throws -> String {
      try String(contentsOfFile: daemon.logPath, encoding: .utf8)
    }

    /// The sum of the samples that begin with `name`.
    private func metric(_ name: String, of daemon: Daemon) async throws -> Double {
      let text = String(decoding: try await daemon.get("/metrics"), as: UTF8.self)
      let lines = text.components(separatedBy: "\n").filter { $0.hasPrefix("p2pnfs_" + name) }
      let values: [Double] = lines.compactMap { Double($0.components(separatedBy: " ").last ?? "") }
      return values.reduce(0, +)
    }

    private func accepts(_ daemon: Daemon, _ member: RogueMember) async throws -> Bool {
      try await member.node.inside {
        let connection = try member.connect(to: daemon.node.address)
        if (try? connection.call(.NULL)) != nil { return true }
        return try !connection.isClosedByOtherSide()
      }
    }

    /// Returns a member that uses the identity in a peer's cache directory.
    private func thief(of cache: String, _ cluster: Cluster) throws -> RogueMember {
      let credentials = NodeCredentials()
      try IdentityFile(cacheDirectory: cache)?.install(in: credentials)
      return try RogueMember(credentials, on: cluster.stranger)
    }

    @Test("a revoked node loses its connections, registration and gossip, also after restarts")
    func revocation() async throws {
      let cluster = try await Cluster.create()
      var mds = try await cluster.startMDS()
      let cache = cluster.directory + "/bad"
      let bad = try await Daemon.start(
        "bad", on: cluster.stranger,
        configuration: cluster.peer(cache: cache, more: "locality: {node: bad}"))
      try await cluster.mdsNode.inside {
        try PeerReader(cluster, owner: "reader", at: cluster.stranger).readWhole()
      }
      var good = try await cluster.startPeer()
      try await wait("all gossip") { try await metric("gossip_members{", of: good) == 2 }
      let stolen = try thief(of: cache, cluster)
      let group = try await cluster.stranger.inside {
        MultiThreadedEventLoopGroup(numberOfThreads: 1)
      }
      var connections: [RPCConnection] = []
      for daemon in [mds, good] {
        #expect(try await accepts(daemon, stolen))
        connections.append(
          try await LoopExecutor(group).run {
            try await RPCConnector.connect(
              to: .anyMember, host: daemon.node.address, port: 2049, security: stolen.credentials,
              group: group, timeout: .seconds(10), logger: Logger(label: "test"))
          })
      }
      let keys = try await JoinClient.trust(on: connections[0]).gossipKeys
      func replies(_ daemon: Daemon) async throws -> Bool {
        let address = try SocketAddress(ipAddress: daemon.node.address, port: 7946)
        guard let target = GossipEndpoint(address) else { throw ProcessTestError("no endpoint") }
        return try await LoopExecutor(group).run {
          await GossipEcho.roundTrip(to: target, keys: keys, group: group)
        }
      }
      #expect(try await replies(good))

      let spare = try await RogueMember.join(cluster, name: "spare")
      let output = try await peers("revoke", "bad", in: cluster)
      #expect(output.contains("p2pnfs peers revoke \(spare.identity.id)"), "\(output)")
      #expect(try await registered(at: mds) == 1)
      #expect(try await metric("layouts_recalled_total", of: mds) == 1)
      try await wait("the connections end") { connections.allSatisfy { !$0.channel.isActive } }
      for daemon in [mds, good] {
        #expect(try await accepts(daemon, stolen) == false)
        try await wait("the gossip key is replaced") { try await replies(daemon) == false }
        #expect(try await metric("gossip_members{", of: daemon) == 1)
        #expect(try await metric("gossip_members_gone_total", of: daemon) == 1)
      }
      try await wait("the node knows why") { try log(of: bad).contains("has been revoked") }
      #expect(try log(of: mds).contains("audit=revocation"))
      await bad.kill()

      _ = try await good.terminate()
      await mds.kill()
      async let restarted = cluster.startPeer()
      let former = good
      try await wait("the peer listens") { (try? await former.get("/metrics")) != nil }
      #expect(try await accepts(former, stolen) == false, "while the MDS is down")
      mds = try await cluster.startMDS()
      good = try await restarted
      #expect(try await accepts(mds, stolen) == false)
      await #expect(throws: JoinRefusal1.suspended) { try await RogueMember.join(cluster) }
      try await wait("the suspension is listed") {
        let problems = try await mds.status(as: Status.self).problems ?? []
        return problems.contains { $0.kind == "joins_suspended" }
      }
      try cluster.writeKeys([Cluster.key, Self.newKey], to: cluster.keyPath)
      mds.reload()
      try await wait("the new key admits nodes") {
        (try? await RogueMember.join(cluster, key: Self.newKey)) != nil
      }
      await #expect(throws: JoinRefusal1.suspended) { try await RogueMember.join(cluster) }
      try await group.shutdownGracefully()
      #expect(good.isRunning)
      await cluster.close()
    }

    @Test("dropping a key shuts out the nodes that have no other, until they get the new one")
    func droppedKey() async throws {
      let cluster = try await Cluster.create()
      let (key, cache) = (cluster.directory + "/late.key", cluster.directory + "/late")
      try cluster.writeKey(Cluster.key, to: key)
      try cluster.writeKeys([Cluster.key, Self.newKey], to: cluster.keyPath)
      let mds = try await cluster.startMDS()
      let good = try await cluster.startPeer()
      let late = try await Daemon.start(
        "late", on: cluster.stranger, configuration: cluster.peer(cache: cache, key: key))
      let rogue = try await RogueMember.join(cluster)
      #expect(try await accepts(good, rogue))
      try await wait("all gossip") { try await metric("gossip_members{", of: good) == 2 }

      try cluster.writeKey(Self.newKey, to: cluster.keyPath)
      mds.reload()
      try await wait("one peer is left") { try await registered(at: mds) == 1 }
      for daemon in [mds, good] {
        try await wait("the rogue is refused") { try await accepts(daemon, rogue) == false }
      }
      #expect(try await peers("identities", in: cluster).contains("key_dropped"))
      try await wait("the peer knows why") { try log(of: late).contains("gossip.key_file") }

      try cluster.writeKey(Self.newKey, to: key)
      late.reload()
      try await wait("it registers again") { try await registered(at: mds) == 2 }
      try await wait("it gossips again") { try await metric("gossip_members{", of: good) == 2 }
      await cluster.close()
    }

    @Test("a name stays with its first key, which renews without the cluster key and pins the CA")
    func namesAndRenewal() async throws {
      let cluster = try await Cluster.create()
      var mds = try await cluster.startMDS(cluster.mds(more: "tls: {certificate_lifetime: 14s}"))
      let key = cluster.directory + "/peer.key"
      try cluster.writeKey(Cluster.key, to: key)
      let peer = try await cluster.startPeer(cluster.peer(key: key, more: "locality: {node: one}"))
      let second = try await RogueMember.join(cluster, name: "one")
      #expect(second.identity.name.hasPrefix("one-"))
      let retired = try await RogueMember.join(cluster, name: "two")
      try await peers("forget", "two", in: cluster)
      #expect(try await accepts(mds, retired) == false)
      #expect(try await RogueMember.join(cluster, name: "two").identity.name == "two")

      try cluster.writeKey(Self.newKey, to: key)
      peer.reload()
      try await wait("the key is gone") { try log(of: peer).contains("cluster keys reloaded") }
      let expiry = #"certificate_expiry_timestamp_seconds{certificate="node"}"#
      let first = try await metric(expiry, of: peer)
      try await wait("it is renewed") { try await metric(expiry, of: peer) > first }
      #expect(try log(of: mds).contains("audit=renewal"))

      await mds.kill()
      mds = try await cluster.startMDS(cluster.mds(state: cluster.directory + "/other", key: key))
      try await wait("the other CA is refused") { try log(of: peer).contains("new state_dir") }
      #expect(try await registered(at: mds) == 0)
      await cluster.close()
    }

    @Test("a revocation can be repeated after its record is lost, and a lost CA is not replaced")
    func lostState() async throws {
      let cluster = try await Cluster.create()
      let first = try await cluster.startMDS()
      let rogue = try await RogueMember.join(cluster)
      _ = try await first.terminate()
      try FileManager.default.removeItem(atPath: cluster.directory + "/state/identities.json")
      let second = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      try await peers("revoke", "\(rogue.identity.id)", in: cluster)
      try await wait("it is refused") { try await accepts(peer, rogue) == false }
      _ = try await second.terminate()
      try FileManager.default.removeItem(atPath: cluster.directory + "/state/ca.pem")
      await #expect(throws: (any Error).self) { try await cluster.startMDS() }
      await cluster.close()
    }

    @Test("a node with a site certificate can be revoked, even if the MDS has never seen it")
    func siteCertificates() async throws {
      let (cluster, pki) = (try await Cluster.create(), TestPKI())
      let mds = try await cluster.startMDS(
        cluster.mds(more: pki.writeSiteFiles(in: cluster.directory, role: .mds, name: "mds")))
      let peer = try await cluster.startPeer(
        cluster.peer(more: pki.writeSiteFiles(in: cluster.directory, role: .peer, name: "peer")))
      await #expect(throws: JoinRefusal1.disabled) { try await RogueMember.join(cluster) }
      let rogue = try RogueMember(pki.credentials(name: "unseen"), on: cluster.stranger)
      #expect(try await accepts(peer, rogue))
      #expect(try await peers("revoke", "unseen", in: cluster).contains("check the name"))
      for daemon in [mds, peer] {
        try await wait("it is refused") { try await accepts(daemon, rogue) == false }
      }
      try await peers("revoke", cluster.peerNode.address, in: cluster)
      #expect(try await registered(at: mds) == 0)
      try await peers("forget", "peer", in: cluster)
      try await wait("the revocation is lifted") { try await registered(at: mds) == 1 }
      await cluster.close()
    }
  }
}

import ClusterRPC
import ClusterWire
import Foundation
import GossipCipher
import Lab
import Logging
import NFSv4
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
    @discardableResult
    private func peers(_ words: String..., in cluster: Cluster) async throws -> String {
      let result = try await cluster.mdsNode.tool("p2pnfs peers " + words.joined(separator: " "))
      try #require(result.status == 0, "\(result.text)")
      return result.text
    }

    private func registered(at mds: Daemon) async throws -> Int {
      try await mds.status().peers.count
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
      var mds = try await cluster.mds.start()
      let bad = try await cluster.strangerPeer.start { $0.locality.node = "bad" }
      try await cluster.mdsNode.inside {
        try PeerReader(cluster, owner: "reader", at: cluster.stranger).readWhole()
      }
      var good = try await cluster.peer.start()
      try await waitUntil("all gossip") { try await good.metric("gossip_members{") == 2 }
      let stolen = try thief(of: cluster.strangerPeer.configuration.cache.path, cluster)
      let group = try await cluster.stranger.inside {
        MultiThreadedEventLoopGroup(numberOfThreads: 1)
      }
      var connections: [RPCConnection] = []
      for daemon in [mds, good] {
        #expect(try await stolen.isAccepted(by: daemon))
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
        guard let target = GossipEndpoint(address) else { throw LabError("no endpoint") }
        return try await LoopExecutor(group).run {
          await GossipEcho.roundTrip(to: target, keys: keys, group: group)
        }
      }
      #expect(try await replies(good))

      let spare = try await RogueMember.join(cluster, name: "spare")
      let output = try await peers("revoke", "bad", in: cluster)
      #expect(output.contains("p2pnfs peers revoke \(spare.identity.id)"), "\(output)")
      #expect(try await registered(at: mds) == 1)
      #expect(try await mds.metric("layouts_recalled_total") == 1)
      try await waitUntil("the connections end") { connections.allSatisfy { !$0.channel.isActive } }
      for daemon in [mds, good] {
        #expect(try await stolen.isAccepted(by: daemon) == false)
        try await waitUntil("the gossip key is replaced") { try await replies(daemon) == false }
        #expect(try await daemon.metric("gossip_members{") == 1)
        #expect(try await daemon.metric("gossip_members_gone_total") == 1)
      }
      try await waitUntil("the node knows why") { bad.log.contains("has been revoked") }
      try await waitUntil("it is not registered") { try await bad.metric("registered") == 0 }
      #expect(mds.log.contains("audit=revocation"))
      await bad.kill()

      _ = try await good.terminate()
      await mds.kill()
      async let restarted = cluster.peer.start()
      let previous = good
      try await waitUntil("the peer listens") { (try? await previous.get("/metrics")) != nil }
      #expect(try await stolen.isAccepted(by: previous) == false, "while the MDS is down")
      mds = try await cluster.mds.start()
      good = try await restarted
      #expect(try await stolen.isAccepted(by: mds) == false)
      await #expect(throws: JoinRefusal1.suspended) { try await RogueMember.join(cluster) }
      try await waitUntil("the suspension is listed") {
        try await !mds.problems("joins_suspended").isEmpty
      }
      try cluster.writeKeys(Cluster.key, Cluster.otherKey, to: cluster.keyFile)
      mds.reload()
      try await waitUntil("the new key admits nodes") {
        (try? await RogueMember.join(cluster, key: Cluster.otherKey)) != nil
      }
      await #expect(throws: JoinRefusal1.suspended) { try await RogueMember.join(cluster) }
      try await group.shutdownGracefully()
      #expect(good.isRunning)
    }

    @Test("a revoked NFS client loses its connections to all nodes, and nodes can still join")
    func clientRevocation() async throws {
      let (cluster, _, _) = try await Cluster.start()
      let authority = try #require(try CertificateAuthority(directory: cluster.statePath))
      let key = NodeKey()
      let issued = try authority.issueClient(
        SigningRequest(key), name: "a", lifetime: .seconds(600))
      let credentials = NodeCredentials()
      try credentials.install(key: key, chain: [issued], roots: [authority.certificate])
      let context = try #require(credentials.context(for: .callServer))
      func clients() async throws -> [Int32] {
        try await cluster.stranger.inside {
          [cluster.mdsNode, cluster.peerNode].compactMap { node in
            let client = try? RawClient(
              RawConnection(to: node.address, tls: context, startTLS: true))
            return withExtendedLifetime(client) { client.map { dup($0.connection.descriptor) } }
          }
        }
      }
      func waitForClose(_ socket: Int32) async throws {
        var bytes = [UInt8](repeating: 0, count: 4096)
        try await waitUntil("it is closed") { recv(socket, &bytes, 4096, Int32(MSG_DONTWAIT)) == 0 }
        close(socket)
      }
      let sockets = try await clients()
      try #require(sockets.count == 2)
      #expect(
        try await cluster.mds.command("tls", "revoke", "a").contains(cluster.stranger.address))
      for socket in sockets { try await waitForClose(socket) }
      #expect(try await clients().isEmpty)
      _ = try await RogueMember.join(cluster)
      try await cluster.mds.start()
      #expect(try await clients().isEmpty)
      try await peers("forget", "client:a", in: cluster)
      try await waitUntil("it is lifted") { try await clients().map { close($0) }.count == 2 }

      // The removal of its CA closes a client's connections too.
      let later = try await clients()
      try #require(later.count == 2)
      let other = cluster.directory + "/client-ca.crt"
      try cluster.write(TestPKI.shared.authority.certificate.pem, to: other)
      try await cluster.mds.apply { $0.merge("tls.client_ca_file: \(other)") }
      try await cluster.peer.apply { $0.merge("tls.client_ca_file: \(other)") }
      for socket in later { try await waitForClose(socket) }
    }

    @Test("peers refuse the certificate of a replaced node, until it joins again")
    func replacement() async throws {
      let (cluster, _, peer) = try await Cluster.start()
      try await cluster.strangerPeer.start { $0.locality.node = "old" }
      let cache = cluster.strangerPeer.configuration.cache.path
      try await waitUntil("it is saved") { try IdentityFile(cacheDirectory: cache)?.issued != nil }
      await cluster.strangerPeer.kill()
      let stolen = try thief(of: cache, cluster)
      #expect(try await stolen.isAccepted(by: peer))
      #expect(try await RogueMember.join(cluster, name: "old").identity.name == "old")
      try await waitUntil("it is refused") { try await stolen.isAccepted(by: peer) == false }
      try await cluster.strangerPeer.start()
      try await waitUntil("it is accepted") { try await stolen.isAccepted(by: peer) }
    }

    @Test("dropping a key shuts out the nodes that have no other, until they get the new one")
    func droppedKey() async throws {
      let cluster = try await Cluster.create()
      let key = try cluster.writeKeys(Cluster.key, to: cluster.directory + "/late.key")
      try cluster.writeKeys(Cluster.key, Cluster.otherKey, to: cluster.keyFile)
      let mds = try await cluster.mds.start()
      let good = try await cluster.peer.start()
      let late = try await cluster.strangerPeer.start { $0.gossip.keyFile = key }
      let rogue = try await RogueMember.join(cluster)
      #expect(try await rogue.isAccepted(by: good))
      try await waitUntil("all gossip") { try await good.metric("gossip_members{") == 2 }

      try cluster.writeKeys(Cluster.otherKey, to: cluster.keyFile)
      mds.reload()
      try await waitUntil("one peer is left") { try await registered(at: mds) == 1 }
      for daemon in [mds, good] {
        try await waitUntil("the rogue is refused") {
          try await rogue.isAccepted(by: daemon) == false
        }
      }
      #expect(try await peers("identities", in: cluster).contains("key_dropped"))
      try await waitUntil("the peer knows why") { late.log.contains("gossip.key_file") }

      try cluster.writeKeys(Cluster.otherKey, to: key)
      late.reload()
      try await waitUntil("it registers again") { try await registered(at: mds) == 2 }
      try await waitUntil("it gossips again") { try await good.metric("gossip_members{") == 2 }
    }

    @Test("a name stays with its first key, which renews without the cluster key and pins the CA")
    func namesAndRenewal() async throws {
      let cluster = try await Cluster.create()
      var mds = try await cluster.mds.start { $0.merge("tls: {certificate_lifetime: 14s}") }
      let key = try cluster.writeKeys(Cluster.key, to: cluster.directory + "/peer.key")
      let peer = try await cluster.peer.start {
        $0.gossip.keyFile = key
        $0.locality.node = "one"
      }
      let second = try await RogueMember.join(cluster, name: "one")
      #expect(second.identity.name.hasPrefix("one-"))
      let retired = try await RogueMember.join(cluster, name: "two")
      try await peers("forget", "two", in: cluster)
      #expect(try await retired.isAccepted(by: mds) == false)
      #expect(try await RogueMember.join(cluster, name: "two").identity.name == "two")

      try cluster.writeKeys(Cluster.otherKey, to: key)
      peer.reload()
      try await waitUntil("the key is gone") { peer.log.contains("cluster keys reloaded") }
      let expiry = #"certificate_expiry_timestamp_seconds{certificate="node"}"#
      let first = try await peer.metric(expiry)
      try await waitUntil("it is renewed") { try await peer.metric(expiry) > first }
      #expect(mds.log.contains("audit=renewal"))

      await mds.kill()
      mds = try await cluster.mds.start {
        $0.stateDirectory = cluster.directory + "/other"
        $0.gossip.keyFile = key
      }
      try await waitUntil("the other CA is refused") { peer.log.contains("new state_dir") }
      #expect(try await registered(at: mds) == 0)
    }

    @Test(
      "a server with an empty state_dir is recognized by its secrets, and says if they are missing")
    func rebuiltServer() async throws {
      let cluster = try await Cluster.create()
      let secrets = cluster.directory + "/mds.secrets"
      try FileManager.default.createDirectory(atPath: secrets, withIntermediateDirectories: false)
      try await cluster.mds.start()
      let peer = try await cluster.peer.start()
      func smallHandle() async throws -> NfsFh4 {
        try await cluster.stranger.inside {
          try RawClient(to: cluster.mdsNode.address, owner: "client").lookup("small")
        }
      }
      func lists(_ kind: String, _ daemon: Daemon) async throws {
        try await waitUntil(kind) {
          try await daemon.status().problems.contains { $0.kind == kind }
        }
      }
      let handle = try await smallHandle()

      try FileManager.default.moveItem(atPath: secrets, toPath: secrets + ".backup")
      try await lists("certificate_refused", cluster.mds.start { $0.stateDirectory += "-new" })
      try await lists("mds_not_trusted", peer)
      try FileManager.default.moveItem(atPath: secrets + ".backup", toPath: secrets)
      try await lists("secrets_not_copied", cluster.mds.start())
      try await lists("state_restored", cluster.mds.start { $0.stateDirectory += "-empty" })
      try await cluster.waitUntilRegistered(cluster.peer)
      #expect(try await smallHandle() == handle)
    }

    @Test("a rebuilt server keeps refusing a revoked node, and new nodes that use its key")
    func rebuiltWithRevocations() async throws {
      let cluster = try await Cluster.create()
      try FileManager.default.createDirectory(
        atPath: cluster.directory + "/mds.secrets", withIntermediateDirectories: false)
      try await cluster.mds.start()
      let bad = try await RogueMember.join(cluster, name: "bad")
      try await cluster.peer.start()
      let table = cluster.mds.configuration.stateDirectory + "/identities.json"
      let earlier = try Data(contentsOf: URL(filePath: table))
      try await peers("revoke", "bad", in: cluster)

      var mds = try await cluster.mds.start { $0.stateDirectory += "-empty" }
      #expect(try await bad.isAccepted(by: mds) == false)
      await #expect(throws: JoinRefusal1.suspended) { try await RogueMember.join(cluster) }
      try await cluster.waitUntilRegistered(cluster.peer)

      // A table from before the revocation is restored, first in state_dir and then in the copy.
      for folder in [cluster.mds.configuration.stateDirectory, cluster.directory + "/mds.secrets"] {
        await mds.kill()
        try earlier.write(to: URL(filePath: folder + "/identities.json"))
        mds = try await cluster.mds.start()
        #expect(try await bad.isAccepted(by: mds) == false)
      }
      await mds.kill()
      try earlier.dropLast(5).write(
        to: URL(filePath: cluster.directory + "/mds.secrets/identities.json"))
      let refused = try await cluster.mds.run { $0.stateDirectory += "-again" }
      #expect(refused.status == 1 && refused.text.contains("corrupt"), "\(refused.text)")
    }

    @Test("a peer whose identity is unusable accepts no other CA")
    func unusableIdentity() async throws {
      let (cluster, _, _) = try await Cluster.start()
      let cache = cluster.cachePath
      try await waitUntil("it is saved") { try IdentityFile(cacheDirectory: cache)?.issued != nil }
      await cluster.peer.kill()
      let text = try #require(try PrivateFile.read(cache + "/identity"))
      let state = cluster.statePath
      try await cluster.mds.start { $0.stateDirectory = cluster.directory + "/other" }
      for (damaged, complaint) in [
        (String(text.dropLast(100)), "identity_corrupt"), ("other host" + text, "new state_dir"),
        (text.components(separatedBy: "-----BEGIN CERTIFICATE")[0], "identity_corrupt"),
        (text.replacing("PRIVATE KEY", with: "?"), "new state_dir"),
      ] {
        try PrivateFile.write(damaged, to: cache + "/identity")
        #expect(try await cluster.peer.run(until: complaint).text.contains(complaint))
        #expect(try PrivateFile.read(cache + "/identity") == damaged)
      }
      try await cluster.mds.start { $0.stateDirectory = state }
      try await cluster.peer.start { $0.locality.node = "repaired" }
    }

    @Test("a revocation can be repeated after its record is lost, and a lost CA is not replaced")
    func lostState() async throws {
      let (cluster, first) = try await Cluster.startMDS()
      let rogue = try await RogueMember.join(cluster)
      _ = try await first.terminate()
      try FileManager.default.removeItem(atPath: cluster.statePath + "/identities.json")
      let second = try await cluster.mds.start()
      let peer = try await cluster.peer.start()
      try await peers("revoke", "\(rogue.identity.id)", in: cluster)
      try await waitUntil("it is refused") { try await rogue.isAccepted(by: peer) == false }
      _ = try await second.terminate()
      try FileManager.default.removeItem(atPath: cluster.statePath + "/ca.pem")
      await #expect(throws: (any Error).self) { try await cluster.mds.start() }
    }

    @Test("a node with a site certificate can be revoked, even if the MDS has never seen it")
    func siteCertificates() async throws {
      let cluster = try await Cluster.create()
      let pki = TestPKI()
      try cluster.mds.configuration.merge(
        pki.writeSiteFiles(in: cluster.directory, role: .mds, name: "mds"))
      try cluster.peer.configuration.merge(
        pki.writeSiteFiles(in: cluster.directory, role: .peer, name: "peer"))
      let (mds, peer) = (try await cluster.mds.start(), try await cluster.peer.start())
      await #expect(throws: JoinRefusal1.disabled) { try await RogueMember.join(cluster) }
      let rogue = try RogueMember(pki.credentials(name: "unseen"), on: cluster.stranger)
      #expect(try await rogue.isAccepted(by: peer))
      #expect(try await peers("revoke", "unseen", in: cluster).contains("check the name"))
      for daemon in [mds, peer] {
        try await waitUntil("it is refused") { try await rogue.isAccepted(by: daemon) == false }
      }
      try await peers("revoke", cluster.peerNode.address, in: cluster)
      #expect(try await registered(at: mds) == 0)
      try await waitUntil("the peer knows") { try await peer.metric("registered") == 0 }
      try await peers("forget", "peer", in: cluster)
      try await waitUntil("the revocation is lifted") { try await registered(at: mds) == 1 }
    }
  }
}

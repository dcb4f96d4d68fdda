import ClusterWire
import Foundation
import Lab
import NFSv4
import NIOCore
import NodeIdentity
import RawNFS
import Support
import TestPKI
import Testing

extension ProcessTests {
  @Suite("A member that lies about itself", .timeLimit(.minutes(2)))
  struct ImpersonationTests {
    private static func hasLayout(_ client: RawClient) throws -> Bool {
      try client.layout(of: client.open("large")) != nil
    }

    @Test("a member cannot use the ID, name, client ID or session of another")
    func otherMember() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let address = cluster.mdsNode.address
      let victim = try await RogueMember.join(cluster, name: "victim")
      let rogue = try await RogueMember.join(cluster)
      try await cluster.stranger.inside {
        let honest = try victim.client(of: address, owner: "victim")
        let thief = RawClient(try rogue.connect(to: address), sharing: honest)
        #expect(throws: CompoundError.status(.NFS4ERR_BADSESSION, operation: .OP_SEQUENCE)) {
          try thief.compound { _ in }
        }
        #expect(throws: CompoundError.status(.NFS4ERR_BADSESSION, operation: .OP_DESTROY_SESSION)) {
          try thief.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: honest.session.id))
        }
        let reserved = "p2pnfs peer victim/" + String(victim.identity.id.rawValue, radix: 16)
        for owner in ["victim", reserved] {
          #expect(throws: CompoundError.status(.NFS4ERR_CLID_INUSE, operation: .OP_EXCHANGE_ID)) {
            _ = try RawClient(thief.connection, owner: owner, verifier: 2)
          }
        }
        _ = try honest.lookup("large")

        let liar = try rogue.client(of: address)
        var claim = victim.registration()
        #expect(throws: CompoundError.status(.NFS4ERR_PERM, operation: .OP_REGISTER_DS)) {
          try liar.register(claim)
        }
        claim.member = rogue.identity.id.rawValue
        try liar.register(claim)
        // Nothing listens at the address, so the MDS logs the name that it has registered.
        try blockUntil("the log names the certificate's holder") {
          mds.logTail.contains("peer rogue: connection refused")
        }
        withExtendedLifetime(liar) {}
      }
    }

    @Test("a peer makes no call to a member that listens in place of the MDS")
    func metadataServer() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let rogue = try await RogueMember.join(cluster, on: cluster.mdsNode)
      await mds.kill()
      let wasTrusted = Flag()
      let listener = try await rogue.listen { call in
        // CLUSTER_INFO is sent before any certificate is trusted.
        let info = (BlockProtocol.program, BlockProtocol.Procedure.CLUSTER_INFO.rawValue)
        if (call.prog, call.proc) != info { wasTrusted.set() }
        return nil
      }
      defer { listener.close() }
      try await eventually("the peer has tried several times", within: .seconds(60)) {
        listener.endedTLSCount >= 4
      }
      #expect(!wasTrusted.isSet && peer.isRunning, "\(peer.logTail)")
    }

    @Test("a member gets no clients by claiming their node's address or locality")
    func addressAndLocality() async throws {
      let cluster = try await Cluster.create()
      let address = cluster.mdsNode.address
      let victim = cluster.peerNode.address
      let mds = try await cluster.mds.start {
        $0.localities = [victim + "/32": Locality(zone: "z", rack: "r", node: "victim")]
        $0.merge("{placement.max_distance: rack, peer_addresses: [\(victim)/32]}")
      }
      let rogue = try await RogueMember.join(cluster)
      let listener = try await rogue.listen { _ in nil }
      defer { listener.close() }
      // A user of the other node vouches for the address, but has no certificate of this cluster.
      let forged = TestPKI().credentials(name: "rogue", id: rogue.identity.id)
      let accomplice = try await RogueMember(forged, on: cluster.peerNode).listen { _ in nil }
      defer { accomplice.close() }
      let socket = try await cluster.peerNode.connect(to: address, port: 2049)
      try await cluster.stranger.inside {
        let member = try rogue.client(of: address)
        #expect(throws: CompoundError.status(.NFS4ERR_ACCESS, operation: .OP_REGISTER_DS)) {
          try member.register(rogue.registration(at: "10.78.0.1"))
        }
        var claim = rogue.registration(at: victim)
        claim.addrs += rogue.registration().addrs
        claim.zone = Array("z".utf8)
        claim.rack = Array("r".utf8)
        claim.node = Array("victim".utf8)
        let reply = try member.register(claim)
        #expect(reply.zone.isEmpty && reply.rack.isEmpty && reply.node.isEmpty)

        try blockUntil("the MDS has probed the address") { accomplice.endedTLSCount > 0 }
        let local = try RawClient(to: address, owner: "own")
        try blockUntil("its own client gets a layout") { try Self.hasLayout(local) }
        let other = try RawClient(
          RawConnection(descriptor: socket, address: address), owner: "other")
        #expect(try !Self.hasLayout(other))
        withExtendedLifetime(member) {}
      }
      #expect(mds.isRunning)
    }
  }
}

import ClusterRPC
import ClusterWire
import Foundation
import Lab
import NFSServer
import NFSv4
import NIOCore
import NodeIdentity
import ONCRPC
import RPC
import RawNFS
import TestPKI
import Testing

extension ProcessTests {
  @Suite("A host without the cluster's key", .timeLimit(.minutes(2)))
  struct KeylessHostTests {
    /// Checks that a connection is refused every procedure that is reserved for members.
    private static func expectNoMember(_ connection: RawConnection) throws {
      let open: [BlockProtocol.Procedure] = [
        .NULL, .IDENTIFY, .CLIENT_STATUS, .CLUSTER_INFO, .JOIN,
      ]
      for number in UInt32(0)..<64 {
        guard let procedure = BlockProtocol.Procedure(rawValue: number), !open.contains(procedure)
        else { continue }
        #expect(try connection.call(procedure).status == .authError(.AUTH_TOOWEAK), "\(procedure)")
      }
    }

    /// Checks that the client is refused every operation that requires a node certificate.
    private static func expectNothing(_ client: RawClient) throws {
      let handle = try client.lookup("large")
      #expect(throws: CompoundError.status(.NFS4ERR_PERM, operation: .OP_REGISTER_DS)) {
        try client.register(RawClient.registration(at: "10.77.0.3"))
      }
      #expect(throws: CompoundError.status(.NFS4ERR_PERM, operation: .OP_PROXY_OPEN)) {
        try client.perform(PROXY_OPEN.self, client.proxyOpening(handle))
      }
      #expect(try client.fetch(handle, change: 1).status == .authError(.AUTH_TOOWEAK))
      try expectNoMember(client.connection)
      // Ordinary NFS operations still work.
      #expect(try client.read(handle).count == 64)
      let small = try client.lookup("small")
      #expect(try client.read(small) == Array("small".utf8))
    }

    @Test("a client without a node certificate can read files but cannot use any peer operation")
    func noCertificate() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      try await cluster.stranger.inside {
        let tls = try RawConnection.anonymousTLS()
        func connections(to node: Node) throws -> [RawConnection] {
          try [
            RawConnection(to: node.address), RawConnection(to: node.address, tls: tls),
            RawConnection(to: node.address, tls: tls, startTLS: true),
          ]
        }
        for connection in try connections(to: cluster.mdsNode) {
          try Self.expectNothing(try RawClient(connection))
        }
        try connections(to: cluster.peerNode).forEach(Self.expectNoMember)
      }
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("an NFS client's certificate from the cluster's own CA confers no membership")
    func clientCertificate() async throws {
      let cluster = try await Cluster.create()
      let pki = TestPKI()
      let tls = try pki.writeSiteFiles(in: cluster.directory, role: .mds, name: "mds")
      let mds = try await cluster.mds.start { $0.merge(tls) }
      let context = try #require(pki.client().context(for: .callServer))
      try await cluster.stranger.inside {
        let address = cluster.mdsNode.address
        let mount = try RawConnection(to: address, tls: context, startTLS: true)
        try Self.expectNothing(try RawClient(mount, owner: "client"))
        #expect(try RawConnection(to: address, tls: context).isClosedByOtherSide())
      }
      #expect(mds.isRunning)
    }

    @Test("a host with the wrong key gets no certificate")
    func wrongKey() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let wrong = Cluster.otherKey
      await #expect(throws: JoinRefusal1.wrongKey) {
        try await RogueMember.join(cluster, key: wrong)
      }
      // An attacker skips the check of the CA, and tries every code that it can obtain.
      try await cluster.stranger.inside {
        let connection = try RawConnection(
          to: cluster.mdsNode.address, tls: RawConnection.anonymousTLS())
        let right = JoinKeys([Cluster.key])
        let info = try CLUSTER_INFO1res(
          xdr: connection.call(.CLUSTER_INFO, right.codes(.identifier).xdr).results)
        let (key, other) = (NodeKey(), NodeKey())
        func join(_ tokens: KeyCodes1, for digest: [UInt8]) throws -> JOIN1res {
          let arguments = JOIN1args(
            request: try key.signingRequest(), keyDigest: digest, tokens: tokens, name: "thief")
          return try JOIN1res(xdr: connection.call(.JOIN, arguments.xdr).results)
        }
        let stolen = right.codes(.token, other.digest)
        let guessed = JoinKeys([wrong]).codes(.token, key.digest)
        for tokens in [KeyCodes1(), guessed, info.codes, right.codes(.identifier), stolen] {
          #expect(try join(tokens, for: key.digest) == .refused(.wrongKey))
        }
        #expect(try join(stolen, for: other.digest) == .refused(.invalid))
      }
      #expect(mds.isRunning)
    }

    @Test("a certificate authenticates only its connection, not the same session on another one")
    func otherConnection() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let node = try await RogueMember.join(cluster)
      try await cluster.stranger.inside {
        let member = try node.client(of: cluster.mdsNode.address)
        #expect(try member.fetch(member.lookup("large"), change: 1).status == .success)
        try member.register(node.registration())
        let thief = RawClient(try RawConnection(to: cluster.mdsNode.address), sharing: member)
        #expect(throws: CompoundError.status(.NFS4ERR_BADSESSION, operation: .OP_SEQUENCE)) {
          try thief.register(node.registration())
        }
        try Self.expectNoMember(thief.connection)
      }
      #expect(mds.isRunning)
    }

    @Test("a capture of the traffic between members contains no file data")
    func eavesdropping() async throws {
      let cluster = try await Cluster.create()
      // Compression leaves random data as it is.
      try Noise.write(Cluster.largeBytes, seed: 1, to: cluster.exportPath + "/large")
      let mds = try await cluster.mds.start()
      let peer = try await cluster.peer.start()
      var captures: [Capture] = []
      for other in [cluster.mdsNode, cluster.stranger] {
        captures.append(
          try await Capture.start(other.name, on: cluster.peerNode, filter: "host \(other.address)")
        )
      }
      let bytes = try await cluster.stranger.inside {
        let reader = try PeerReader(cluster, owner: "reader")
        // The first READ transfers a range, and the second the whole block.
        let start = try reader.read()
        _ = try reader.read(count: 256 << 10)
        return start
      }
      for capture in captures { #expect(try await capture.stop().dropped == 0) }
      let traffic = try captures.map { try Data(contentsOf: URL(filePath: $0.path)) }
      #expect(traffic[0].count > 256 << 10)
      // The client mounted without TLS, so its traffic shows that the search works.
      let isReadable = traffic.map { $0.range(of: Data(bytes)) != nil }
      #expect(isReadable == [false, true])
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("a peer refuses MDS-only requests, even from an authenticated member")
    func askedOfPeer() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let member = try await RogueMember.join(cluster)
      try await cluster.stranger.inside {
        let connection = try member.connect(to: cluster.peerNode.address)
        let calls: [(BlockProtocol.Procedure, ByteBuffer)] = [
          (.REPORT_CORRUPT, REPORT_CORRUPT1args(member: 5).xdr),
          (.REPORT, REPORT1(json: ByteBuffer()).xdr),
          (.KEEP, KEEP1args(rules: 0, files: []).xdr),
        ]
        for (procedure, body) in calls {
          let reply = try connection.call(procedure, body)
          #expect(reply.status == .garbageArgs, "\(procedure)")
        }
      }
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("an MDS without a cluster key accepts no members")
    func noKey() async throws {
      let (cluster, mds) = try await Cluster.startMDS { $0.gossip.keyFile = nil }
      await #expect(throws: (any Error).self) { try await RogueMember.join(cluster) }
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "stranger")
        try Self.expectNothing(client)
      }
      #expect(mds.isRunning)
    }
  }
}

import Foundation
import Glibc
import Lab
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  /// The `xprtsec` option against a client without TLS that has the address, the name, the
  /// filehandles and the session ID of a client with TLS.
  @Suite("Exports that require TLS", .timeLimit(.minutes(2)))
  struct TransportSecurityTests {
    private static func waitForRefusal(_ body: () throws -> Void) throws {
      try blockUntil("the client is refused") {
        try [.NFS4ERR_ACCESS, .NFS4ERR_PNFS_NO_LAYOUT].contains(nfsStatus(of: body))
      }
    }

    private static func client(of node: Node, usesTLS: Bool) throws -> RawClient {
      try RawClient(to: node.address, owner: "kernel", usesTLS: usesTLS)
    }

    private static func expectSessionIsProtected(_ victim: RawClient, at node: Node) throws {
      let thief = RawClient(try RawConnection(to: node.address), sharing: victim)
      #expect(try nfsStatus { try thief.compound { _ in } } == .NFS4ERR_BADSESSION)
      let bind = BIND_CONN_TO_SESSION4args(
        sessid: victim.session.id, dir: .CDFC4_BACK, useConnInRdmaMode: false)
      let bound = try nfsStatus { try thief.alone(BIND_CONN_TO_SESSION.self, bind) }
      #expect(bound == .NFS4ERR_BADSESSION)
      // Claiming that the client has restarted does not end its session either.
      for owner in ["kernel", "kernel (xprtsec=tls)"] {
        _ = try RawClient(try RawConnection(to: node.address), owner: owner, verifier: 2)
      }
      try victim.compound { _ in }
    }

    @Test("a client without TLS gets no data from the MDS or a data server, and no TLS session")
    func layouts() async throws {
      let cluster = try await Cluster.create()
      try Cluster.large.write(to: URL(fileURLWithPath: cluster.exportPath + "/second"))
      let mds = try await cluster.mds.start { $0.export.overrides = ["xprtsec: [tls]"] }
      let peer = try await cluster.peer.start()
      try await cluster.stranger.inside {
        let reader = try PeerReader(cluster, owner: "kernel", usesTLS: true)
        // The later READs find the grant and the block in RAM.
        for _ in 0..<3 { #expect(try reader.read().count == 64) }
        let file = try reader.atMDS.open("second")
        // A file gets a signed grant only if its access time is up to date.
        #expect(try reader.atMDS.read(file.handle).count == 64)
        let signed = try #require(try reader.atMDS.layout(of: file)).file.handle
        #expect(try reader.atPeer.read(signed, file.stateid).count == 64)

        let atMDS = try Self.client(of: cluster.mdsNode, usesTLS: false)
        #expect(try nfsStatus { try atMDS.open("large") } == .NFS4ERR_ACCESS)
        #expect(try nfsStatus { try atMDS.read(file.handle) } == .NFS4ERR_ACCESS)
        let atPeer = try Self.client(of: cluster.peerNode, usesTLS: false)
        let thief = RawClient(atPeer.connection, sharing: reader.atPeer)
        for (handle, stateid) in [(reader.handle, reader.stateid), (signed, file.stateid)] {
          #expect(try nfsStatus { try atPeer.read(handle, stateid) } == .NFS4ERR_ACCESS)
          #expect(try nfsStatus { try thief.read(handle, stateid) } == .NFS4ERR_BADSESSION)
        }
        try Self.expectSessionIsProtected(reader.atMDS, at: cluster.mdsNode)
        try Self.expectSessionIsProtected(reader.atPeer, at: cluster.peerNode)

        try cluster.mds.reload { $0.export.overrides = ["xprtsec: [mtls]"] }
        try Self.waitForRefusal { _ = try reader.atMDS.read(file.handle) }
        try reader.atMDS.close(file)
        try Self.waitForRefusal { _ = try reader.read() }
      }
      let metrics = try await peer.text("/metrics")
      #expect(metrics.contains("p2pnfs_signed_grants_total 1"))
      #expect(mds.log.contains("audit=transport_refused"))
    }

    @Test("a client without TLS gets nothing that a peer has cached for a mount with TLS")
    func mounts() async throws {
      let (cluster, _, peer) = try await Cluster.start {
        $0.serveMetadata()
        $0.export.overrides = ["xprtsec: [tls, mtls]"]
      }
      @Sendable func lookUp(by client: RawClient) throws -> NfsFh4 {
        try client.lookup("small", in: client.lookup("env"))
      }
      try await eventually("the peer has cached the directory") {
        _ = try? await cluster.peerNode.inside {
          try lookUp(by: RawClient(to: cluster.peerNode.address, usesTLS: true))
        }
        return try await peer.text("/metrics")
          .contains(#"mount_objects_loaded_total{kind="directory"} 1"#)
      }
      try await cluster.peerNode.inside {
        let kernel = try Self.client(of: cluster.peerNode, usesTLS: true)
        let file = try lookUp(by: kernel)
        #expect(try kernel.read(file) == Array("small".utf8))
        for node in [cluster.mdsNode, cluster.peerNode] {
          let plain = try Self.client(of: node, usesTLS: false)
          #expect(try nfsStatus { try plain.lookup("env") } == .NFS4ERR_WRONGSEC)
          #expect(try nfsStatus { try plain.read(file) } == .NFS4ERR_ACCESS)
        }
        try cluster.mds.reload { $0.export.overrides = ["xprtsec: mtls"] }
        try Self.waitForRefusal { _ = try kernel.read(file) }
      }
    }
  }
}

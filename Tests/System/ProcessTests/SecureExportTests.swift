import Foundation
import Glibc
import Lab
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ProcessTests {
  /// The `secure` option against a user on the peer's own host who knows every handle and ID.
  @Suite("Secure exports", .timeLimit(.minutes(2)))
  struct SecureExportTests {
    private static func unprivileged(to node: Node) throws -> RawConnection {
      try RawConnection(to: node.address, fromReservedPort: false)
    }

    private static func expectRefusalsAtMDS(
      _ cluster: Cluster, _ handle: NfsFh4, _ node: RogueMember
    ) throws {
      let user = try RawClient(try unprivileged(to: cluster.mdsNode), owner: "user")
      #expect(try nfsStatus { try user.lookup("large") } == .NFS4ERR_ACCESS)
      #expect(try nfsStatus { try user.read(handle) } == .NFS4ERR_ACCESS)
      // A node certificate exempts its connection, but not the session or the address.
      let member = try node.client(of: cluster.mdsNode.address)
      #expect(try member.read(handle).count == 64)
      #expect(try nfsStatus { try user.read(handle) } == .NFS4ERR_ACCESS)
      let second = RawClient(try unprivileged(to: cluster.mdsNode), sharing: member)
      #expect(try nfsStatus { try second.read(handle) } == .NFS4ERR_BADSESSION)
    }

    private static func expectRefusalsAtPeer(_ cluster: Cluster, _ reader: PeerReader) throws {
      let handle = reader.handle
      let stateid = reader.stateid
      // The later READs find the grant and the block in RAM.
      for _ in 0..<3 { #expect(try reader.read().count == 64) }
      let thief = RawClient(try unprivileged(to: cluster.peerNode), sharing: reader.atPeer)
      #expect(try nfsStatus { try thief.read(handle, stateid) } == .NFS4ERR_BADSESSION)
      for node in [cluster.mdsNode, cluster.peerNode] {
        let restart = try nfsStatus {
          try RawClient(try unprivileged(to: node), owner: "kernel", verifier: 2)
        }
        #expect(restart == .NFS4ERR_CLID_INUSE)
      }
      #expect(try reader.read().count == 64)
    }

    /// An unprivileged connection may use a session that it created, so only the grant protects the
    /// data.
    private static func expectGrantIsNotShared(_ cluster: Cluster) throws {
      let atMDS = try RawClient(to: cluster.mdsNode.address, owner: "shared")
      let file = try atMDS.open("large")
      let routed = try #require(try atMDS.layout(of: file)).file.handle
      let user = try RawClient(try unprivileged(to: cluster.peerNode), owner: "shared")
      let kernel = RawClient(try RawConnection(to: cluster.peerNode.address), sharing: user)
      for _ in 0..<3 { #expect(try kernel.read(routed, file.stateid).count == 64) }
      user.session.slots = kernel.session.slots
      #expect(try nfsStatus { try user.read(routed, file.stateid) } == .NFS4ERR_ACCESS)
    }

    @Test("an unprivileged port gets no data from the MDS or a peer until a reload allows it")
    func unprivilegedPort() async throws {
      let (cluster, mds, peer) = try await Cluster.start()
      let member = try await RogueMember.join(cluster, on: cluster.peerNode)
      try await cluster.peerNode.inside {
        let reader = try PeerReader(cluster, owner: "kernel")
        try Self.expectRefusalsAtMDS(cluster, try reader.atMDS.lookup("large"), member)
        try Self.expectRefusalsAtPeer(cluster, reader)
        try Self.expectGrantIsNotShared(cluster)

        try cluster.mds.reload { $0.export.isSecure = false }
        let user = RawClient(try Self.unprivileged(to: cluster.peerNode), sharing: reader.atPeer)
        func read() throws -> Nfsstat4 {
          try nfsStatus { try user.read(reader.handle, reader.stateid) }
        }
        try blockUntil("the port may use the session") {
          user.session.slots = reader.atPeer.session.slots
          return try nfsStatus { try user.compound { _ in } } == .NFS4_OK
        }
        try blockUntil("the port may read") { try read() == .NFS4_OK }

        try cluster.mds.reload { $0.export.isSecure = true }
        try blockUntil("the peer refuses the port again") {
          try [.NFS4ERR_ACCESS, .NFS4ERR_BADSESSION].contains(read())
        }
      }
      for daemon in [mds, peer] {
        #expect(daemon.log.contains("'secure'"))
        let metrics = try await daemon.text("/metrics")
        #expect(metrics.contains("client_mount_options"))
      }
    }

    @Test("p2pnfs bench uses a reserved port, and explains the error if it cannot bind one")
    func localClient() async throws {
      let (cluster, mds) = try await Cluster.startMDS()
      let bench = "p2pnfs bench read \(cluster.mdsNode.address) /large --seconds 0.1"
      let privileged = try await cluster.stranger.tool(bench)
      #expect(privileged.status == 0, "\(privileged.text)")
      let refused = try await cluster.stranger.tool(
        bench, prefix: ["setpriv", "--bounding-set=-net_bind_service"])
      #expect(refused.status != 0)
      #expect(refused.text.contains("CAP_NET_BIND_SERVICE"), "\(refused.text)")
      #expect(mds.isRunning)
    }
  }
}

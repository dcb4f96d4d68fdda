import Foundation
import Glibc
import Lab
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ServiceTests {
  /// The `secure` option against a user on the peer's own host who knows every handle and ID.
  @Suite("Secure exports", .timeLimit(.minutes(2)))
  struct SecureExportTests {
    private static func unprivileged(to node: Node) throws -> RawConnection {
      try RawConnection(to: node.address, fromReservedPort: false)
    }

    /// Repeats a request until it has the expected status, for at most 30 seconds.
    private static func waitFor(_ expected: Nfsstat4, _ body: () throws -> Void) throws {
      for _ in 0..<300 {
        if try nfsStatus(of: body) == expected { return }
        usleep(100_000)
      }
      throw ProcessTestError("the status never became \(expected)")
    }

    private static func reload(_ mds: Daemon, _ cluster: Cluster, secure: Bool) throws {
      let text = cluster.mds().replacing("pseudo: /\n", with: "pseudo: /\n    secure: \(secure)\n")
      try cluster.write(text, to: cluster.directory + "/mds.yml")
      mds.reload()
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
      let (handle, stateid) = (reader.handle, reader.stateid)
      // The second READ of a cached block takes the inline path.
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
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      let peer = try await cluster.startPeer()
      let member = try await RogueMember.join(cluster, on: cluster.peerNode)
      try await cluster.peerNode.inside {
        let reader = try PeerReader(cluster, owner: "kernel")
        try Self.expectRefusalsAtMDS(cluster, try reader.atMDS.lookup("large"), member)
        try Self.expectRefusalsAtPeer(cluster, reader)
        try Self.expectGrantIsNotShared(cluster)

        try Self.reload(mds, cluster, secure: false)
        let user = RawClient(try Self.unprivileged(to: cluster.peerNode), sharing: reader.atPeer)
        try Self.waitFor(.NFS4_OK) {
          user.session.slots = reader.atPeer.session.slots
          try user.compound { _ in }
        }
        try Self.waitFor(.NFS4_OK) { _ = try user.read(reader.handle, reader.stateid) }

        try Self.reload(mds, cluster, secure: true)
        for _ in 0..<300 {
          let status = try nfsStatus { try user.read(reader.handle, reader.stateid) }
          if status == .NFS4ERR_ACCESS || status == .NFS4ERR_BADSESSION { return }
          usleep(100_000)
        }
        Issue.record("the peer still serves an unprivileged port")
      }
      for daemon in [mds, peer] {
        #expect(try String(contentsOfFile: daemon.logPath, encoding: .utf8).contains("'secure'"))
        let metrics = String(decoding: try await daemon.get("/metrics"), as: UTF8.self)
        #expect(metrics.contains("unprivileged_port"))
      }
      await cluster.close()
    }

    @Test("p2pnfs bench uses a reserved port, and explains the error if it cannot bind one")
    func ownClient() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS()
      func run(_ prefix: [String]) async throws -> Cluster.Ended {
        let command = [
          try Daemon.program("p2pnfs"), "bench", "read", cluster.mdsNode.address, "/large",
          "--seconds", "0.1",
        ]
        return try Cluster.ended(
          try await cluster.stranger.run(
            ["sh", "-c", Cluster.statusAndOutput, "sh"] + prefix + command))
      }
      let privileged = try await run([])
      #expect(privileged.status == 0, "\(privileged.output)")
      let refused = try await run(["setpriv", "--bounding-set=-net_bind_service"])
      #expect(refused.status != 0)
      #expect(refused.output.contains("CAP_NET_BIND_SERVICE"), "\(refused.output)")
      #expect(mds.isRunning)
      await cluster.close()
    }
  }
}

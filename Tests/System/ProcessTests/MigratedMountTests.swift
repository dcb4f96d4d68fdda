import Foundation
import Lab
import NFSClient
import NFSv4
import NIOCore
import RawNFS
import Testing

extension ProcessTests {
  /// Requests from an unprivileged port in a session that was created from a reserved one.
  @Suite("Migrated mounts", .timeLimit(.minutes(2)))
  struct MigratedMountTests {
    private static func connect(_ cluster: Cluster, isReserved: Bool) throws -> RawConnection {
      try RawConnection(to: cluster.mdsNode.address, fromReservedPort: isReserved)
    }

    private static func expectOnlyMetadataExports(_ cluster: Cluster) throws {
      let kernel = try RawClient(try connect(cluster, isReserved: true), owner: "kernel")
      let others = try ["plain", "writable", "insecure"].map {
        ($0, try kernel.open($0 + "/small"))
      }
      let migrated = RawClient(try connect(cluster, isReserved: false), sharing: kernel)
      let file = try migrated.open("env/small")
      #expect(try !migrated.read(file.handle, file.stateid).isEmpty)
      try migrated.close(file)
      for (name, other) in others {
        #expect(try nfsStatus { try migrated.open(name + "/small") } != .NFS4_OK)
        #expect(try nfsStatus { try migrated.read(other.handle) } == .NFS4ERR_ACCESS)
        #expect(try nfsStatus { try migrated.close(other) } == .NFS4ERR_ACCESS)
      }
      let proxy = PROXY_AS4args(address: .unknown, isPrivileged: true)
      #expect(try migrated.compound { $0.append(PROXY_AS.self, proxy) }.status == .NFS4ERR_PERM)
      let control = BACKCHANNEL_CTL4args(cbProgram: 1, secParms: [])
      let controlled = try migrated.compound { $0.append(BACKCHANNEL_CTL.self, control) }
      #expect(controlled.status == .NFS4ERR_ACCESS)
      let bind = BIND_CONN_TO_SESSION4args(
        sessid: kernel.session.id, dir: .CDFC4_BACK, useConnInRdmaMode: false)
      let bound = try nfsStatus { try migrated.alone(BIND_CONN_TO_SESSION.self, bind) }
      let destroy = DESTROY_SESSION4args(sessionid: kernel.session.id)
      let destroyed = try nfsStatus { try migrated.alone(DESTROY_SESSION.self, destroy) }
      #expect([bound, destroyed] == [.NFS4ERR_BADSESSION, .NFS4ERR_BADSESSION])
      // A session from an unprivileged port earns nothing.
      let user = try RawClient(try connect(cluster, isReserved: false), owner: "user")
      #expect(try nfsStatus { try user.read(file.handle) } == .NFS4ERR_ACCESS)
    }

    /// Follows a draining peer's directions and leaves it without closing `small`.
    /// - Returns: the handle of that file.
    private static func leavePeer(_ cluster: Cluster) throws -> NfsFh4 {
      let client = try RawClient(to: cluster.peerNode.address, owner: "holder")
      let (root, file) = (try client.lookup("env"), try client.open("env/small").handle)
      #expect(try nfsStatus { try client.lookup("", in: root) } == .NFS4ERR_MOVED)
      try client.attributes(FATTR4.FS_LOCATIONS, of: root)
      let began = ContinuousClock.now
      try client.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session.id))
      #expect(ContinuousClock.now - began > .seconds(1))
      try client.alone(DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: client.clientid))
      return file
    }

    private static func reopen(_ file: NfsFh4, by client: RawClient) throws -> Nfsstat4 {
      var arguments = client.opening("")
      arguments.claim = .fh
      return try nfsStatus { try client.perform(OPEN.self, arguments, on: file) }
    }

    @Test("a client leaves its peer with an open file and reopens it at the MDS after its removal")
    func openFile() async throws {
      let (cluster, mds, peer) = try await Cluster.start { $0.serveMetadata() }
      let node = peer.node
      try await eventually("the file is open at the peer") {
        try await node.inside {
          let client = try RawClient(to: node.address)
          return (try? client.open("env/small")) != nil
        }
      }
      try await eventually("the MDS keeps the file") {
        try await mds.entries("kept_files") == 1
      }
      try await cluster.peer.command("serve", "off")
      let statuses = try await node.inside { () -> [Nfsstat4] in
        let file = try Self.leavePeer(cluster)
        try FileManager.default.removeItem(atPath: cluster.exportPath + "/small")
        let kernel = try RawClient(try Self.connect(cluster, isReserved: true), owner: "kernel")
        let ordinary = try Self.reopen(file, by: kernel)
        let migrated = RawClient(try Self.connect(cluster, isReserved: false), sharing: kernel)
        return [ordinary, try Self.reopen(file, by: migrated)]
      }
      #expect(statuses == [.NFS4ERR_STALE, .NFS4_OK])
      #expect(mds.isRunning && peer.isRunning)
    }

    @Test("an unprivileged port in the kernel's session reaches only exports with serve.metadata")
    func exports() async throws {
      let cluster = try await Cluster.create()
      let options = [
        "env": "serve: {metadata: true}", "plain": "access: ro", "writable": "access: rw",
        "insecure": "secure: false",
      ]
      let mds = try await cluster.mds.start {
        $0.exports = options.map { name, option in
          Export(path: cluster.exportPath, pseudo: "/" + name, overrides: [option])
        }
      }
      try await cluster.peerNode.inside { try Self.expectOnlyMetadataExports(cluster) }
      #expect(mds.isRunning)
    }
  }
}

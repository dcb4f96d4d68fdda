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
    private static func status(_ body: () throws -> Void) throws -> Nfsstat4 {
      do {
        try body()
        return .NFS4_OK
      } catch CompoundError.status(let status, _) {
        return status
      }
    }

    private static func connect(_ cluster: Cluster, isReserved: Bool) throws -> RawConnection {
      try RawConnection(to: cluster.mdsNode.address, fromReservedPort: isReserved)
    }

    /// Opens the file `small` in an export.
    private static func open(
      in export: String, by client: RawClient
    ) throws -> (handle: NfsFh4, stateid: Stateid4) {
      var results = try client.compound {
        $0.append(PUTROOTFH.self, Void4())
        $0.append(LOOKUP.self, LOOKUP4args(objname: Array(export.utf8)))
        $0.append(OPEN.self, RawClient.open("small", clientid: client.clientid))
        $0.append(GETFH.self, Void4())
      }
      _ = try results.next(PUTROOTFH.self)
      _ = try results.next(LOOKUP.self)
      let stateid = try results.next(OPEN.self).stateid
      return (try results.next(GETFH.self).object.detached(), stateid)
    }

    private static func expectOnlyMetadataExports(_ cluster: Cluster) throws {
      let kernel = try RawClient(try connect(cluster, isReserved: true), owner: "kernel")
      let others = try ["plain", "writable", "insecure"].map { ($0, try open(in: $0, by: kernel)) }
      let migrated = RawClient(try connect(cluster, isReserved: false), sharing: kernel)
      let file = try open(in: "env", by: migrated)
      #expect(try !migrated.read(file.handle, file.stateid).isEmpty)
      try migrated.close(file.handle, file.stateid)
      for (name, other) in others {
        #expect(try status { _ = try open(in: name, by: migrated) } != .NFS4_OK)
        #expect(try status { _ = try migrated.read(other.handle) } == .NFS4ERR_ACCESS)
        #expect(try status { try migrated.close(other.handle, other.stateid) } == .NFS4ERR_ACCESS)
      }
      let proxy = PROXY_AS4args(address: .unknown, isPrivileged: true)
      #expect(try migrated.compound { $0.append(PROXY_AS.self, proxy) }.status == .NFS4ERR_PERM)
      let control = BACKCHANNEL_CTL4args(cbProgram: 1, secParms: [])
      let controlled = try migrated.compound { $0.append(BACKCHANNEL_CTL.self, control) }
      #expect(controlled.status == .NFS4ERR_ACCESS)
      let bind = BIND_CONN_TO_SESSION4args(
        sessid: kernel.session, dir: .CDFC4_BACK, useConnInRdmaMode: false)
      let bound = try status { _ = try migrated.alone(BIND_CONN_TO_SESSION.self, bind) }
      let destroy = DESTROY_SESSION4args(sessionid: kernel.session)
      let destroyed = try status { _ = try migrated.alone(DESTROY_SESSION.self, destroy) }
      #expect([bound, destroyed] == [.NFS4ERR_BADSESSION, .NFS4ERR_BADSESSION])
      // A session from an unprivileged port earns nothing.
      let user = try RawClient(try connect(cluster, isReserved: false), owner: "user")
      #expect(try status { _ = try user.read(file.handle) } == .NFS4ERR_ACCESS)
    }

    /// Follows a draining peer's directions and leaves it without closing `small`.
    /// - Returns: the handle of that file.
    private static func leavePeer(_ cluster: Cluster) throws -> NfsFh4 {
      let client = try RawClient(try RawConnection(to: cluster.peerNode.address), owner: "holder")
      let (root, file) = (try client.lookup("env"), try open(in: "env", by: client).handle)
      let probe = try client.compound {
        $0.append(PUTFH.self, PUTFH4args(object: root))
        $0.append(GETFH.self, Void4())
      }
      #expect(probe.status == .NFS4ERR_MOVED)
      let locations = Bitmap4(attributes: [FATTR4.FS_LOCATIONS])
      _ = try client.compound {
        $0.append(PUTFH.self, PUTFH4args(object: root))
        $0.append(GETATTR.self, GETATTR4args(attrRequest: locations))
      }
      let began = ContinuousClock.now
      _ = try client.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session))
      #expect(ContinuousClock.now - began > .seconds(1))
      _ = try client.alone(DESTROY_CLIENTID.self, DESTROY_CLIENTID4args(clientid: client.clientid))
      return file
    }

    private static func reopen(_ file: NfsFh4, by client: RawClient) throws -> Nfsstat4 {
      var arguments = RawClient.open("", clientid: client.clientid)
      arguments.claim = .fh
      return try client.compound {
        $0.append(PUTFH.self, PUTFH4args(object: file))
        $0.append(OPEN.self, arguments)
      }.status
    }

    @Test("a client leaves its peer with an open file and reopens it at the MDS after its removal")
    func openFile() async throws {
      let cluster = try await Cluster.create()
      let (node, token) = (cluster.peerNode, cluster.directory + "/token")
      try cluster.writeKey(Array(repeating: 7, count: 32), to: token)
      let mds = try await cluster.startMDS(
        cluster.mds().replacing("pseudo: /", with: "pseudo: /env\n    serve: {metadata: true}"))
      let peer = try await cluster.startPeer(cluster.peer(more: "  token_file: \(token)"))
      try await eventually("the file is open at the peer") {
        try await node.inside {
          let client = try RawClient(try RawConnection(to: node.address), owner: "\(UUID())")
          return (try? Self.open(in: "env", by: client)) != nil
        }
      }
      try await eventually("the MDS keeps the file") {
        String(decoding: try await mds.get("/metrics"), as: UTF8.self).contains(#"kept_files"} 1"#)
      }
      _ = try await node.run([
        try Daemon.program("p2pnfs"), "serve", "off", "--admin", "127.0.0.1:9702",
        "--token-file", token,
      ])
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
      await cluster.close()
    }

    @Test("an unprivileged port in the kernel's session reaches only exports with serve.metadata")
    func exports() async throws {
      let cluster = try await Cluster.create()
      let options = [
        "env": "serve: {metadata: true}", "plain": "access: ro", "writable": "access: rw",
        "insecure": "secure: false",
      ]
      let exports = options.map {
        "  - {path: \(cluster.exportPath), pseudo: /\($0), clients: [0.0.0.0/0], \($1)}\n"
      }.joined()
      let mds = try await cluster.startMDS(
        cluster.mds().replacing(/exports:\n(?s).*gossip:/, with: "exports:\n\(exports)gossip:"))
      try await cluster.peerNode.inside { try Self.expectOnlyMetadataExports(cluster) }
      #expect(mds.isRunning)
      await cluster.close()
    }
  }
}

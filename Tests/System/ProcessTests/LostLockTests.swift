import Foundation
import Lab
import NFSv4
import RawNFS
import Support
import Testing

extension ProcessTests {
  @Suite("Lost locks of a peer's mounts", .timeLimit(.minutes(2)))
  struct LostLockTests {
    /// Takes a read lock on /env/small.
    private static func lock(by client: RawClient) throws {
      var results = try client.compound {
        $0.append(PUTROOTFH.self, Void4())
        $0.append(LOOKUP.self, LOOKUP4args(objname: Array("env".utf8)))
        $0.append(OPEN.self, RawClient.open("small", clientid: client.clientid))
        let owner = OpenToLockOwner4(
          openSeqid: 0, openStateid: .current, lockSeqid: 0,
          lockOwner: StateOwner4(clientid: client.clientid, owner: [1]))
        $0.append(
          LOCK.self,
          LOCK4args(
            locktype: .READ_LT, reclaim: false, offset: 0, length: .max, locker: .openOwner(owner)))
      }
      _ = try results.next(PUTROOTFH.self)
      _ = try results.next(LOOKUP.self)
      _ = try results.next(OPEN.self)
      _ = try results.next(LOCK.self)
    }

    @Test("a lock that the MDS does not give back is reported, and its client loses its session")
    func notReclaimed() async throws {
      let cluster = try await Cluster.create()
      func startMDS(state: String) async throws -> Daemon {
        let path = cluster.directory + "/" + state
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        return try await cluster.startMDS(
          cluster.mds(state: path)
            .replacing("pseudo: /\n", with: "pseudo: /env\n    serve: {metadata: true}\n"))
      }
      let mds = try await startMDS(state: "first")
      let peer = try await cluster.startPeer()
      let node = cluster.peerNode
      let hasLock = TableLock(false)
      // The client renews its lease until the peer refuses that.
      async let refusal = node.inside { () -> Nfsstat4? in
        let client = try RawClient(try RawConnection(to: node.address), owner: "holder")
        for _ in 0..<1200 {
          do {
            _ = try client.compound { _ in }
          } catch CompoundError.status(let status, _) {
            return status
          }
          if !hasLock.withLock({ $0 }), (try? Self.lock(by: client)) != nil {
            hasLock.withLock { $0 = true }
          }
          usleep(50_000)
        }
        return nil
      }
      try await eventually("the client has its lock") { hasLock.withLock { $0 } }
      // Without its recovery records, the MDS has no grace period.
      await mds.kill()
      // It keeps its CA and its members, or the peer would not accept it.
      try await cluster.mdsNode.run([
        "sh", "-c", #"cd "$0" && mkdir second && cp -p first/ca.pem first/identities.json second"#,
        cluster.directory,
      ])
      let second = try await startMDS(state: "second")
      let refused = try await refusal
      #expect(refused == .NFS4ERR_BADSESSION)
      let status = String(decoding: try await peer.get("/v1/status"), as: UTF8.self)
      #expect(status.contains("forwarded_lock_lost") && status.contains("no longer has the lock"))
      #expect(second.isRunning)
      #expect(second.isRunning)
      await cluster.close()
    }
  }
}

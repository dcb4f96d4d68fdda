import Foundation
import Lab
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Lost locks of a peer's mounts", .timeLimit(.minutes(2)))
  struct LostLockTests {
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
      let hasLock = Flag()
      // The client renews its lease until the peer refuses that.
      async let refusal = node.inside { () -> Nfsstat4? in
        let client = try RawClient(to: node.address, owner: "holder")
        for _ in 0..<1200 {
          let status = try nfsStatus { try client.compound { _ in } }
          guard status == .NFS4_OK else { return status }
          if !hasLock.isSet, (try? client.lock(client.open("env/small"), .READ_LT)) != nil {
            hasLock.set()
          }
          usleep(50_000)
        }
        return nil
      }
      try await eventually("the client has its lock") { hasLock.isSet }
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
      await cluster.close()
    }
  }
}

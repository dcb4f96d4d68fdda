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
      let (cluster, mds, peer) = try await Cluster.start { $0.serveMetadata() }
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
      let state = cluster.directory + "/second"
      let script = "mkdir \(state); cd \(cluster.statePath); cp -p ca.pem identities.json \(state)"
      try await cluster.mdsNode.run(["sh", "-ec", script])
      let second = try await cluster.mds.start { $0.stateDirectory = state }
      let refused = try await refusal
      #expect(refused == .NFS4ERR_BADSESSION)
      let status = try await peer.text("/v1/status")
      #expect(status.contains("forwarded_lock_lost") && status.contains("no longer has the lock"))
      #expect(second.isRunning)
    }
  }
}

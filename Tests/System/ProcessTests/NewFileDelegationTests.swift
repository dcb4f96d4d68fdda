import Glibc
import Lab
import NFSv4
import RawNFS
import Testing

extension ProcessTests {
  @Suite("Delegations of new files", .timeLimit(.minutes(1)))
  struct NewFileDelegationTests {
    @Test("the OPEN that creates a file grants a read delegation if the client asks for one")
    func created() async throws {
      let (cluster, mds) = try await Cluster.startMDS {
        $0.export.isWritable = true
        $0.export.squash = .none
      }
      try await cluster.stranger.inside {
        let client = try RawClient(to: cluster.mdsNode.address, owner: "creator")
        var open = client.opening("new")
        open.shareAccess = OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_READ_DELEG
        open.openhow = .create(.guarded(Fattr4()))
        let delegation = try client.perform(OPEN.self, open, on: client.lookup("")).delegation
        if case .read = delegation { return }
        Issue.record("\(delegation)")
      }
      #expect(mds.isRunning)
    }

    @Test(
      "an OPEN for writing waits for other clients' read delegations, but not for its own",
      arguments: [(1, Nfsstat4.NFS4_OK), (2, .NFS4ERR_DELAY)])
    func upgrade(holderCount: Int, expected: Nfsstat4) async throws {
      let (cluster, _) = try await Cluster.startMDS {
        $0.export.isWritable = true
        $0.export.squash = .none
      }
      let status = try await cluster.stranger.inside {
        let clients = try (0..<holderCount).map { _ in try RawClient(to: cluster.mdsNode.address) }
        for client in clients {
          var open = client.opening("new")
          open.shareAccess = OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_READ_DELEG
          open.openhow = .create(.unchecked(Fattr4()))
          let delegation = try client.perform(OPEN.self, open, on: client.lookup("")).delegation
          guard case .read = delegation else { throw LabError("\(delegation)") }
        }
        return try nfsStatus { try clients[0].open("new", access: OPEN4.SHARE_ACCESS_BOTH) }
      }
      #expect(status == expected)
    }
  }
}

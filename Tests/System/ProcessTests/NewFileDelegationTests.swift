import Glibc
import NFSv4
import RawNFS
import Testing

extension ServiceTests {
  @Suite("Delegations of new files", .timeLimit(.minutes(1)))
  struct NewFileDelegationTests {
    @Test("the OPEN that creates a file grants a read delegation if the client asks for one")
    func created() async throws {
      let cluster = try await Cluster.create()
      let mds = try await cluster.startMDS(cluster.mds(access: "rw\n    squash: none"))
      try await cluster.stranger.inside {
        let client = try RawClient(try RawConnection(to: cluster.mdsNode.address), owner: "creator")
        var open = RawClient.open("new", clientid: client.clientid)
        open.shareAccess = OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_READ_DELEG
        open.openhow = .create(.guarded(Fattr4()))
        var results = try client.compound {
          $0.append(PUTROOTFH.self, Void4())
          $0.append(OPEN.self, open)
        }
        _ = try results.next(PUTROOTFH.self)
        let delegation = try results.next(OPEN.self).delegation
        if case .read = delegation { return }
        Issue.record("\(delegation)")
      }
      #expect(mds.isRunning)
      await cluster.close()
    }
  }
}

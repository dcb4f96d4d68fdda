import NFSv4
import Testing

@Suite struct BIND_CONN_TO_SESSIONTests {
  private func arguments(
    _ session: Sessionid4, _ dir: ChannelDirFromClient4
  ) -> BIND_CONN_TO_SESSION4args {
    BIND_CONN_TO_SESSION4args(sessid: session, dir: dir, useConnInRdmaMode: false)
  }

  @Test("binding to an unknown session fails with NFS4ERR_BADSESSION")
  func badSession() {
    var table = TestTable()
    #expect(throws: Nfsstat4.NFS4ERR_BADSESSION) {
      try table.table.bindConnToSession(
        arguments(Sessionid4(high: 1, low: 2), .CDFC4_FORE), connection: 1, now: .zero)
    }
  }

  @Test("BIND_CONN_TO_SESSION must be alone in its COMPOUND, even after SEQUENCE")
  func alone() throws {
    let server = TestServer()
    let client = try TestClient(server)
    let bind = arguments(client.session, .CDFC4_FORE_OR_BOTH)
    #expect(status { try client.run(BIND_CONN_TO_SESSION.self, bind) } == .NFS4ERR_NOT_ONLY_OP)
    #expect(throws: Never.self) { try client.alone(BIND_CONN_TO_SESSION.self, bind) }
  }

  @Test("a backchannel connection cannot be rebound to the fore channel only")
  func changed() throws {
    let server = TestServer()
    let client = try TestClient(server)
    func bind(_ dir: ChannelDirFromClient4) -> Nfsstat4 {
      status { try client.alone(BIND_CONN_TO_SESSION.self, arguments(client.session, dir)) }
    }
    #expect(bind(.CDFC4_FORE) == .NFS4ERR_INVAL)
    #expect(bind(.CDFC4_BACK_OR_BOTH) == .NFS4_OK)
    #expect(server.sessions.withTable { $0.hasBackchannel(client.clientid) })
  }

  @Test(
    "the connection is bound to the requested channels",
    arguments: [
      (ChannelDirFromClient4.CDFC4_FORE, ChannelDirFromServer4.CDFS4_FORE, false),
      (.CDFC4_BACK, .CDFS4_BACK, true), (.CDFC4_FORE_OR_BOTH, .CDFS4_BOTH, true),
      (.CDFC4_BACK_OR_BOTH, .CDFS4_BOTH, true),
    ])
  func directions(
    asked: ChannelDirFromClient4, given: ChannelDirFromServer4, hasBackchannel: Bool
  ) throws {
    var table = TestTable()
    let session = try table.client(flags: [], connection: 1)
    let clientid = try #require(table.table.confirmedClients.first?.clientid)
    let resok = try table.table.bindConnToSession(
      arguments(session.sessionid, asked), connection: 2, now: table.now)
    #expect(resok.dir == given)
    #expect(table.table.hasBackchannel(clientid) == hasBackchannel)
    table.table.connectionClosed(2)
    #expect(!table.table.hasBackchannel(clientid))
  }
}

import NFSServer
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import Testing

@Suite struct BACKCHANNEL_CTLTests {
  @Test("BACKCHANNEL_CTL without a usable credential changes nothing")
  func noCredential() throws {
    let server = TestServer()
    let client = try TestClient(server)
    let context = GssCbHandles4(
      service: .RPC_GSS_SVC_NONE, handleFromServer: [1], handleFromClient: [2])
    let arguments = BACKCHANNEL_CTL4args(cbProgram: 5, secParms: [.gss(context)])
    #expect(status { try client.run(BACKCHANNEL_CTL.self, arguments) } == .NFS4ERR_NOENT)
    let ticket = server.sessions.withTable { $0.takeBackSlot(client.clientid) }
    #expect(ticket?.program == 0x4000_0000)
  }

  @Test("the credential is kept if no new one is given")
  func programAlone() throws {
    let server = TestServer()
    let client = try TestClient(server)
    func ticket() -> BackchannelTicket? {
      server.sessions.withTable { $0.takeBackSlot(client.clientid) }
    }
    let before = ticket()
    try client.run(BACKCHANNEL_CTL.self, BACKCHANNEL_CTL4args(cbProgram: 5, secParms: []))
    let after = ticket()
    #expect(after?.program == 5 && after?.credential == before?.credential)
  }

  @Test("callbacks carry the new program and credential")
  func change() throws {
    let server = TestServer()
    let client = try TestClient(server)
    let parms = AuthsysParms(uid: 3, gid: 4)
    try client.run(
      BACKCHANNEL_CTL.self, BACKCHANNEL_CTL4args(cbProgram: 5, secParms: [.sys(parms)]))
    let ticket = server.sessions.withTable { $0.takeBackSlot(client.clientid) }
    #expect(ticket?.program == 5)
    #expect(ticket?.credential == parms.credential)
  }
}

import NFSServer
import NFSSessions
import NFSv4
import Testing

@Suite struct CREATE_SESSIONTests {
  @Test("an unknown client ID fails with NFS4ERR_STALE_CLIENTID")
  func unknownClient() {
    var table = TestTable()
    #expect(throws: Nfsstat4.NFS4ERR_STALE_CLIENTID) { try table.create(.test(42, sequence: 1)) }
  }

  @Test("a sequence ID other than the next or the last is misordered", arguments: [0, 2, .max])
  func misordered(sequence: UInt32) throws {
    var table = TestTable()
    let identity = try table.exchange()
    #expect(throws: Nfsstat4.NFS4ERR_SEQ_MISORDERED) {
      try table.create(.test(identity.clientid, sequence: sequence))
    }
    #expect(throws: Never.self) { try table.create(.test(identity.clientid, sequence: 1)) }
  }

  @Test("a retry returns the same session and does not create another")
  func replay() throws {
    var table = TestTable()
    let identity = try table.exchange()
    let arguments = CREATE_SESSION4args.test(identity.clientid, sequence: identity.sequenceid)
    let one = try table.create(arguments)
    #expect(try table.create(arguments, connection: 2) == one)
    #expect(table.table.sessionCount == 1)
    let next = try table.create(.test(identity.clientid, sequence: 2))
    #expect(next.sessionid != one.sessionid)
    #expect(throws: Nfsstat4.NFS4ERR_SEQ_MISORDERED) { try table.create(arguments) }
  }

  @Test("unusably small channel limits are refused, and a retry gets the same error")
  func tooSmall() throws {
    let changes: [(inout ChannelAttrs4) -> Void] = [
      { $0.maxrequestsize = 87 }, { $0.maxresponsesize = 79 }, { $0.maxoperations = 0 },
      { $0.maxrequests = 0 },
    ]
    for change in changes {
      var table = TestTable()
      let identity = try table.exchange()
      var arguments = CREATE_SESSION4args.test(identity.clientid, sequence: 1)
      change(&arguments.foreChanAttrs)
      for _ in 0..<2 {
        #expect(throws: Nfsstat4.NFS4ERR_TOOSMALL) { try table.create(arguments) }
      }
      #expect(table.table.sessionCount == 0)
      #expect(table.table.confirmedClients.isEmpty)
      #expect(throws: Never.self) { try table.create(.test(identity.clientid, sequence: 2)) }
    }
  }

  @Test("a session that fits only a lone SEQUENCE is accepted, and larger replies are refused")
  func smallest() throws {
    let client = try TestClient(TestServer(), maxResponseBytes: 80)
    #expect(status { _ = try client.flags() } == .NFS4_OK)
    #expect(try client.compound { $0.append(PUTROOTFH.self, Void4()) }.status != .NFS4_OK)
    var arguments = CREATE_SESSION4args.test(client.clientid, sequence: 2)
    arguments.foreChanAttrs.maxrequestsize = 88
    arguments.foreChanAttrs.maxoperations = 1
    #expect(status { try client.alone(CREATE_SESSION.self, arguments) } == .NFS4_OK)
  }

  @Test("a backchannel that is too small for any call is refused")
  func backchannelTooSmall() throws {
    let changes: [(inout ChannelAttrs4) -> Void] = [
      { $0.maxrequestsize = 95 }, { $0.maxresponsesize = 75 }, { $0.maxoperations = 1 },
    ]
    for change in changes {
      var table = TestTable()
      var arguments = CREATE_SESSION4args.test(try table.exchange().clientid, sequence: 1)
      change(&arguments.backChanAttrs)
      #expect(throws: Nfsstat4.NFS4ERR_TOOSMALL) { try table.create(arguments) }
    }
  }

  @Test("a backchannel that is too small for this server's callbacks is not used")
  func noRoomForCallbacks() throws {
    let changes: [(inout ChannelAttrs4) -> Void] = [
      { $0.maxrequestsize = 511 }, { $0.maxresponsesize = 255 },
    ]
    for change in changes {
      var table = TestTable()
      let identity = try table.exchange()
      var arguments = CREATE_SESSION4args.test(identity.clientid, sequence: 1)
      change(&arguments.backChanAttrs)
      #expect(try table.create(arguments).flags == [])
      #expect(!table.table.hasBackchannel(identity.clientid))
    }
  }

  @Test("flags that do not exist are refused")
  func badFlags() throws {
    var table = TestTable()
    let identity = try table.exchange()
    #expect(throws: Nfsstat4.NFS4ERR_INVAL) {
      try table.create(
        .test(identity.clientid, sequence: 1, flags: CreateSession4Flags(rawValue: 8)))
    }
  }

  @Test("another principal cannot confirm a client ID")
  func otherPrincipal() throws {
    var table = TestTable()
    let identity = try table.exchange(uid: 1)
    #expect(throws: Nfsstat4.NFS4ERR_CLID_INUSE) {
      try table.create(.test(identity.clientid, sequence: 1), uid: 2)
    }
    #expect(throws: Never.self) { try table.create(.test(identity.clientid, sequence: 1), uid: 1) }
  }

  @Test("another principal can create a further session for a confirmed client ID")
  func otherPrincipalLater() throws {
    var table = TestTable()
    let identity = try table.exchange(uid: 1)
    _ = try table.create(.test(identity.clientid, sequence: 1), uid: 1)
    _ = try table.create(.test(identity.clientid, sequence: 2), uid: 2)
    #expect(table.table.sessionCount == 2)
  }

  @Test("the negotiated limits exceed neither the client's request nor the server's limits")
  func negotiation() throws {
    var table = TestTable()
    let identity = try table.exchange()
    var arguments = CREATE_SESSION4args.test(identity.clientid, sequence: 1)
    arguments.flags = [.PERSIST, .CONN_BACK_CHAN]
    arguments.foreChanAttrs.maxrequestsize = .max
    arguments.foreChanAttrs.maxresponsesize = 2000
    arguments.foreChanAttrs.maxoperations = .max
    arguments.foreChanAttrs.maxrequests = .max
    let resok = try table.create(arguments)
    let limits = SessionLimits()
    #expect(resok.foreChanAttrs.maxrequestsize == limits.maxRequestBytes)
    #expect(resok.foreChanAttrs.maxresponsesize == 2000)
    #expect(resok.foreChanAttrs.maxoperations == limits.maxOperations)
    #expect(resok.foreChanAttrs.maxrequests == limits.maxSlots)
    #expect(resok.backChanAttrs == arguments.backChanAttrs)
    #expect(resok.flags == .CONN_BACK_CHAN)
    #expect(resok.sequence == 1)
  }

  @Test(
    "a far host gets more slots than it asks for, unless it asks for few",
    arguments: [(true, 64, 256), (true, 8, 8), (false, 64, 64)] as [(Bool, UInt32, UInt32)])
  func farSlots(isFar: Bool, wanted: UInt32, granted: UInt32) throws {
    var table = TestTable()
    table.table.setFar(isFar, host: [10, 0, 0, 1])
    var arguments = CREATE_SESSION4args.test(try table.exchange().clientid, sequence: 1)
    arguments.foreChanAttrs.maxrequests = wanted
    #expect(try table.create(arguments).foreChanAttrs.maxrequests == granted)
  }

  @Test("a backchannel needs a credential flavor that the server supports")
  func callbackCredential() throws {
    var table = TestTable()
    let identity = try table.exchange()
    var arguments = CREATE_SESSION4args.test(identity.clientid, sequence: 1)
    arguments.secParms = [
      .gss(GssCbHandles4(service: .RPC_GSS_SVC_NONE, handleFromServer: [], handleFromClient: []))
    ]
    #expect(try table.create(arguments).flags == [])
    #expect(!table.table.hasBackchannel(identity.clientid))
  }

  @Test("the number of sessions per client is limited")
  func sessionLimit() throws {
    var table = TestTable()
    let identity = try table.exchange()
    for sequence in 1...UInt32(SessionLimits().sessionsPerClient) {
      _ = try table.create(.test(identity.clientid, sequence: sequence))
    }
    #expect(throws: Nfsstat4.NFS4ERR_NOSPC) {
      try table.create(.test(identity.clientid, sequence: 17))
    }
  }
}

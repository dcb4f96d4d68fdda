import NFSServer
import NFSv4
import NIOCore
import Testing
import VFS

/// COMPOUND framing (RFC 8881 §2.6, §16.2).
@Suite struct SessionServiceTests {
  private let server = TestServer()

  private func reply(_ client: TestClient, _ arguments: ByteBuffer) -> ByteBuffer? {
    server.reply(arguments, caller: client.caller, connection: client.connection)
  }

  /// Runs a COMPOUND outside a session and returns its results.
  private func outside(_ build: (inout CompoundBuilder) -> Void) throws -> CompoundResults {
    var builder = CompoundBuilder(tag: [1, 2, 3], minorversion: 1)
    build(&builder)
    let reply = server.reply(
      builder.finish(), caller: Caller(principal: .none, address: [], isPrivileged: true),
      connection: 99)
    return try CompoundResults(try #require(reply))
  }

  @Test("every SEQUENCE renews the lease")
  func renewal() throws {
    let server = TestServer()
    let client = try TestClient(server)
    for _ in 0..<3 {
      server.pass(.seconds(80))
      server.sessions.expire()
      #expect(try client.flags() == [])
    }
    server.pass(.seconds(91))
    server.sessions.expire()
    #expect(server.droppedClients == [client.clientid])
    #expect(status { _ = try client.flags() } == .NFS4ERR_BADSESSION)
  }

  @Test("a malformed COMPOUND header is rejected as garbage")
  func garbage() {
    let caller = Caller(principal: .none, address: [], isPrivileged: true)
    for bytes: [UInt8] in [
      [], [0, 0, 0, 0], [255, 255, 255, 255, 0, 0, 0, 1, 0, 0, 0, 0],
      // The header declares one operation, but none follows.
      [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1],
      [0, 0, 0, 0, 0, 0, 0, 1, 255, 255, 255, 255],
    ] {
      #expect(server.reply(ByteBuffer(bytes: bytes), caller: caller, connection: 9) == nil)
    }
  }

  @Test(
    "other minor versions get NFS4ERR_MINOR_VERS_MISMATCH and no results", arguments: [0, 3, .max])
  func minorVersions(version: UInt32) throws {
    var builder = CompoundBuilder(tag: [7], minorversion: version)
    builder.append(PUTROOTFH.self, Void4())
    let reply = server.reply(
      builder.finish(), caller: Caller(principal: .none, address: [], isPrivileged: true),
      connection: 9)
    #expect(
      reply == ByteBuffer(bytes: [0, 0, 0x27, 0x25, 0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0]))
  }

  @Test("an empty COMPOUND succeeds and echoes its tag")
  func empty() throws {
    let results = try outside { _ in }
    #expect(results.status == .NFS4_OK && results.count == 0)
    #expect(results.tag == ByteBuffer(bytes: [1, 2, 3]))
    try results.finish()
  }

  @Test("operations that need a session are refused outside of one")
  func outsideSession() throws {
    var results = try outside {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(GETFH.self, Void4())
    }
    #expect(results.status == .NFS4ERR_OP_NOT_IN_SESSION && results.count == 1)
    #expect(status { _ = try results.next(PUTROOTFH.self) } == .NFS4ERR_OP_NOT_IN_SESSION)
    try results.finish()
  }

  @Test("an operation that needs no session must be the only one in its COMPOUND")
  func notOnly() throws {
    let owner = ClientOwner4(verifier: 1, ownerid: [1])
    let results = try outside {
      $0.append(EXCHANGE_ID.self, .test(owner))
      $0.append(EXCHANGE_ID.self, .test(owner))
    }
    #expect(results.status == .NFS4ERR_NOT_ONLY_OP && results.count == 1)
    #expect(server.sessions.withTable { $0.clientCount } == 0)
  }

  @Test("SEQUENCE is allowed only as the first operation")
  func sequencePosition() throws {
    let client = try TestClient(server)
    var results = try client.compound {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(
        SEQUENCE.self,
        SEQUENCE4args(
          sessionid: client.session, sequenceid: 9, slotid: 0, highestSlotid: 0, cachethis: false))
    }
    _ = try results.next(PUTROOTFH.self)
    #expect(status { _ = try results.next(SEQUENCE.self) } == .NFS4ERR_SEQUENCE_POS)
  }

  @Test("an unknown operation gets OP_ILLEGAL after the preceding ones have run")
  func unknown() throws {
    let client = try TestClient(server)
    for number: UInt32 in [0, 1, 2, 76, 10044, 0x5032_5007, .max] {
      var request = client.request {
        $0.append(PUTROOTFH.self, Void4())
        $0.append(GETFH.self, Void4())
      }
      // The last operation has no arguments, so its number is the last word.
      request.setInteger(number, at: request.writerIndex - 4)
      var results = try CompoundResults(try #require(reply(client, request)))
      #expect(results.status == .NFS4ERR_OP_ILLEGAL && results.count == 3)
      _ = try results.next(SEQUENCE.self)
      _ = try results.next(PUTROOTFH.self)
      #expect(status { _ = try results.next(GETFH.self) } == .NFS4ERR_OP_ILLEGAL)
      try results.finish()
    }
  }

  @Test("operations of minor version 2 do not exist in minor version 1")
  func laterOperations() throws {
    let client = try TestClient(server)
    let object = server.tree.add("file")
    let seek = SEEK4args(stateid: .anonymous, offset: 0, what: .NFS4_CONTENT_DATA)
    #expect(status { try client.run(SEEK.self, seek, on: object) } == .NFS4_OK)
    client.minorversion = 1
    #expect(status { try client.run(SEEK.self, seek, on: object) } == .NFS4ERR_OP_ILLEGAL)
  }

  @Test(
    "an operation that is optional or belongs to NFSv4.0 gets NOTSUPP and ends the COMPOUND",
    arguments: [
      NfsOpnum4.OP_COPY_NOTIFY, .OP_DELEGPURGE, .OP_GET_DIR_DELEGATION, .OP_GETDEVICELIST,
      .OP_OPENATTR, .OP_WRITE_SAME,
      .OP_IO_ADVISE, .OP_LAYOUTERROR, .OP_LAYOUTSTATS, .OP_OFFLOAD_CANCEL, .OP_OFFLOAD_STATUS,
      .OP_OPEN_CONFIRM, .OP_RELEASE_LOCKOWNER, .OP_RENEW,
      .OP_SETCLIENTID, .OP_SETCLIENTID_CONFIRM,
    ])
  func unsupported(opnum: NfsOpnum4) throws {
    let client = try TestClient(server)
    let request = client.request {
      $0.append(bare: opnum)
      $0.append(PUTROOTFH.self, Void4())
    }
    let results = try CompoundResults(try #require(reply(client, request)))
    #expect(results.status == .NFS4ERR_NOTSUPP && results.count == 2)
  }

  @Test("truncated arguments get BADXDR after the preceding operations have run")
  func truncated() throws {
    let client = try TestClient(server)
    let whole = client.request {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(LOOKUP.self, LOOKUP4args(objname: Array("name".utf8)))
    }
    var request = ByteBuffer(bytes: whole.readableBytesView.dropLast(4))
    var results = try CompoundResults(try #require(reply(client, request)))
    #expect(results.status == .NFS4ERR_BADXDR && results.count == 3)
    _ = try results.next(SEQUENCE.self)
    _ = try results.next(PUTROOTFH.self)
    #expect(status { _ = try results.next(LOOKUP.self) } == .NFS4ERR_BADXDR)
    // The header declares three operations, but only two follow.
    request = client.request {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(GETFH.self, Void4())
    }
    request.moveWriterIndex(to: request.writerIndex - 4)
    results = try CompoundResults(try #require(reply(client, request)))
    #expect(results.status == .NFS4ERR_BADXDR && results.count == 3)
  }

  @Test("every truncated request gets a reply or is garbage, and the session stays usable")
  func everyTruncation() throws {
    let client = try TestClient(server)
    let object = server.tree.add("file")
    for count in 0... {
      let whole = client.request {
        $0.append(PUTFH.self, PUTFH4args(object: object.handle))
        $0.append(OPEN.self, .test())
        $0.append(READ.self, READ4args(stateid: .current, offset: 0, count: 10))
      }
      guard count < whole.readableBytes else {
        _ = reply(client, whole)
        break
      }
      let cut = ByteBuffer(bytes: whole.readableBytesView.prefix(count))
      // A request that was truncated within SEQUENCE did not consume the slot's sequence ID.
      if reply(client, cut) == nil || count < 12 + 4 + 32 { _ = reply(client, whole) }
    }
    #expect(try client.flags() == [])
  }

  @Test("a result that does not fit the reply is discarded and replaced by REP_TOO_BIG")
  func replyTooBig() throws {
    let client = try TestClient(server, maxResponseBytes: 600)
    let mask = Bitmap4(attributes: [0, 1, 3, 4, 8, 10, 20, 30, 31, 33, 75, 79])
    var results = try client.compound {
      $0.append(PUTROOTFH.self, Void4())
      for _ in 0..<6 { $0.append(GETATTR.self, GETATTR4args(attrRequest: mask)) }
    }
    #expect(results.status == .NFS4ERR_REP_TOO_BIG)
    _ = try results.next(PUTROOTFH.self)
    var ran = 0
    let last = status {
      while true {
        _ = try results.next(GETATTR.self)
        ran += 1
      }
    }
    #expect(last == .NFS4ERR_REP_TOO_BIG && ran > 0 && ran < 6)
    try results.finish()
  }

  @Test("a retry gets the original reply byte for byte, and nothing runs twice")
  func exactlyOnce() throws {
    let client = try TestClient(server)
    let object = server.tree.add("file")
    let request = client.request(cachethis: true) {
      $0.append(PUTFH.self, PUTFH4args(object: object.handle))
      $0.append(OPEN.self, .test())
    }
    let first = try #require(reply(client, request))
    let other = server.newConnection()
    #expect(server.reply(request, caller: client.caller, connection: other) == first)
    #expect(server.operations.counters.openCount == 1)
    server.sessions.withTable { _ = $0.connectionClosed(client.connection) }
    #expect(server.reply(request, caller: client.caller, connection: other) == first)
  }

  @Test("a retry of an uncached request fails after SEQUENCE; SEQUENCE alone succeeds")
  func uncachedRetry() throws {
    let client = try TestClient(server)
    let request = client.request { $0.append(PUTROOTFH.self, Void4()) }
    _ = reply(client, request)
    var results = try CompoundResults(try #require(reply(client, request)))
    _ = try results.next(SEQUENCE.self)
    #expect(status { _ = try results.next(PUTROOTFH.self) } == .NFS4ERR_RETRY_UNCACHED_REP)
    let alone = client.request { _ in }
    _ = reply(client, alone)
    #expect(try CompoundResults(try #require(reply(client, alone))).status == .NFS4_OK)
  }

  @Test("a reply too large to cache becomes REP_TOO_BIG_TO_CACHE, which is cached")
  func tooLargeToKeep() throws {
    let client = try TestClient(server)
    let object = server.tree.add("file", content: Array(repeating: 7, count: 8000))
    let request = client.request(cachethis: true) {
      $0.append(PUTFH.self, PUTFH4args(object: object.handle))
      $0.append(READ.self, READ4args(stateid: .anonymous, offset: 0, count: 8000))
      $0.append(GETFH.self, Void4())
    }
    let first = try #require(reply(client, request))
    var results = try CompoundResults(first)
    #expect(results.status == .NFS4ERR_REP_TOO_BIG_TO_CACHE && results.count == 3)
    _ = try results.next(SEQUENCE.self)
    _ = try results.next(PUTFH.self)
    #expect(status { _ = try results.next(READ.self) } == .NFS4ERR_REP_TOO_BIG_TO_CACHE)
    #expect(reply(client, request) == first)
    // An uncached reply may be as large as the session allows.
    let read = try client.compound {
      $0.append(PUTFH.self, PUTFH4args(object: object.handle))
      $0.append(READ.self, READ4args(stateid: .anonymous, offset: 0, count: 8000))
    }
    #expect(read.status == .NFS4_OK)
  }

  @Test("an operation whose reply could not be cached does not run", arguments: 80...400)
  func notBegun(keptBytes: Int) throws {
    let client = try TestClient(server, maxCachedResponseBytes: UInt32(keptBytes))
    let object = server.tree.add("file")
    let request = client.request(cachethis: true) {
      $0.append(PUTFH.self, PUTFH4args(object: object.handle))
      $0.append(OPEN.self, .test())
    }
    let results = try CompoundResults(try #require(reply(client, request)))
    let opens = server.operations.counters.openCount
    if opens == 0 {
      #expect(results.status == .NFS4ERR_REP_TOO_BIG_TO_CACHE)
    } else {
      #expect(opens == 1 && results.status == .NFS4_OK)
    }
    #expect((opens == 1) == (keptBytes >= 36 + 44 + 8 + 160))
  }

  @Test("a session too small to cache a reply rejects cachethis without using the slot")
  func keepsNothing() throws {
    for keptBytes: UInt32 in [0, 79] {
      let client = try TestClient(server, maxCachedResponseBytes: keptBytes)
      let request = client.request(cachethis: true) { $0.append(PUTROOTFH.self, Void4()) }
      let results = try CompoundResults(try #require(reply(client, request)))
      #expect(results.status == .NFS4ERR_REP_TOO_BIG_TO_CACHE && results.count == 1)
      // The slot still expects the same sequence ID.
      var again = request
      again.setInteger(UInt32(0), at: again.writerIndex - 8)
      #expect(try CompoundResults(try #require(reply(client, again))).status == .NFS4_OK)
    }
  }

  @Test("a retry by another principal fails with NFS4ERR_SEQ_FALSE_RETRY")
  func falseRetry() throws {
    let client = try TestClient(server)
    let request = client.request(cachethis: true) { $0.append(PUTROOTFH.self, Void4()) }
    _ = reply(client, request)
    let other = Caller(principal: sys(1), address: client.caller.address, isPrivileged: true)
    let answer = server.reply(request, caller: other, connection: client.connection)
    #expect(try CompoundResults(try #require(answer)).status == .NFS4ERR_SEQ_FALSE_RETRY)
  }
}

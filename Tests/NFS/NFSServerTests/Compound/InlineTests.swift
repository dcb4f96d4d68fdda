import NFSServer
import NFSv4
import NIOCore
import ONCRPC
import Testing

@Suite struct InlineTests {
  private let server = TestServer()
  private let client: TestClient

  init() throws {
    client = try TestClient(server)
  }

  /// Returns whether a whole COMPOUND, on one object or none, can run inline on an event loop.
  private func isDoneAtOnce(
    _ client: TestClient, _ object: MemoryTree.Object?,
    readsLarge: Bool = false, _ build: (inout CompoundBuilder) -> Void
  ) throws -> Bool {
    let request = client.request { builder in
      if let object { builder.append(PUTFH.self, PUTFH4args(object: object.handle)) }
      build(&builder)
    }
    var work = try #require(server.begin(request, client))
    let isDone = server.operations.advanceInline(&work, readsLarge: readsLarge)
    if !isDone { _ = server.operations.advance(&work, mayWait: false) }
    #expect(try CompoundResults(server.end(work)).status == .NFS4_OK)
    return isDone
  }

  @Test("operations that only read memory run inline, and those that change state do not")
  func kinds() throws {
    let file = server.tree.add("f", content: Array("content".utf8))
    let open = try client.open(file)
    let read = READ4args(stateid: open.stateid, offset: 0, count: 4096)
    #expect(try isDoneAtOnce(client, file) { $0.append(READ.self, read) })
    #expect(
      try isDoneAtOnce(client, file) {
        $0.append(GETATTR.self, GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.SIZE])))
      })
    #expect(
      try isDoneAtOnce(client, MemoryTree.rootObject) {
        $0.append(LOOKUP.self, LOOKUP4args(objname: Array("f".utf8)))
      })
    server.tree.add("unused")
    server.tree.change(MemoryTree.rootObject) { $0.mode = 0o777 }
    #expect(
      try !isDoneAtOnce(client, MemoryTree.rootObject) {
        $0.append(REMOVE.self, REMOVE4args(target: Array("unused".utf8)))
      })
  }

  @Test("a READ under a delegation, and the COMPOUND that returns it, run inline")
  func delegated() throws {
    try server.addPeer()
    let file = server.tree.add("f")
    let open = try client.open(file, access: 1 | OPEN4.extendedShareAccessBits)
    let delegation = try #require(open.delegationStateid)
    let read = READ4args(stateid: delegation, offset: 0, count: 4096)
    for uid: UInt32 in [1000, 7] {
      client.caller.principal = sys(uid)
      #expect(try isDoneAtOnce(client, file) { $0.append(READ.self, read) })
    }
    let layout = LayoutreturnFile4(
      offset: 0, length: .max, stateid: try client.layout(file, delegation).stateid,
      body: ByteBuffer())
    var times = FileAttributes()
    times.timeDelegAccess = Nfstime4(seconds: 1, nseconds: 0)
    let isDone = try isDoneAtOnce(client, file) {
      $0.append(
        LAYOUTRETURN.self,
        LAYOUTRETURN4args(
          reclaim: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_READ,
          layoutreturn: .file(layout)))
      $0.append(SETATTR.self, SETATTR4args(stateid: delegation, objAttributes: Fattr4(times)))
      $0.append(DELEGRETURN.self, DELEGRETURN4args(delegStateid: delegation))
    }
    #expect(isDone)
  }

  @Test("an operation that would block has no effect inline, and runs on a worker thread")
  func blocked() throws {
    let file = server.tree.add("f", content: Array("content".utf8))
    let open = try client.open(file)
    server.tree.isAtHand.store(false, ordering: .relaxed)
    let read = READ4args(stateid: open.stateid, offset: 0, count: 4096)
    #expect(try !isDoneAtOnce(client, file) { $0.append(READ.self, read) })
    #expect(try client.run(READ.self, read, on: file).data.map(\.readableBytes) == [7])
  }

  @Test("a large READ runs inline only if large inline reads are allowed")
  func large() throws {
    let file = server.tree.add("f", content: Array(repeating: 7, count: 300_000))
    let read = READ4args(stateid: try client.open(file).stateid, offset: 0, count: 256 << 10)
    for readsLarge in [false, true] {
      let isDone = try isDoneAtOnce(client, file, readsLarge: readsLarge) {
        $0.append(READ.self, read)
      }
      #expect(isDone == readsLarge)
    }
  }

  @Test("a large READ of a cached file with uncached data completes on a worker thread")
  func largeFromDisk() throws {
    let content = (0..<300_000).map { UInt8(truncatingIfNeeded: $0 % 251) }
    let file = server.tree.add("f", content: content)
    let read = READ4args(stateid: try client.open(file).stateid, offset: 5, count: 256 << 10)
    server.tree.isContentAtHand.store(false, ordering: .relaxed)
    let request = client.request { builder in
      builder.append(PUTFH.self, PUTFH4args(object: file.handle))
      builder.append(READ.self, read)
    }
    var work = try #require(server.begin(request, client))
    let isDone = server.operations.advanceInline(&work, readsLarge: true)
    #expect(!isDone)
    _ = server.operations.advance(&work, mayWait: false)
    var results = try CompoundResults(server.end(work))
    _ = try results.next(SEQUENCE.self)
    _ = try results.next(PUTFH.self)
    let bytes = try results.next(READ.self).data.flatMap(\.readableBytesView)
    #expect(bytes == Array(content[5..<5 + (256 << 10)]))
  }

  @Test("PROXY_OPEN runs inline, except a data server's first and those for uncached files")
  func proxyOpen() throws {
    let peer = try server.addPeer(uid: 0)
    let file = server.tree.add("f", content: Array("content".utf8))
    let open = try client.open(file)
    let question = PROXY_OPEN4args(
      fh: try client.layout(file, open.stateid).routed(), stateid: open.stateid, access: 1,
      client: client.owner, cred: AuthsysParms(uid: 1000, gid: 1000).credential.xdr,
      from: .tcp("10.0.0.1.3.232"))
    let isDone = {
      try isDoneAtOnce(peer, nil) { $0.append(PROXY_OPEN.self, question) }
    }
    // The first grant must write a recovery record for the data server.
    #expect(try !isDone())
    #expect(try isDone())
    server.tree.isAtHand.store(false, ordering: .relaxed)
    #expect(try !isDone())
  }

  @Test("a large READ is passed to a worker thread by default")
  func largeRead() throws {
    let file = server.tree.add("f", content: Array("content".utf8))
    let open = try client.open(file)
    let read = READ4args(stateid: open.stateid, offset: 0, count: 1 << 20)
    #expect(try !isDoneAtOnce(client, file) { $0.append(READ.self, read) })
  }
}

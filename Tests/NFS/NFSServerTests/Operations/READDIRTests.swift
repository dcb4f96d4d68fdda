import NFSServer
import NFSv4
import NIOCore
import Testing

@Suite struct READDIRTests {
  private let server = TestServer()

  private func list(
    _ client: TestClient, _ object: MemoryTree.Object, cookie: UInt64 = 0, verf: UInt64 = 0,
    dircount: UInt32 = 0, maxcount: UInt32 = 8192, mask: Bitmap4 = Bitmap4(attributes: [20])
  ) throws -> READDIR4resok {
    try client.run(
      READDIR.self,
      READDIR4args(
        cookie: cookie, cookieverf: verf, dircount: dircount, maxcount: maxcount,
        attrRequest: mask), on: object)
  }

  @Test("READDIR rejects a non-directory and bad cookies, verifiers and attributes")
  func refusals() throws {
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let root = try server.tree.root()
    #expect(status { _ = try list(client, file) } == .NFS4ERR_NOTDIR)
    for cookie: UInt64 in [1, 2] {
      #expect(status { _ = try list(client, root, cookie: cookie) } == .NFS4ERR_BAD_COOKIE)
    }
    #expect(status { _ = try list(client, root, verf: 1) } == .NFS4ERR_NOT_SAME)
    let mask = Bitmap4(attributes: [FATTR4.TIME_ACCESS_SET])
    #expect(status { _ = try list(client, root, mask: mask) } == .NFS4ERR_INVAL)
    #expect(status { _ = try list(client, root, maxcount: 20) } == .NFS4ERR_TOOSMALL)
  }

  @Test("an empty directory returns eof and no entries")
  func empty() throws {
    let client = try TestClient(server)
    let resok = try list(client, server.tree.add("dir", .NF4DIR))
    #expect(resok.eof && resok.entries.isEmpty)
  }

  @Test(
    "every entry is returned once and in order, for any limits",
    arguments: [
      (0, 100), (0, 300), (60, 8192), (1, 8192), (0, 8192),
    ] as [(UInt32, UInt32)])
  func pages(dircount: UInt32, maxcount: UInt32) throws {
    let client = try TestClient(server)
    let directory = server.tree.add("dir", .NF4DIR)
    let names = (0..<50).map { "entry-\($0)" }
    for name in names { server.tree.add(name, in: directory.id) }
    var seen: [String] = []
    var cookie: UInt64 = 0
    while true {
      let resok = try list(
        client, directory, cookie: cookie, dircount: dircount, maxcount: maxcount)
      // The limit includes the eight-byte verifier and the last two words.
      #expect(resok.xdr.readableBytes <= maxcount)
      seen += resok.entries.map { String(decoding: $0.name, as: UTF8.self) }
      if resok.eof { break }
      cookie = try #require(resok.entries.last).cookie
    }
    #expect(seen == names)
  }

  @Test("the session's reply size limits the result like maxcount")
  func replySize() throws {
    let client = try TestClient(server, maxResponseBytes: 800)
    let directory = server.tree.add("dir", .NF4DIR)
    for number in 0..<50 { server.tree.add("entry-\(number)", in: directory.id) }
    let resok = try list(client, directory, maxcount: .max)
    #expect(!resok.eof && !resok.entries.isEmpty)
  }

  @Test("a recent listing is served from the cache until it may be out of date")
  func again() throws {
    let (client, other) = (try TestClient(server), try TestClient(server, "other"))
    let directory = server.tree.add("dir", .NF4DIR)
    let file = server.tree.add("file", mode: 0o666, in: directory.id)
    func size(_ client: TestClient) throws -> UInt64? {
      let mask = Bitmap4(attributes: [FATTR4.SIZE])
      let entry = try #require(try list(client, directory, mask: mask).entries.first)
      return try FileAttributes(decoding: entry.attrs).size
    }
    func grow() { server.tree.nodes.withLock { $0[file.id].content.append(0) } }
    #expect(try size(client) == 7)
    grow()
    #expect(try size(client) == 8)
    // A change made outside the server appears once the cached listing is a second old.
    server.tree.listing.withLock { $0.version = 1 }
    #expect(try size(client) == 8)
    grow()
    #expect(try size(other) == 8)
    server.pass(.seconds(1))
    #expect(try size(other) == 9)
    // The directory's version changes.
    grow()
    server.tree.listing.withLock { $0.version = 2 }
    #expect(try size(client) == 10)
    // A client changed the file.
    grow()
    server.tree.listing.withLock { $0.changed = [file.id] }
    #expect(try size(client) == 11)
    grow()
    #expect(try size(client) == 12)
  }

  @Test("without rdattr_error, READDIR waits while a peer may serve an older version")
  func outdatedPeer() throws {
    let peer = try server.addPeer(uid: 0)
    let (reader, other) = (try TestClient(server), try TestClient(server, "other"))
    let file = server.tree.add("file")
    let root = try server.tree.root()
    let open = try reader.open(file).stateid
    try peer.proxyOpen(try reader.layout(file, open).routed(), open, for: reader)
    server.tree.rewrite(file)
    #expect(status { _ = try list(other, root, mask: .bits(FATTR4.SIZE)) } == .NFS4ERR_DELAY)
    server.acknowledge(server.directives())
    #expect(try list(other, root, mask: .bits(FATTR4.SIZE)).entries.count == 1)
  }

  @Test("entries carry the requested attributes, including server-wide ones")
  func attributes() throws {
    let client = try TestClient(server)
    server.tree.add("file")
    let mask = Bitmap4(attributes: [FATTR4.SIZE, FATTR4.LEASE_TIME])
    let entry = try #require(try list(client, try server.tree.root(), mask: mask).entries.first)
    let attributes = try FileAttributes(decoding: entry.attrs)
    #expect(attributes.size == 7 && attributes.leaseTime == TestServer.leaseSeconds)
  }
}

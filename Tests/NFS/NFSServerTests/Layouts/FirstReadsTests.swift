import NFSv4
import NIOCore
import Testing

@testable import NFSServer

@Suite struct FirstReadsTests {
  /// Opens a file as a Linux client does.
  /// - Returns: the `mdsthreshold` below which to read without a layout, and the status of
  ///   LAYOUTGET.
  private func open(
    _ name: String, _ client: TestClient, access: UInt32 = OPEN4.SHARE_ACCESS_READ
  ) throws -> (bytes: UInt64, layout: Nfsstat4) {
    let asked = Bitmap4(attributes: [FATTR4.CHANGE, FATTR4.SIZE, FATTR4.MDSTHRESHOLD])
    var results = try client.compound {
      $0.append(PUTROOTFH.self, Void4())
      $0.append(OPEN.self, .test(access: access, claim: .null(Array(name.utf8))))
      $0.append(GETFH.self, Void4())
      $0.append(GETATTR.self, GETATTR4args(attrRequest: asked))
      $0.append(LAYOUTGET.self, .test(.current))
    }
    _ = try results.next(PUTROOTFH.self)
    _ = try results.next(OPEN.self)
    _ = try results.next(GETFH.self)
    let attributes = try FileAttributes(decoding: results.next(GETATTR.self).objAttributes)
    let hints = try #require(attributes.mdsthreshold?.first)
    #expect(hints.layoutType == Layouttype4.NFSV4_1_FILES.rawValue)
    #expect(hints.hintset == Bitmap4(attributes: [TH4.READ_SIZE, TH4.WRITE_SIZE]))
    #expect(hints.hintlist.dropFirst(8) == [0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff])
    let bytes = hints.hintlist.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    return (bytes, status { _ = try results.next(LAYOUTGET.self) })
  }

  private func server(
    _ change: (inout MetadataPolicy) -> Void = { _ in }
  ) throws -> (TestServer, TestClient) {
    let server = TestServer {
      $0.thresholds.firstReadBytes = 7
      change(&$0)
    }
    try server.addPeer()
    return (server, try TestClient(server))
  }

  @Test("the first client reads a small file at the MDS, and the next one gets a layout")
  func second() throws {
    let (server, client) = try server()
    let file = server.tree.add("file")
    #expect(try open("file", client) == (8, .NFS4ERR_BADLAYOUT))
    let other = try TestClient(server, "other")
    #expect(try open("file", other) == (0, .NFS4_OK))
    #expect(try open("file", client) == (0, .NFS4_OK))
    server.tree.rewrite(file)
    server.pass(.seconds(10))
    #expect(try open("file", TestClient(server, "third")).bytes == 8)
  }

  @Test("large files, empty files and files cached by peers are not kept at the MDS")
  func others() throws {
    let (server, client) = try server()
    server.tree.add("large", content: Array(repeating: 1, count: 8))
    server.tree.add("empty", content: [])
    #expect(try open("large", client) == (0, .NFS4_OK))
    #expect(try open("empty", client).bytes == 0)
    let (warm, reader) = try self.server()
    let file = warm.tree.add("file")
    warm.host.heldFiles.withLock { $0 = [file.handle] }
    #expect(try open("file", reader) == (0, .NFS4_OK))
  }

  @Test("a client that does not request mdsthreshold gets a layout")
  func silent() throws {
    let (server, client) = try server()
    let file = server.tree.add("file")
    let stateid = try client.open(file).stateid
    #expect(throws: Never.self) { try client.layout(file, stateid) }
    let asked = GETATTR4args(attrRequest: Bitmap4(attributes: [FATTR4.MDSTHRESHOLD]))
    // Without an open, the request does not count as a first read.
    try client.run(GETATTR.self, asked, on: file)
    #expect(try open("file", client).bytes == 8)
  }

  @Test("OPEN tells the client the size below which files never get a layout")
  func smallest() throws {
    let (server, client) = try server { $0.thresholds.minFileBytes = 100 }
    server.tree.add("file")
    #expect(try open("file", client) == (100, .NFS4ERR_LAYOUTUNAVAILABLE))
  }

  @Test("a client that opens for writing does not count as the first reader")
  func writer() throws {
    let (server, client) = try server()
    server.tree.add("file", mode: 0o666)
    #expect(try open("file", client, access: OPEN4.SHARE_ACCESS_BOTH).bytes == 0)
    #expect(try open("file", TestClient(server, "reader")).bytes == 8)
  }

  @Test("no first-read threshold is sent when layouts are disabled")
  func withoutPeers() throws {
    let server = TestServer {
      $0.thresholds.firstReadBytes = 7
      $0.grantsLayouts = false
    }
    let client = try TestClient(server)
    server.tree.add("file")
    #expect(try open("file", client) == (0, .NFS4ERR_LAYOUTUNAVAILABLE))
  }

  @Test("mdsthreshold is the same in every operation, except directly after an OPEN")
  func elsewhere() throws {
    let (server, client) = try server { $0.thresholds.minFileBytes = 3 }
    let file = server.tree.add("file")
    let mask = Bitmap4(attributes: [FATTR4.MDSTHRESHOLD])
    var attributes = FileAttributes()
    attributes.mdsthreshold = [.reading(below: 3, type: .NFSV4_1_FILES)]
    let wanted = VERIFY4args(objAttributes: Fattr4(attributes, mask: mask))
    #expect(throws: Never.self) { try client.run(VERIFY.self, wanted, on: file) }
  }

  @Test("first reads go straight to peers for as long as most files have several readers")
  func storm() {
    var reads = FirstReads(limit: 100_000)
    let readHere = { (numbers: [UInt32]) in
      numbers.count { reads.isLikelyOnly(NfsFh4(ByteBuffer(integer: $0)), change: 1) }
    }
    #expect(readHere((0..<1000).flatMap { [$0, $0] }) == 3)
    #expect(readHere(Array(1000..<1255)) == 0)
    #expect(readHere(Array(2000..<2100)) == 100)
  }

  @Test("recent versions are remembered in bounded memory, with few false positives")
  func memory() {
    var reads = FirstReads(limit: 1000)
    let firsts = { (numbers: Range<UInt32>, change: UInt64) in
      numbers.count { reads.isFirst(NfsFh4(ByteBuffer(integer: $0)), change: change) }
    }
    #expect(firsts(0..<3000, 1) > 2900)
    #expect(firsts(2000..<3000, 1) == 0)
    #expect(firsts(0..<900, 1) > 850)
    #expect(firsts(2000..<2100, 2) > 90)
  }
}

import NFSServer
import NFSv4
import NIOCore
import Testing

extension LAYOUTRETURN4args {
  fileprivate static func file(
    _ stateid: Stateid4, offset: UInt64 = 0, length: UInt64 = .max,
    iomode: Layoutiomode4 = .LAYOUTIOMODE4_ANY, type: Layouttype4 = .NFSV4_1_FILES,
    reclaim: Bool = false
  ) -> LAYOUTRETURN4args {
    LAYOUTRETURN4args(
      reclaim: reclaim, layoutType: type, iomode: iomode,
      layoutreturn: .file(
        LayoutreturnFile4(
          offset: offset, length: length, stateid: stateid, body: ByteBuffer())))
  }
}

@Suite struct LAYOUTRETURNTests {
  private let server = TestServer()

  /// Returns a client that holds a layout for a file.
  private func holder() throws -> (TestClient, MemoryTree.Object, held: Stateid4) {
    try server.addPeer()
    let client = try TestClient(server)
    let file = server.tree.add("file")
    return (client, file, try client.layout(file, try client.open(file).stateid).stateid)
  }

  private func giveBack(
    _ client: TestClient, _ arguments: LAYOUTRETURN4args, _ object: MemoryTree.Object
  ) -> Nfsstat4 {
    status { try client.run(LAYOUTRETURN.self, arguments, on: object) }
  }

  @Test("a layout that the client does not hold cannot be returned")
  func refusals() throws {
    try server.addPeer()
    let client = try TestClient(server)
    let other = try TestClient(server, "other")
    let (file, another) = (server.tree.add("file"), server.tree.add("another"))
    let open = try client.open(file).stateid
    let held = try client.layout(file, open).stateid
    let later = Stateid4(seqid: 2, other: held.other)
    #expect(giveBack(client, .file(open), file) == .NFS4ERR_BAD_STATEID)
    #expect(giveBack(client, .file(later), file) == .NFS4ERR_BAD_STATEID)
    #expect(giveBack(client, .file(held), another) == .NFS4ERR_BAD_STATEID)
    #expect(giveBack(other, .file(held), file) == .NFS4ERR_BAD_STATEID)
    let unknown = LAYOUTRETURN4args.file(held, type: .FLEX_FILES)
    #expect(giveBack(client, unknown, file) == .NFS4ERR_UNKNOWN_LAYOUTTYPE)
    #expect(giveBack(client, .file(held, reclaim: true), file) == .NFS4ERR_NO_GRACE)
    #expect(giveBack(client, .file(held, length: 0), file) == .NFS4ERR_INVAL)
    #expect(giveBack(client, .file(held, offset: 2, length: .max - 1), file) == .NFS4ERR_INVAL)
    #expect(server.operations.withState { $0.layouts.count } == 1)
  }

  @Test("a layout is held until all of its byte ranges are returned, in any order")
  func parts() throws {
    let (client, file, first) = try holder()
    var held = first
    func giveBack(_ offset: UInt64, _ length: UInt64) throws -> Stateid4? {
      try client.run(
        LAYOUTRETURN.self, .file(held, offset: offset, length: length), on: file
      ).stateid
    }
    for (offset, length): (UInt64, UInt64) in [(100, 100), (300, .max), (0, 50), (150, 100)] {
      let left = try #require(try giveBack(offset, length))
      #expect(left == Stateid4(seqid: held.seqid + 1, other: held.other))
      held = left
    }
    // A new LAYOUTGET covers the whole file again.
    held = try client.layout(file, held).stateid
    held = try #require(try giveBack(0, 100))
    #expect(try giveBack(100, .max) == nil)
    #expect(server.operations.withState { $0.layouts.count } == 0)
  }

  @Test("after more partial returns than are tracked, a layout lasts until fully returned")
  func manyParts() throws {
    let (client, file, held) = try holder()
    for part in 0..<100 {
      let arguments = LAYOUTRETURN4args.file(held, offset: UInt64(part) * 2, length: 1)
      #expect(try client.run(LAYOUTRETURN.self, arguments, on: file).stateid != nil)
    }
    #expect(try client.run(LAYOUTRETURN.self, .file(held), on: file).stateid == nil)
  }

  @Test("returning RW layouts keeps the read layout but increments its seqid")
  func readWrite() throws {
    let (client, file, held) = try holder()
    let resok = try client.run(
      LAYOUTRETURN.self, .file(held, iomode: .LAYOUTIOMODE4_RW), on: file)
    #expect(resok.stateid == Stateid4(seqid: 2, other: held.other))
    #expect(server.operations.withState { $0.layouts.count } == 1)
  }

  @Test("returning a layout revokes its grants, and the next layout has a new stateid")
  func grants() throws {
    let peer = try server.addPeer()
    let client = try TestClient(server)
    let file = server.tree.add("file")
    let open = try client.open(file).stateid
    let layout = try client.layout(file, open)
    let grant = try peer.proxyOpen(try layout.routed(), open, for: client)
    _ = server.directives()
    #expect(try client.run(LAYOUTRETURN.self, .file(layout.stateid), on: file).stateid == nil)
    guard case .revokeGrants(let revoked) = server.directives().first else {
      Issue.record("no revocation")
      return
    }
    #expect(revoked.stateids == [grant.proxyStateid])
    #expect(giveBack(client, .file(layout.stateid), file) == .NFS4ERR_BAD_STATEID)
    #expect(try client.layout(file, open).stateid.other != layout.stateid.other)
  }

  @Test("LAYOUTRETURN4_ALL returns all of the client's layouts and no others")
  func all() throws {
    try server.addPeer()
    let (client, other) = (try TestClient(server), try TestClient(server, "other"))
    let files = (0..<3).map { server.tree.add("file\($0)") }
    for file in files { try client.layout(file, try client.open(file).stateid) }
    try other.layout(files[0], try other.open(files[0]).stateid)
    let arguments = LAYOUTRETURN4args(
      reclaim: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_ANY, layoutreturn: .all)
    #expect(try client.run(LAYOUTRETURN.self, arguments).stateid == nil)
    #expect(server.operations.withState { $0.layouts.count } == 1)
  }
}

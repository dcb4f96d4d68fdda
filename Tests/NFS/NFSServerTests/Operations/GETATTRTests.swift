import NFSv4
import NIOCore
import Testing

@Suite struct GETATTRTests {
  private let server = TestServer()
  private let client: TestClient
  private let file: MemoryTree.Object

  init() throws {
    client = try TestClient(server)
    file = server.tree.add("file")
  }

  private func attributes(
    _ client: TestClient, _ mask: Bitmap4, _ object: MemoryTree.Object
  ) throws -> FileAttributes {
    let resok = try client.run(GETATTR.self, GETATTR4args(attrRequest: mask), on: object)
    return try FileAttributes(decoding: resok.objAttributes)
  }

  @Test("requesting a write-only attribute fails with NFS4ERR_INVAL")
  func writeOnly() throws {
    let mask = Bitmap4(attributes: [FATTR4.TIME_MODIFY_SET])
    #expect(status { _ = try attributes(client, mask, file) } == .NFS4ERR_INVAL)
    #expect(
      status { try client.run(GETATTR.self, GETATTR4args(attrRequest: Bitmap4(1))) }
        == .NFS4ERR_NOFILEHANDLE)
  }

  @Test("unsupported attributes are omitted, and server-wide attributes are included")
  func local() throws {
    let all = try attributes(
      client,
      Bitmap4(attributes: [
        FATTR4.SUPPORTED_ATTRS, FATTR4.TYPE, FATTR4.SIZE, FATTR4.LEASE_TIME, FATTR4.MAXREAD,
        FATTR4.FS_LAYOUT_TYPES, FATTR4.SUPPATTR_EXCLCREAT, FATTR4.MIMETYPE, FATTR4.RDATTR_ERROR,
      ]), file)
    #expect(all.leaseTime == TestServer.leaseSeconds)
    #expect(all.maxread == 1 << 20)
    #expect(all.fsLayoutTypes == [1])
    let exclusive = try #require(all.suppattrExclcreat)
    #expect(
      exclusive.contains(bit: FATTR4.MODE) && !exclusive.contains(bit: FATTR4.TIME_ACCESS_SET))
    #expect(all.rdattrError == .NFS4_OK)
    #expect(all.type == .NF4REG && all.size == 7)
    let supported = try #require(all.supportedAttrs)
    #expect(supported.contains(bit: FATTR4.FS_LAYOUT_TYPES))
    #expect(FileAttributes.required.isSubset(of: supported))
    #expect(exclusive.isSubset(of: supported))
  }

  @Test("attributes of minor version 2 are unsupported in minor version 1")
  func minorVersions() throws {
    let late = FATTR4.CHANGE_ATTR_TYPE
    let mask = Bitmap4(attributes: [FATTR4.SUPPORTED_ATTRS, late])
    for (minorversion, isKnown) in [(UInt32(2), true), (1, false)] {
      client.minorversion = minorversion
      let told = try attributes(client, mask, file)
      #expect(told.supportedAttrs?.contains(bit: late) == isKnown)
      #expect((told.changeAttrType != nil) == isKnown)
    }
  }

  @Test("a server with layouts disabled reports no layout types and no mdsthreshold")
  func noLayouts() throws {
    let server = TestServer { $0.grantsLayouts = false }
    let client = try TestClient(server)
    let mask = Bitmap4(attributes: [FATTR4.SUPPORTED_ATTRS, FATTR4.FS_LAYOUT_TYPES])
    let reported = try attributes(client, mask, server.tree.add("file"))
    #expect(reported.fsLayoutTypes == [])
    #expect(reported.supportedAttrs?.contains(bit: FATTR4.MDSTHRESHOLD) == false)
  }

  @Test("a delegation's holder sees the delegated version until it returns the delegation")
  func delegated() throws {
    let other = try TestClient(server, "other")
    let mask = Bitmap4(attributes: [FATTR4.CHANGE])
    let before = try attributes(client, mask, file).change
    let held = try #require(try client.open(file).delegationStateid)
    server.tree.rewrite(file)
    let after = try attributes(other, mask, file).change
    #expect(after != before)
    #expect(try attributes(client, mask, file).change == before)
    try client.giveBack(file, held)
    #expect(try attributes(client, mask, file).change == after)
  }

  @Test("a client that returns a lost delegation gets no change attribute in that request")
  func lostDelegation() throws {
    let held = try #require(try client.open(file).delegationStateid)
    let mask = Bitmap4(attributes: [FATTR4.CHANGE, FATTR4.SIZE])
    func attributesAtReturn() throws -> FileAttributes {
      var results = try client.compound {
        $0.append(PUTFH.self, PUTFH4args(object: file.handle))
        $0.append(GETATTR.self, GETATTR4args(attrRequest: mask))
        $0.append(DELEGRETURN.self, DELEGRETURN4args(delegStateid: held))
      }
      _ = try results.next(PUTFH.self)
      return try FileAttributes(decoding: try results.next(GETATTR.self).objAttributes)
    }
    #expect(try attributesAtReturn().change != nil)
    server.tree.rewrite(file)
    let second = try attributesAtReturn()
    #expect(second.change == nil && second.size != nil)
  }

  @Test("GETATTR of a removed object fails with NFS4ERR_STALE")
  func stale() throws {
    server.tree.remove(file)
    #expect(status { _ = try attributes(client, Bitmap4(2), file) } == .NFS4ERR_STALE)
  }
}

import NFSServer
import NFSv4
import NIOCore
import Synchronization
import Testing

/// Write delegations (RFC 8881 §10.4.2, §10.4.3).
@Suite struct WriteDelegationTests {
  private let server = TestServer()
  private let writer: TestClient
  private let other: TestClient
  private let file: MemoryTree.Object
  private let open: OPEN4resok
  private let held: Stateid4

  /// The share access for reading and writing, with a request for a write delegation.
  private static let wanting: UInt32 = 0x203

  init() throws {
    writer = try TestClient(server, "writer")
    other = try TestClient(server, "other")
    file = server.tree.add("file", mode: 0o666, uid: 1000)
    open = try writer.open(file, access: Self.wanting)
    held = try #require(open.writeDelegation)
  }

  private func attributes(_ client: TestClient) throws -> FileAttributes {
    let arguments = GETATTR4args(
      attrRequest: .bits(FATTR4.CHANGE, FATTR4.SIZE, FATTR4.TYPE, FATTR4.TIME_MODIFY))
    return try FileAttributes(
      decoding: try client.run(GETATTR.self, arguments, on: file).objAttributes)
  }

  /// Replies to CB_GETATTR as the delegation's holder.
  private func answer(size: UInt64, change: Changeid4) {
    var attributes = FileAttributes.size(size)
    attributes.change = change
    let said = attributes
    let now = server.now
    server.send(
      server.operations.withState {
        $0.delegations.recordWriterReply(held, said, now: now, in: &$0.index)
      })
  }

  @Test("a file with two aliases shares its deny modes and gets no write delegation")
  func twoWays() throws {
    let (one, same) = (server.tree.add("one", mode: 0o666), server.tree.add("same", mode: 0o666))
    server.tree.makeOne(one, same)
    #expect(try writer.open(one, access: Self.wanting, deny: 2).writeDelegation == nil)
    #expect(status { try other.open(same, access: 2) } == .NFS4ERR_SHARE_DENIED)
    #expect(status { try other.open(same, access: 1) } == .NFS4_OK)
    #expect(status { try other.write(same) } == .NFS4ERR_LOCKED)
    #expect(status { try other.setattr(same, .size(0)) } == .NFS4ERR_LOCKED)
  }

  @Test("GETATTR through an alias returns the attributes that the holder reports")
  func lateName() throws {
    let late = server.tree.add("late", mode: 0o666)
    server.tree.makeOne(file, late)
    let asked = GETATTR4args(attrRequest: .bits(FATTR4.CHANGE, FATTR4.SIZE))
    #expect(status { try other.run(GETATTR.self, asked, on: late) } == .NFS4ERR_DELAY)
    answer(size: 5, change: 7)
    let told = try other.run(GETATTR.self, asked, on: late)
    #expect(try FileAttributes(decoding: told.objAttributes).size == 5)
  }

  @Test("the only client with the file open for writing gets a write delegation on request")
  func granted() throws {
    let other = server.tree.add("other", mode: 0o666)
    #expect(try writer.open(other, access: 3).writeDelegation == nil)
    #expect(try writer.open(other, owner: "two", access: 0x303).writeDelegation != nil)
    let asking = TestServer()
    asking.tree.delegatesUnasked.withLock { $0 = true }
    let client = try TestClient(asking)
    let file = asking.tree.add("file", mode: 0o666)
    #expect(try client.open(file, owner: "none", access: 0x403).delegation == .noneExt(.notWanted))
    #expect(try client.open(file, access: 2).writeDelegation != nil)
  }

  @Test("no write delegation is granted while others have the file open, with a reason")
  func contended() throws {
    let file = server.tree.add("another", mode: 0o666)
    _ = try other.open(file, access: 0x401)
    #expect(
      try writer.open(file, access: Self.wanting).delegation
        == .noneExt(.contention(serverWillPushDeleg: false)))
    // A read delegation is not upgraded to a write delegation.
    let third = server.tree.add("third", mode: 0o666)
    #expect(try writer.open(third, access: 1).delegationStateid != nil)
    #expect(
      try writer.open(third, owner: "two", access: Self.wanting).delegation
        == .noneExt(.notSuppUpgrade))
  }

  @Test("another client's OPEN, READ, WRITE or SETATTR recalls the delegation")
  func recalled() throws {
    try writer.write(file, held)
    try writer.setattr(file, .mode(0o666))
    try writer.open(file, owner: "two", access: 1)
    #expect(server.directives().isEmpty)
    let read = READ4args(stateid: .anonymous, offset: 0, count: 1)
    let uses: [() throws -> Void] = [
      { try self.other.open(self.file, access: 1) },
      { try self.other.run(READ.self, read, on: self.file) },
      { try self.other.write(self.file) },
      { try self.other.setattr(self.file, .size(0)) },
    ]
    for (index, use) in uses.enumerated() {
      #expect(status(use) == .NFS4ERR_DELAY, "\(index)")
      #expect(server.directives().map(\.kind) == (index == 0 ? ["delegation"] : []))
    }
    // The holder may still flush its cache and register the opens that it made locally.
    try writer.write(file, held)
    try writer.open(file, owner: "three", access: 2, claim: .delegCurFh(held))
    _ = server.cleared()
    try writer.giveBack(file, held)
    #expect(server.cleared().contains(file.handle))
    #expect(status { _ = try other.open(file, access: 1) } == .NFS4_OK)
  }

  @Test("a write delegation excludes delegations and layouts, even after CLOSE")
  func exclusive() throws {
    try server.addPeer()
    try writer.close(file, open.stateid)
    #expect(status { try writer.layout(file, held) } == .NFS4ERR_BADLAYOUT)
    #expect(server.operations.withState { $0.index.files.isClosedToReaders(file.handle) })
    try writer.giveBack(file, held)
    #expect(!server.operations.withState { $0.index.files.isClosedToReaders(file.handle) })
  }

  @Test("the delegation's stateid allows reading and writing, with or without an open")
  func use() throws {
    try writer.write(file, held, "new")
    try writer.close(file, open.stateid)
    try writer.write(file, held, "N")
    let read = READ4args(stateid: held, offset: 0, count: 3)
    #expect(try writer.run(READ.self, read, on: file).data.joined == ByteBuffer(string: "New"))
    #expect(try writer.setattr(file, .size(1), held) == .bits(FATTR4.SIZE))
  }

  @Test("after CLOSE, the server keeps the file open for the holder's WRITE and COMMIT")
  func unopened() throws {
    let arguments = COMMIT4args(offset: 0, count: 0)
    try writer.close(file, open.stateid)
    // From here on, neither the server nor the writer has permission to reopen the file.
    try writer.write(file, held, stable: .UNSTABLE4)
    server.tree.isSquashed.store(true, ordering: .relaxed)
    server.tree.change(file) {
      $0.mode = 0
      $0.uid = 0
    }
    try writer.write(file, held, stable: .UNSTABLE4)
    #expect(server.tree[file]?.isDirty == true)
    try writer.run(COMMIT.self, arguments, on: file)
    #expect(server.tree[file]?.isDirty == false)
    try writer.giveBack(file, held)
    #expect(status { try writer.run(COMMIT.self, arguments, on: file) } == .NFS4ERR_ACCESS)
  }

  @Test("uncommitted data is flushed on DELEGRETURN, or COMMIT shows that it was lost")
  func uncommitted() throws {
    try writer.close(file, open.stateid)
    let written = try writer.write(file, held, stable: .UNSTABLE4)
    #expect(written.committed == .UNSTABLE4)
    server.tree.change(file) { $0.isDoomed = true }
    try writer.giveBack(file, held)
    server.tree.forget(file)
    let arguments = COMMIT4args(offset: 0, count: 0)
    #expect(try writer.run(COMMIT.self, arguments, on: file).writeverf != written.writeverf)
  }

  @Test("another client's GETATTR sends CB_GETATTR to the holder; the holder's own does not")
  func asked() throws {
    let before = try attributes(writer)
    #expect(server.directives().isEmpty)
    #expect(status { _ = try attributes(other) } == .NFS4ERR_DELAY)
    #expect(server.directives().map(\.kind) == ["ask"])
    #expect(status { _ = try attributes(other) } == .NFS4ERR_DELAY)
    #expect(server.directives().isEmpty)
    let type = GETATTR4args(attrRequest: .bits(FATTR4.TYPE))
    #expect(throws: Never.self) { try other.run(GETATTR.self, type, on: self.file) }
    _ = server.cleared()
    answer(size: 7, change: try #require(before.change))
    #expect(server.cleared() == [file.handle])
    #expect(try attributes(other) == before)
  }

  @Test("VERIFY and NVERIFY use the holder's attributes; READDIR omits them instead")
  func compared() throws {
    let stored = Fattr4(.size(7))
    let comparison = { try self.other.run(VERIFY.self, VERIFY4args(objAttributes: stored), on: $0) }
    #expect(status { _ = try comparison(file) } == .NFS4ERR_DELAY)
    answer(size: 8, change: 77)
    #expect(status { _ = try comparison(file) } == .NFS4ERR_NOT_SAME)
    let differs = NVERIFY4args(objAttributes: stored)
    #expect(throws: Never.self) { try other.run(NVERIFY.self, differs, on: file) }

    func listed(_ client: TestClient, _ numbers: Int...) throws -> FileAttributes {
      let arguments = READDIR4args(
        cookie: 0, cookieverf: 0, dircount: 0, maxcount: 8192,
        attrRequest: Bitmap4(attributes: numbers + [FATTR4.FILEID, FATTR4.RDATTR_ERROR]))
      let entries = try client.run(READDIR.self, arguments, on: server.tree.root()).entries
      return try FileAttributes(decoding: try #require(entries.first).attrs)
    }
    let (local, others) = (try listed(writer, FATTR4.SIZE), try listed(other, FATTR4.SIZE))
    #expect(local.size == 7 && local.rdattrError == .NFS4_OK)
    #expect(others.size == nil && others.rdattrError == .NFS4ERR_DELAY)
    #expect(others.fileid == local.fileid)
    #expect(try listed(other, FATTR4.MODE).rdattrError == .NFS4_OK)
    _ = server.directives()
  }

  @Test("READDIR queries the holder for a client that cannot handle omitted attributes")
  func listed() throws {
    let arguments = READDIR4args(
      cookie: 0, cookieverf: 0, dircount: 0, maxcount: 8192,
      attrRequest: .bits(FATTR4.SIZE, FATTR4.FILEID))
    func list() throws -> FileAttributes {
      let entries = try other.run(READDIR.self, arguments, on: server.tree.root()).entries
      return try FileAttributes(decoding: try #require(entries.first).attrs)
    }
    #expect(status { _ = try list() } == .NFS4ERR_DELAY)
    answer(size: 4711, change: 77)
    #expect(try list().size == 4711)
  }

  @Test("each CB_GETATTR of a modified file yields a new change attribute")
  func modified() throws {
    let before = try attributes(writer)
    let change = try #require(before.change)
    var seen: [Changeid4] = [change]
    for round in 1...3 {
      #expect(status { _ = try attributes(other) } == .NFS4ERR_DELAY)
      answer(size: UInt64(100 + round), change: change + 1)
      let after = try attributes(other)
      #expect(after.size == UInt64(100 + round) && after.timeModify == server.tree.currentTime)
      let shown = try #require(after.change)
      #expect(!seen.contains(shown))
      seen.append(shown)
      server.pass(.seconds(1))
    }
  }

  @Test("the delegation is recalled if its holder does not reply to CB_GETATTR")
  func silent() throws {
    #expect(status { _ = try attributes(other) } == .NFS4ERR_DELAY)
    _ = server.directives()
    server.pass(.seconds(2))
    #expect(status { _ = try attributes(other) } == .NFS4ERR_DELAY)
    #expect(server.directives().map(\.kind) == ["delegation"])
    try writer.giveBack(file, held)
    #expect(throws: Never.self) { try self.attributes(self.other) }
  }

  @Test("the delegation is recalled immediately if CB_GETATTR fails")
  func unable() throws {
    #expect(status { _ = try attributes(other) } == .NFS4ERR_DELAY)
    _ = server.directives()
    let now = server.now
    server.send(
      server.operations.withState {
        $0.delegations.recordWriterReply(held, nil, now: now, in: &$0.index)
      })
    #expect(server.directives().map(\.kind) == ["delegation"])
  }

  @Test("a COMPOUND that waits for CB_GETATTR resumes with its result")
  func suspended() throws {
    let request = other.request {
      $0.append(PUTFH.self, PUTFH4args(object: file.handle))
      $0.append(GETATTR.self, GETATTR4args(attrRequest: .bits(FATTR4.SIZE)))
    }
    var work = try #require(server.begin(request, other))
    #expect(server.operations.advance(&work, mayWait: true) == file.handle)
    answer(size: 12345, change: 99)
    #expect(server.operations.advance(&work, mayWait: true) == nil)
    var results = try CompoundResults(server.end(work))
    _ = try results.next(SEQUENCE.self)
    _ = try results.next(PUTFH.self)
    let attributes = try FileAttributes(
      decoding: try results.next(GETATTR.self).objAttributes)
    #expect(attributes.size == 12345)
  }
}

extension OPEN4resok {
  /// The stateid of the write delegation that the OPEN granted, if any.
  var writeDelegation: Stateid4? {
    if case .write(let write) = delegation { return write.stateid }
    return nil
  }
}

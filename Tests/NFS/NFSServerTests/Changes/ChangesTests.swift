import NFSServer
import NFSState
import NFSv4
import NIOCore
import Testing

/// Tests how each operation that changes a file recalls the state that other clients hold on it.
@Suite struct ChangesTests {
  private let server = TestServer()
  private let peer: TestClient
  private let reader: TestClient
  private let writer: TestClient
  private let file: MemoryTree.Object
  private let open: OPEN4resok
  private let routed: NfsFh4

  /// Sets up a reader with a delegation, a layout and a grant at a data server.
  init() throws {
    server.tree.change(try server.tree.root()) { $0.mode = 0o777 }
    peer = try server.addPeer(uid: 0, address: [10, 0, 0, 9])
    reader = try TestClient(server, "reader")
    writer = try TestClient(server, "writer")
    file = server.tree.add("file", mode: 0o666, uid: 1000)
    open = try reader.open(file)
    routed = try reader.layout(file, open.stateid).routed()
    try peer.proxyOpen(routed, open.stateid, for: reader)
    _ = server.directives()
  }

  /// The operations that change the file, each sent by the writer.
  private var changes: [(String, () throws -> Void)] {
    let writer = writer
    let file = file
    let root = MemoryTree.rootObject
    return [
      ("OPEN for writing", { try writer.open(file, access: 2) }),
      ("OPEN that denies", { try writer.open(file, access: 3, deny: 2) }),
      ("truncating OPEN", { try writer.create("file", .unchecked(Fattr4(.size(0))), access: 1) }),
      ("WRITE", { try writer.write(file) }),
      ("size", { try writer.setattr(file, .size(3)) }),
      ("mode", { try writer.setattr(file, .mode(0o600)) }),
      (
        "REMOVE",
        { try writer.run(REMOVE.self, REMOVE4args(target: Array("file".utf8)), on: root) }
      ),
      (
        "RENAME",
        {
          try writer.run(
            RENAME.self, RENAME4args(oldname: Array("file".utf8), newname: Array("new".utf8)),
            saved: root, on: root)
        }
      ),
      (
        "LINK",
        {
          try writer.run(LINK.self, LINK4args(newname: Array("new".utf8)), saved: file, on: root)
        }
      ),
    ]
  }

  private func returnDelegations(_ directives: [MetadataDirective]) throws {
    for case .recallDelegation(let delegation) in directives {
      let holder = delegation.clientid == peer.clientid ? peer : reader
      try holder.giveBack(file, delegation.stateid)
    }
  }

  @Test(
    "a change fences readers and grants first, and recalls peers' delegations last",
    arguments: 0..<9)
  func order(index: Int) throws {
    let (name, change) = changes[index]
    let before = try #require(server.tree[file])
    #expect(status(change) == .NFS4ERR_DELAY, "\(name)")
    let first = server.directives()
    #expect(first.map(\.kind) == ["layout", "grants", "delegation"], "\(name)")
    guard case .recallDelegation(let readers) = first[2] else { return }
    #expect(readers.clientid == reader.clientid)
    // No further callbacks are sent until the data server has acknowledged.
    #expect(status(change) == .NFS4ERR_DELAY, "\(name)")
    #expect(server.directives().isEmpty)
    let second = server.acknowledge(first).dropFirst(3)
    #expect(second.map(\.kind) == ["delegation"], "\(name)")
    guard case .recallDelegation(let peers) = second.first else { return }
    #expect(peers.clientid == peer.clientid)
    #expect(status(change) == .NFS4ERR_DELAY, "\(name)")
    // The file has not been changed yet.
    #expect(server.tree[file]?.change == before.change, "\(name)")
    #expect(server.tree.named("file")?.handle == file.handle)
    try returnDelegations(first + second)
    #expect(status(change) == .NFS4_OK, "\(name)")
  }

  @Test(
    "nothing is granted from the first attempt at a change until it completes", arguments: 0..<9)
  func nothingGranted(index: Int) throws {
    let (name, change) = changes[index]
    #expect(status(change) == .NFS4ERR_DELAY)
    let other = try TestClient(server, "other")
    for _ in 0..<2 {
      let theirs = try other.open(file)
      #expect(theirs.delegationStateid == nil, "\(name)")
      #expect(status { try other.layout(file, theirs.stateid) } == .NFS4ERR_BADLAYOUT, "\(name)")
      #expect(status { try reader.layout(file, open.stateid) } == .NFS4ERR_BADLAYOUT, "\(name)")
      #expect(
        status { try peer.proxyOpen(routed, open.stateid, for: reader) }
          == .NFS4ERR_PNFS_NO_LAYOUT, "\(name)")
      // The same holds when all state has been returned and the writer has not retried yet.
      try returnDelegations(server.acknowledge())
    }
  }

  @Test("a writer that never retries blocks new delegations only briefly")
  func forgotten() throws {
    let other = try TestClient(server, "other")
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    try returnDelegations(server.acknowledge())
    server.pass(.seconds(16))
    server.tick()
    #expect(try other.open(file).delegationStateid == nil)
    server.pass(.seconds(1))
    server.tick()
    #expect(try other.open(file, owner: "later").delegationStateid != nil)
  }

  @Test("a pending change does not expire while other clients still hold state")
  func remembered() throws {
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    let said = server.directives()
    for _ in 0..<5 {
      server.pass(.seconds(10))
      server.tick()
    }
    try returnDelegations(server.acknowledge(said))
    server.pass(.seconds(10))
    server.tick()
    #expect(try reader.open(file, owner: "again").delegationStateid == nil)
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }

  @Test("nothing is granted while the file is open for writing, but is again afterwards")
  func openForWriting() throws {
    #expect(status { try writer.open(file, access: 2) } == .NFS4ERR_DELAY)
    try returnDelegations(server.acknowledge())
    try writer.open(file, access: 3)
    let writing = try writer.open(file)
    #expect(writing.delegationStateid == nil)
    let other = try TestClient(server, "other")
    let theirs = try other.open(file)
    #expect(theirs.delegationStateid == nil)
    #expect(status { try other.layout(file, theirs.stateid) } == .NFS4ERR_BADLAYOUT)
    #expect(status { try writer.layout(file, writing.stateid) } == .NFS4ERR_BADLAYOUT)
    #expect(
      status { try peer.proxyOpen(routed, open.stateid, for: reader) } == .NFS4ERR_PNFS_NO_LAYOUT)
    try writer.write(file, writing.stateid)
    #expect(server.directives().isEmpty)
    // Once it is downgraded to read-only, the open blocks no other client.
    let arguments = OPEN_DOWNGRADE4args(
      openStateid: writing.stateid, seqid: 0, shareAccess: 1, shareDeny: 0)
    try writer.run(OPEN_DOWNGRADE.self, arguments, on: file)
    let layout = try other.layout(file, theirs.stateid)
    try peer.proxyOpen(try layout.routed(), theirs.stateid, for: other)
    #expect(try other.open(file, owner: "second").delegationStateid != nil)
  }

  @Test("a version whose change attribute has not settled is not granted after a close")
  func unsettled() throws {
    #expect(status { try writer.open(file, access: 2) } == .NFS4ERR_DELAY)
    try returnDelegations(server.acknowledge())
    let writing = try writer.open(file, access: 2).stateid
    server.tree.change(file) { $0.isSettled = false }
    try writer.close(file, writing)
    let other = try TestClient(server, "other")
    let theirs = try other.open(file)
    #expect(theirs.delegationStateid == nil)
    #expect(status { try other.layout(file, theirs.stateid) } == .NFS4ERR_BADLAYOUT)
    server.tree.change(file) { $0.isSettled = true }
    #expect(throws: Never.self) { try other.layout(file, theirs.stateid) }
  }

  @Test("an open that denies reading recalls other clients' state, like an open for writing")
  func denyRead() throws {
    try reader.close(file, open.stateid)
    _ = server.acknowledge()
    #expect(status { try writer.open(file, access: 1, deny: 1) } == .NFS4ERR_DELAY)
    try returnDelegations(server.acknowledge())
    let denying = try writer.open(file, access: 1, deny: 1).stateid
    #expect(status { try reader.open(file) } == .NFS4ERR_SHARE_DENIED)
    try writer.close(file, denying)
    #expect(try reader.open(file).delegationStateid != nil)
  }

  @Test("an OPEN that fails on a share reservation recalls nothing")
  func refusedOpen() throws {
    _ = try reader.open(file, owner: "denying", deny: 2)
    _ = server.directives()
    #expect(status { try writer.open(file, access: 2) } == .NFS4ERR_SHARE_DENIED)
    #expect(server.directives().isEmpty)
  }

  @Test("a client's own change keeps its delegation but revokes the grants based on it")
  func ownDelegation() throws {
    #expect(status { try reader.setattr(file, .mode(0o640)) } == .NFS4ERR_DELAY)
    let said = server.acknowledge()
    #expect(said.map(\.kind) == ["layout", "grants", "delegation"])
    try returnDelegations(said)
    try reader.setattr(file, .mode(0o640))
    let held = TEST_STATEID4args(stateids: [try #require(open.delegationStateid)])
    #expect(try reader.run(TEST_STATEID.self, held).statusCodes == [.NFS4_OK])
  }

  @Test("a data server that writes has its own delegation recalled like any other")
  func ownDataServer() throws {
    #expect(status { try peer.write(file) } == .NFS4ERR_DELAY)
    let said = server.acknowledge()
    #expect(said.map(\.kind) == ["layout", "grants", "delegation", "delegation"])
    try returnDelegations(said)
    #expect(status { try peer.write(file) } == .NFS4_OK)
  }

  @Test("a change also waits for earlier revocations to be acknowledged")
  func lazyRevocations() throws {
    try reader.giveBack(file, open.delegationStateid)
    let layouts = server.acknowledge()
    #expect(layouts.isEmpty)
    try reader.close(file, open.stateid)
    let closing = server.directives()
    #expect(closing.map(\.kind) == ["grants"])
    try peer.giveBack(file, try peersDelegation())
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    server.acknowledge(closing)
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }

  private func peersDelegation() throws -> Stateid4? {
    // Repeating PROXY_OPEN returns the peer's existing delegation.
    let stateid = try reader.open(file, owner: "asks", access: 0x401).stateid
    let routed = try reader.layout(file, stateid).routed()
    let delegation = try peer.proxyOpen(routed, stateid, for: reader).delegation
    try reader.close(file, stateid)
    server.acknowledge()
    return delegation
  }

  @Test("a dead reader's delegation delays a write for a lease; its layout does not")
  func deadReader() throws {
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    let said = server.acknowledge()
    for case .recallDelegation(let delegation) in said where delegation.clientid == peer.clientid {
      try peer.giveBack(file, delegation.stateid)
    }
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    server.pass(.seconds(91))
    #expect(server.tick() == [reader.clientid])
    // The layout was revoked at the same time, because it could no longer be used for reading.
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }

  /// Expects that a write is delayed for `duration`, to within a second.
  private func expectWait(_ duration: Duration, on other: MemoryTree.Object? = nil) {
    let file = other ?? file
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    server.pass(duration - .seconds(1))
    server.tick()
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    server.pass(.seconds(2))
    server.tick()
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }

  @Test("if another host takes a reader's ID, writes wait until the reader's lease ends")
  func readersNamesake() throws {
    let other = server.tree.add("other", mode: 0o666)
    try reader.open(other)
    _ = try TestClient(server, "reader", verifier: 2, address: [10, 0, 0, 77])
    expectWait(.seconds(90), on: other)
  }

  @Test("a restarted client's recovery record is removed, so a grace period ignores it")
  func restarted() throws {
    let recorded = { server.operations.recovery.standing.recorded }
    let others = recorded()
    try TestClient(server, "restarts", verifier: 1).open(server.tree.add("its own"))
    #expect(recorded() == others + 1)
    _ = try TestClient(server, "restarts", verifier: 2)
    #expect(recorded() == others)
  }

  @Test("state granted while its client is being cut off remains in force for a lease")
  func cutOffMeanwhile() throws {
    let other = server.tree.add("other", mode: 0o666)
    let work = try #require(server.begin(reader.request { _ in }, reader))
    server.sessions.cutOff(reader.clientid)
    // Act like an operation that validated the client before it was cut off.
    let held = server.operations.withState {
      $0.delegations.delegate(other.handle, change: 1, to: reader.clientid, in: &$0.index) != nil
    }
    #expect(held)
    server.operations.dropIfGone(work)
    expectWait(.seconds(90), on: other)
  }

  @Test("a failed recall does not count as the return of the delegation")
  func unable() throws {
    let other = server.tree.add("other", mode: 0o666)
    try reader.open(other)
    #expect(status { try writer.write(other) } == .NFS4ERR_DELAY)
    for directive in server.directives() {
      server.operations.recalls.callbackCompleted(directive, .replied(.NFS4ERR_SERVERFAULT))
    }
    #expect(status { try writer.write(other) } == .NFS4ERR_DELAY)
  }

  @Test("a recalled layout that is not returned is revoked with its grants after a lease")
  func lostLayout() throws {
    let member = try #require(
      server.operations.withState { $0.devices.dataServer(of: peer.clientid, in: $0.index.clients) }
    )
    let recalled = server.operations.withState {
      $0.setDraining(true, member: member.member, now: server.now).map(\.kind)
    }
    #expect(recalled == ["layout"])
    server.pass(.seconds(60))
    for client in [reader, writer, peer] { _ = try client.flags() }
    server.pass(.seconds(31))
    server.tick()
    #expect(server.directives().map(\.kind) == ["grants"])
  }

  @Test("a write waits for an unresponsive data server until its lease ends")
  func deadDataServer() throws {
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    let said = server.directives()
    try returnDelegations(said)
    server.pass(.seconds(60))
    // The data server renews its lease but ignores callbacks, so it is cut off after a lease.
    _ = try peer.flags()
    _ = try writer.flags()
    server.pass(.seconds(31))
    server.sessions.cutOff(peer.clientid)
    #expect(server.droppedClients == [peer.clientid])
    #expect(status { _ = try peer.flags() } == .NFS4ERR_BADSESSION)
    expectWait(.seconds(59))
  }

  @Test("a data server is considered fenced once its successor registers the same address")
  func goneDataServer() throws {
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    try returnDelegations(server.directives())
    server.sessions.withTable { _ = $0.connectionClosed(peer.connection) }
    let next = try TestClient(server, "peer", verifier: 2, uid: 0, address: [10, 0, 0, 9])
    #expect(server.droppedClients == [peer.clientid])
    // With a different address, this could be a cloned image with the same ID behind the same NAT.
    try next.register(200)
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    try next.register(9)
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }

  @Test("a restart would wait for a replaced data server only until it is fenced")
  func fencedDataServer() throws {
    func isAwaited() -> Bool {
      server.operations.admission.forgetIdleClients()
      // The other record is the reader's.
      return server.operations.recovery.standing.recorded > 1
    }
    server.sessions.withTable { _ = $0.connectionClosed(peer.connection) }
    let next = try TestClient(server, "peer", verifier: 2, uid: 0, address: [10, 0, 0, 9])
    _ = status { try next.completeReclaim() }
    try next.register(200)
    #expect(isAwaited())
    try next.register(9)
    #expect(!isAwaited())
  }

  @Test("if another host takes a data server's ID, writes wait until its lease ends")
  func duplicateID() throws {
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    try returnDelegations(server.directives())
    server.pass(.seconds(10))
    server.sessions.withTable { _ = $0.connectionClosed(peer.connection) }
    let twin = try TestClient(server, "peer", verifier: 2, uid: 0, address: [10, 0, 0, 77])
    #expect(server.droppedClients == [peer.clientid])
    // Its configuration is cloned too, so the address does not prove that it is the successor.
    try twin.register(9)
    expectWait(.seconds(80))
  }

  /// Returns all state except the reader's delegation, which becomes overdue while the reader keeps
  /// renewing its lease.
  private func revokeReader() throws {
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    for case .recallDelegation(let held) in server.acknowledge()
    where held.clientid == peer.clientid { try peer.giveBack(file, held.stateid) }
    server.pass(.seconds(60))
    for client in [reader, writer, peer] { #expect(try client.flags() == []) }
    server.pass(.seconds(31))
    #expect(server.tick() == [reader.clientid])
  }

  @Test("a write waits out the lease of a client unaware that its delegation was revoked")
  func untoldLoser() throws {
    try revokeReader()
    expectWait(.seconds(59))
  }

  @Test("a write does not wait for a client that has freed its revoked delegation")
  func toldLoser() throws {
    try revokeReader()
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    #expect(try reader.flags() == .RECALLABLE_STATE_REVOKED)
    let stateid = try #require(open.delegationStateid)
    try reader.run(FREE_STATEID.self, FREE_STATEID4args(stateid: stateid))
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }

  @Test("a write whose open closes midway is not acknowledged while readers hold the file")
  func writeWithoutOpen() throws {
    #expect(status { try writer.open(file, access: 2) } == .NFS4ERR_DELAY)
    try returnDelegations(server.acknowledge())
    let writing = try writer.open(file, access: 2).stateid
    let late = Late {
      _ = server.operations.withState { state in
        try? state.close(writing, clientid: self.writer.clientid, file: file.handle)
      }
      let routed = try reader.layout(file, open.stateid).routed()
      try peer.proxyOpen(routed, open.stateid, for: reader)
    }
    server.tree.interlude.withLock { $0 = { late.run() } }
    #expect(status { try writer.write(file, writing) } == .NFS4ERR_DELAY)
    #expect(late.failure == nil)
    #expect(server.directives().map(\.kind).contains("grants"))
  }

  /// An action that runs in the middle of an operation, on the test's thread.
  final class Late: @unchecked Sendable {
    private let body: () throws -> Void
    private(set) var failure: (any Error)?

    init(_ body: @escaping () throws -> Void) { self.body = body }

    func run() {
      do { try body() } catch { failure = error }
    }
  }

  @Test("a waiting request is woken only when the last conflict is gone")
  func cleared() throws {
    #expect(status { try writer.write(file) } == .NFS4ERR_DELAY)
    let first = server.directives()
    _ = server.cleared()
    try returnDelegations(first)
    #expect(server.cleared().isEmpty)
    let second = server.acknowledge(first).dropFirst(first.count)
    #expect(server.cleared().isEmpty)
    try returnDelegations(Array(second))
    #expect(server.cleared() == [file.handle])
    #expect(status { try writer.write(file) } == .NFS4_OK)
  }

  @Test("a suspended COMPOUND resumes at the operation that had to wait")
  func suspended() throws {
    let request = writer.request {
      $0.append(PUTFH.self, PUTFH4args(object: file.handle))
      $0.append(OPEN.self, .test(access: 2))
      $0.append(
        WRITE.self,
        WRITE4args(
          stateid: .current, offset: 0, stable: .FILE_SYNC4, data: ByteBuffer(string: "new")))
    }
    var work = try #require(server.begin(request, writer))
    #expect(server.operations.advance(&work, mayWait: true) == file.handle)
    #expect(server.operations.advance(&work, mayWait: true) == file.handle)
    try returnDelegations(server.acknowledge())
    #expect(server.operations.advance(&work, mayWait: true) == nil)
    var results = try CompoundResults(server.end(work))
    _ = try results.next(SEQUENCE.self)
    _ = try results.next(PUTFH.self)
    _ = try results.next(OPEN.self)
    #expect(try results.next(WRITE.self).count == 3)
    #expect(server.tree[file]?.content == Array("newtent".utf8))
  }

  @Test("a COMPOUND that may not wait any longer gets NFS4ERR_DELAY")
  func impatient() throws {
    let request = writer.request {
      $0.append(PUTFH.self, PUTFH4args(object: file.handle))
      $0.append(OPEN.self, .test(access: 2))
    }
    var work = try #require(server.begin(request, writer))
    #expect(server.operations.advance(&work, mayWait: true) == file.handle)
    #expect(server.operations.advance(&work, mayWait: false) == nil)
    let results = try CompoundResults(server.end(work))
    #expect(results.status == .NFS4ERR_DELAY)
  }

  @Test("readers get delegations again after a change fails following its wait")
  func failed() throws {
    #expect(status { try writer.setattr(file, .mode(0o600)) } == .NFS4ERR_DELAY)
    try returnDelegations(server.acknowledge())
    server.tree.change(file) { $0.changeFailure = .NFS4ERR_IO }
    #expect(status { try writer.setattr(file, .mode(0o600)) } == .NFS4ERR_IO)
    #expect(try TestClient(server, "other").open(file).delegationStateid != nil)
  }

  @Test("16 readers on 8 data servers are recalled in three parallel rounds of callbacks")
  func manyReaders() throws {
    let server = TestServer()
    let file = server.tree.add("file", mode: 0o666)
    let peers = try (1...8).map { try TestClient(server, "peer\($0)", uid: 0) }
    for (index, peer) in peers.enumerated() { try peer.register(UInt8(index + 1)) }
    var holders: [Clientid4: TestClient] = [:]
    for peer in peers { holders[peer.clientid] = peer }
    for index in 0..<16 {
      let host = UInt8(index % 8 + 1)
      let reader = try TestClient(server, "reader\(index)", address: [10, 0, 0, host])
      holders[reader.clientid] = reader
      let open = try reader.open(file)
      let routed = try reader.layout(file, open.stateid).routed()
      try peers[index % 8].proxyOpen(routed, open.stateid, for: reader)
    }
    let writer = try TestClient(server, "writer")
    _ = server.directives()
    #expect(status { try writer.open(file, access: 2) } == .NFS4ERR_DELAY)
    let first = server.directives()
    let kinds = Dictionary(grouping: first, by: \.kind)
    #expect(kinds["layout"]?.count == 16)
    #expect(kinds["grants"]?.count == 16)
    #expect(kinds["delegation"]?.count == 16)
    let second = server.acknowledge(first).dropFirst(first.count)
    #expect(second.map(\.kind) == Array(repeating: "delegation", count: 8))
    for case .recallDelegation(let delegation) in first + second {
      try holders[delegation.clientid]?.giveBack(file, delegation.stateid)
    }
    #expect(status { try writer.open(file, access: 2) } == .NFS4_OK)
  }
}

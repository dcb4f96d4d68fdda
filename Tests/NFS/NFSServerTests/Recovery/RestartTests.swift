import NFSServer
import NFSState
import NFSv4
import Testing

/// Tests a restarted server: what clients can reclaim, and what other clients may do meanwhile.
@Suite struct RestartTests {
  private let disk = TestDisk()

  /// Starts a server with the same recovery records and one file. Every start sees the same tree.
  private func start(
    seenChanges: UInt64 = .max, isLost: Bool = false
  ) -> (server: TestServer, file: MemoryTree.Object) {
    let server = disk.startServer(seenChanges: seenChanges, isLost: isLost)
    return (server, server.tree.add("file"))
  }

  private func opened(
    _ client: TestClient, _ file: MemoryTree.Object, deny: UInt32 = 0, claim: OpenClaim4
  ) -> Nfsstat4 {
    status { try client.open(file, deny: deny, claim: claim) }
  }

  @Test("a client reclaims its open and its read delegation")
  func reclaim() throws {
    let (before, file) = start()
    #expect(try TestClient(before).open(file).delegationStateid != nil)

    let (server, same) = start()
    // The client's verifier does not matter.
    let client = try TestClient(server, verifier: 9)
    let result = try client.open(same, claim: .previous(.OPEN_DELEGATE_READ))
    let delegation = try #require(result.delegationStateid)
    let read = READ4args(stateid: result.stateid, offset: 0, count: 100)
    #expect(throws: Never.self) { try client.run(READ.self, read, on: same) }
    // Another owner of the same client reclaims the same delegation.
    let second = try client.run(
      OPEN.self, .test(owner: "other", claim: .previous(.OPEN_DELEGATE_READ)), on: same)
    #expect(second.delegationStateid == delegation)
    #expect(server.operations.withState { $0.opens.count } == 2)
    #expect(server.operations.withState { $0.delegations.count } == 1)
  }

  @Test("another principal cannot take the owner ID of a client that may reclaim")
  func namesAreKept() throws {
    let (before, file) = start()
    try TestClient(before).open(file)
    let (server, same) = start()
    #expect(status { _ = try TestClient(server, uid: 1) } == .NFS4ERR_CLID_INUSE)
    let client = try TestClient(server)
    // The same holds after the client has returned, even while it has no session.
    try client.alone(DESTROY_SESSION.self, DESTROY_SESSION4args(sessionid: client.session))
    #expect(status { _ = try TestClient(server, uid: 1) } == .NFS4ERR_CLID_INUSE)
    let again = try TestClient(server)
    #expect(opened(again, same, claim: .previous(.OPEN_DELEGATE_NONE)) == .NFS4_OK)
    try again.completeReclaim()
    #expect(throws: Never.self) { _ = try TestClient(server, "another", uid: 1) }

    // A client that does not return within the grace period loses its owner ID.
    let (later, _) = start()
    later.pass(.seconds(Int64(TestServer.leaseSeconds) + 1))
    #expect(throws: Never.self) { _ = try TestClient(later, uid: 1) }
  }

  @Test("a client reclaims a read delegation for which it has no open")
  func reclaimAlone() throws {
    let (before, file) = start()
    #expect(try TestClient(before).open(file).delegationStateid != nil)
    let (server, same) = start()
    let client = try TestClient(server)
    func want(_ type: OpenDelegationType4) throws -> OpenDelegation4 {
      try client.run(
        WANT_DELEGATION.self, WANT_DELEGATION4args(want: 0, claim: .previous(type)), on: same)
    }
    #expect(status { _ = try want(.OPEN_DELEGATE_WRITE) } == .NFS4ERR_RECLAIM_BAD)
    guard case .read(let held) = try want(.OPEN_DELEGATE_READ) else {
      Issue.record("no delegation")
      return
    }
    #expect(throws: Never.self) {
      try client.run(READ.self, READ4args(stateid: held.stateid, offset: 0, count: 9), on: same)
    }
    try client.completeReclaim()
    #expect(status { _ = try want(.OPEN_DELEGATE_READ) } == .NFS4ERR_NO_GRACE)
  }

  @Test("a previous reader can neither reclaim nor newly get exclusive access during grace")
  func reclaimMore() throws {
    let (before, file) = start()
    #expect(try TestClient(before).open(file).delegationStateid != nil)
    try TestClient(before, "late").open(file)
    let (server, same) = start()
    let client = try TestClient(server)
    func open(_ access: UInt32, deny: UInt32 = 0, _ claim: OpenClaim4) -> Nfsstat4 {
      status { try client.open(same, access: access, deny: deny, claim: claim) }
    }
    #expect(open(3, .previous(.OPEN_DELEGATE_NONE)) == .NFS4ERR_RECLAIM_BAD)
    #expect(open(1, deny: 1, .previous(.OPEN_DELEGATE_NONE)) == .NFS4ERR_RECLAIM_BAD)
    #expect(open(1, .previous(.OPEN_DELEGATE_WRITE)) == .NFS4ERR_RECLAIM_BAD)
    let result = try client.open(same, claim: .previous(.OPEN_DELEGATE_READ))
    let delegation = try #require(result.delegationStateid)
    #expect(open(1, .delegCurFh(delegation)) == .NFS4_OK)
    #expect(open(3, .delegCurFh(delegation)) == .NFS4ERR_GRACE)
    #expect(open(1, deny: 2, .delegCurFh(delegation)) == .NFS4ERR_GRACE)
  }

  @Test("SEQUENCE reports RESTART_RECLAIM_NEEDED until the client sends RECLAIM_COMPLETE")
  func told() throws {
    let (before, file) = start()
    let client = try TestClient(before)
    #expect(try client.flags() == [])
    try client.open(file)
    let (server, same) = start()
    let again = try TestClient(server, verifier: 9)
    #expect(try again.flags() == .RESTART_RECLAIM_NEEDED)
    try again.run(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: true), on: same)
    #expect(try again.flags() == .RESTART_RECLAIM_NEEDED)
    #expect(try TestClient(server, "stranger").flags() == [])
    try again.completeReclaim()
    #expect(try again.flags() == [])
  }

  @Test("a client that released all its state is not waited for after a restart")
  func idle() throws {
    let (before, file) = start()
    let client = try TestClient(before, "closes", back: false)
    let open = try client.open(file)
    try TestClient(before, "stays").open(file)
    func look() {
      for _ in 0..<3 { before.operations.admission.forgetIdleClients() }
      before.operations.recovery.flush()
    }
    look()
    #expect(disk.records.count == 2)
    try client.close(file, open.stateid)
    look()
    #expect(disk.records.map(\.key.ownerid) == [Array("stays".utf8)])
    try client.open(file)
    #expect(disk.records.count == 2)
  }

  @Test("a client that held no delegation reclaims only its open")
  func reclaimWithout() throws {
    let (before, file) = start()
    try TestClient(before, back: false).open(file)
    let (server, same) = start()
    let result = try TestClient(server).open(same, claim: .previous(.OPEN_DELEGATE_NONE))
    #expect(result.delegation == .none)
  }

  @Test("reclaims fail without a grace period, after RECLAIM_COMPLETE, or for unknown clients")
  func noRight() throws {
    let claim = OpenClaim4.previous(.OPEN_DELEGATE_NONE)
    let (before, file) = start()
    let client = try TestClient(before)
    try client.open(file)
    #expect(opened(client, file, claim: claim) == .NFS4ERR_NO_GRACE)

    let (server, same) = start()
    #expect(opened(try TestClient(server, "other"), same, claim: claim) == .NFS4ERR_NO_GRACE)
    let later = try TestClient(server)
    try later.completeReclaim()
    #expect(opened(later, same, claim: claim) == .NFS4ERR_NO_GRACE)
    #expect(
      status { try later.completeReclaim() } == .NFS4ERR_COMPLETE_ALREADY)
  }

  @Test("RECLAIM_COMPLETE for one file system does not end the right to reclaim")
  func oneFileSystem() throws {
    let (before, file) = start()
    try TestClient(before).open(file)
    let (server, same) = start()
    let client = try TestClient(server)
    try client.run(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: true), on: same)
    #expect(opened(client, same, claim: .previous(.OPEN_DELEGATE_NONE)) == .NFS4_OK)
  }

  @Test(
    "a read delegation that cannot be trusted is reclaimed as recalled, and its lock is kept",
    arguments: [true, false])
  func recalledRead(hasBackchannel: Bool) throws {
    let (before, file) = start()
    try TestClient(before).open(file)
    try TestClient(before, "absent").open(file)
    let (server, same) = start(seenChanges: hasBackchannel ? 0 : .max)
    let client = try TestClient(server, back: hasBackchannel)
    let open = try client.open(same, claim: .previous(.OPEN_DELEGATE_READ))
    guard case .read(let held) = open.delegation else { throw Nfsstat4.NFS4ERR_RECLAIM_BAD }
    #expect(held.recall)
    try client.completeReclaim()
    #expect(!server.operations.recovery.isGraceOver)
    #expect(status { try client.lock(same, under: open.stateid, .WRITE_LT) } == .NFS4ERR_GRACE)
    #expect(status { try client.lock(same, under: open.stateid, .READ_LT) } == .NFS4_OK)
    try client.giveBack(same, held.stateid)
    #expect(status { try client.lock(same, under: open.stateid, .READ_LT) } == .NFS4ERR_GRACE)
  }

  @Test("a reclaim that conflicts with another gets RECLAIM_CONFLICT and leaves no state")
  func conflict() throws {
    let (before, file) = start()
    let (one, two) = (try TestClient(before, "one"), try TestClient(before, "two"))
    try one.open(file)
    try one.open(before.tree.add("another"), deny: 1)
    try two.open(file)
    let (server, same) = start()
    let denier = try TestClient(server, "one")
    // The client did not hold this, but the server does not persist opens and cannot tell.
    #expect(
      opened(denier, same, deny: 1, claim: .previous(.OPEN_DELEGATE_NONE)) == .NFS4_OK)
    let other = try TestClient(server, "two")
    #expect(
      opened(other, same, claim: .previous(.OPEN_DELEGATE_READ)) == .NFS4ERR_RECLAIM_CONFLICT)
    #expect(server.operations.withState { $0.delegations.count } == 0)
  }

  @Test("during grace, files can be read if no client can reclaim state that excludes readers")
  func sharing() throws {
    let (before, file) = start()
    try TestClient(before).open(file)
    let (server, same) = start()
    let other = try TestClient(server, "other")
    try other.completeReclaim()
    #expect(try other.open(same).delegationStateid != nil)
    #expect(opened(other, same, deny: 2, claim: .fh) == .NFS4ERR_GRACE)
    let read = READ4args(stateid: .anonymous, offset: 0, count: 100)
    #expect(throws: Never.self) { try other.run(READ.self, read, on: same) }
  }

  @Test("during grace, reading waits for a client that had denied reading")
  func denied() throws {
    let (before, file) = start()
    try TestClient(before).open(file, deny: 1)
    let (server, same) = start()
    let other = try TestClient(server, "other")
    try other.completeReclaim()
    #expect(opened(other, same, claim: .fh) == .NFS4ERR_GRACE)
    for stateid in [Stateid4.anonymous, .readBypass] {
      let read = READ4args(stateid: stateid, offset: 0, count: 100)
      #expect(status { try other.run(READ.self, read, on: same) } == .NFS4ERR_GRACE)
    }
    let client = try TestClient(server)
    #expect(opened(client, same, deny: 1, claim: .previous(.OPEN_DELEGATE_NONE)) == .NFS4_OK)
    try client.completeReclaim()
    #expect(opened(other, same, claim: .fh) == .NFS4ERR_SHARE_DENIED)
  }

  @Test("during grace, layouts and grants wait for a client that had denied reading")
  func layouts() throws {
    let (before, file) = start()
    let denier = try TestClient(before, "denier")
    let other = before.tree.add("other")
    try denier.open(other, deny: 1)
    try TestClient(before).open(file)

    let (server, same) = start()
    let peer = try TestClient(server, "peer", address: [10, 0, 0, 2])
    try peer.completeReclaim()
    try peer.register(2)
    let client = try TestClient(server)
    let opened = try client.open(same, claim: .previous(.OPEN_DELEGATE_NONE))
    #expect(status { try client.layout(same, opened.stateid) } == .NFS4ERR_BADLAYOUT)
    let back = try TestClient(server, "denier")
    try back.completeReclaim()
    let routed = try client.layout(same, opened.stateid).routed()
    #expect(throws: Never.self) { try peer.proxyOpen(routed, opened.stateid, for: client) }
  }

  @Test("a data server's recovery record is persisted before it gets a grant")
  func dataServer() throws {
    let (server, file) = start()
    let peer = try TestClient(server, "peer", address: [10, 0, 0, 2])
    try peer.register(2)
    let client = try TestClient(server)
    let opened = try client.open(file)
    let routed = try client.layout(file, opened.stateid).routed()
    disk.setFull(true)
    #expect(
      status { try peer.proxyOpen(routed, opened.stateid, for: client) }
        == .NFS4ERR_PNFS_NO_LAYOUT)
    disk.setFull(false)
    #expect(throws: Never.self) { try peer.proxyOpen(routed, opened.stateid, for: client) }
    #expect(disk.records.contains { $0.key.ownerid == peer.owner.ownerid })
  }

  @Test("if records cannot be written, reading works but exclusive access is delayed")
  func fullDisk() throws {
    let (server, file) = start()
    disk.setFull(true)
    let client = try TestClient(server)
    #expect(try client.open(file).delegation == .none)
    #expect(opened(client, file, deny: 2, claim: .fh) == .NFS4ERR_DELAY)
    #expect(server.operations.recovery.standing.isFailing)
    disk.setFull(false)
    #expect(opened(client, file, deny: 2, claim: .fh) == .NFS4_OK)
    #expect(!server.operations.recovery.standing.isFailing)
    #expect(disk.records.first?.excludesReaders == true)
  }

  @Test("a client that expired, or was destroyed, may not reclaim")
  func expired() throws {
    let (before, file) = start()
    try TestClient(before, "gone").open(file)
    before.pass(.seconds(91))
    before.sessions.expire()
    let other = try TestClient(before, "other")
    let held = try other.open(file)
    #expect(disk.records.map(\.key.ownerid) == [other.owner.ownerid])
    try other.close(file, held.stateid)

    let (server, same) = start()
    let claim = OpenClaim4.previous(.OPEN_DELEGATE_NONE)
    #expect(opened(try TestClient(server, "gone"), same, claim: claim) == .NFS4ERR_NO_GRACE)
    #expect(opened(try TestClient(server, "other"), same, claim: claim) == .NFS4_OK)
  }

  @Test("after a second restart, a client that had not finished can reclaim again")
  func twice() throws {
    let (before, file) = start()
    try TestClient(before, "one").open(file)
    try TestClient(before, "two").open(file)
    let (between, same) = start()
    let claim = OpenClaim4.previous(.OPEN_DELEGATE_NONE)
    let first = try TestClient(between, "one")
    #expect(opened(first, same, claim: claim) == .NFS4_OK)
    try first.completeReclaim()
    let (server, again) = start()
    for name in ["one", "two"] {
      #expect(opened(try TestClient(server, name), again, claim: claim) == .NFS4_OK)
    }
  }

  @Test("a client that missed a grace period cannot reclaim in the next one")
  func missed() throws {
    let (before, file) = start()
    try TestClient(before, "late").open(file)
    let (between, same) = start()
    between.pass(.seconds(90))
    let other = try TestClient(between, "other")
    #expect(opened(other, same, deny: 2, claim: .fh) == .NFS4_OK)
    let (server, again) = start()
    #expect(
      opened(try TestClient(server, "late"), again, claim: .previous(.OPEN_DELEGATE_NONE))
        == .NFS4ERR_NO_GRACE)
  }

  @Test("with lost records, reclaims fail and conflicting access waits for a lease")
  func lost() throws {
    let (before, file) = start()
    try TestClient(before).open(file)
    let (server, same) = start(isLost: true)
    let stranger = try TestClient(server, "stranger")
    #expect(opened(stranger, same, deny: 2, claim: .fh) == .NFS4ERR_GRACE)
    server.pass(.seconds(90))
    try stranger.completeReclaim()
    #expect(opened(stranger, same, deny: 2, claim: .fh) == .NFS4_OK)
  }

  @Test("a client whose delegation was revoked may reclaim once it has freed it")
  func revoked() throws {
    let (server, file) = start()
    let client = try TestClient(server)
    let delegation = try #require(try client.open(file).delegationStateid)
    server.tree.rewrite(file)
    server.operations.serverState.observe(2, of: file.handle)
    server.pass(.seconds(91))
    _ = server.operations.withState {
      $0.revokeOverdue(now: server.now, lease: .seconds(90))
    }
    let record = try #require(server.sessions.withTable { $0.client(client.clientid) })
    server.operations.recovery.revoked(record)
    #expect(server.operations.recovery.flush())
    #expect(disk.records.map(\.isRevoked) == [true])
    try client.run(FREE_STATEID.self, FREE_STATEID4args(stateid: delegation))
    #expect(server.operations.recovery.flush())
    #expect(disk.records.map(\.isRevoked) == [false])
  }
}

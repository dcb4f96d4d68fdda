import NFSServer
import NFSv4
import NIOCore
import Testing
import VFS

/// Tests LOCK (RFC 8881 §18.10), including these errors:
///
/// | error | cause |
/// |---|---|
/// | NFS4ERR_BAD_RANGE | beyond the file system's lock range (see the file tree's tests) |
/// | NFS4ERR_BAD_STATEID, _OLD_STATEID | a bad open or lock stateid |
/// | NFS4ERR_DENIED | another lock owner or a local process holds a conflicting lock |
/// | NFS4ERR_INVAL | the range is empty or extends beyond 2^64 - 1 |
/// | NFS4ERR_ISDIR, _SYMLINK, _WRONG_TYPE | not a regular file |
/// | NFS4ERR_NO_GRACE | a reclaim outside the grace period |
/// | NFS4ERR_NOFILEHANDLE, _STALE | a bad filehandle |
/// | NFS4ERR_OPENMODE | the lock type does not match the open's access mode |
/// | NFS4ERR_DELAY | too many lock owners for the client, or ranges for the file |
@Suite struct LOCKTests {
  private let server = TestServer()
  private let client: TestClient
  private let other: TestClient
  private let file: MemoryTree.Object
  private let open: Stateid4
  private let theirs: Stateid4

  init() throws {
    client = try TestClient(server)
    other = try TestClient(server, "other")
    file = server.tree.add("file", mode: 0o666)
    open = try client.open(file, access: 3).stateid
    theirs = try other.open(file, access: 3).stateid
  }

  @Test("LOCK rejects invalid ranges, bad filehandles and reclaims outside grace")
  func refusals() throws {
    #expect(status { try client.lock(file, under: open, count: 0) } == .NFS4ERR_INVAL)
    #expect(
      status { try client.lock(file, under: open, at: 2, count: .max - 1) } == .NFS4ERR_INVAL)
    let directory = server.tree.add("dir", .NF4DIR)
    #expect(status { try client.lock(directory, under: open) } == .NFS4ERR_ISDIR)
    let link = server.tree.add("link", .NF4LNK)
    #expect(status { try client.lock(link, under: open) } == .NFS4ERR_SYMLINK)
    let locker = Locker4.lockOwner(ExistLockOwner4(lockStateid: open, lockSeqid: 0))
    for (reclaim, object, expected) in [
      (true, file, Nfsstat4.NFS4ERR_NO_GRACE), (false, nil, .NFS4ERR_NOFILEHANDLE),
    ] as [(Bool, MemoryTree.Object?, Nfsstat4)] {
      let arguments = LOCK4args(
        locktype: .READ_LT, reclaim: reclaim, offset: 0, length: 1, locker: locker)
      #expect(status { try client.run(LOCK.self, arguments, on: object) } == expected)
    }
    #expect(server.operations.withState { $0.locks.count } == 0)
  }

  @Test("LOCK rejects unknown, foreign, mismatched and outdated stateids")
  func stateids() throws {
    let made = Stateid4(seqid: 0, other: StateidOther(high: 6 << 56 | 99, low: 0x0a0b_0c0d))
    let another = server.tree.add("another", mode: 0o666)
    for stateid in [made, theirs, .anonymous, .current] {
      #expect(status { try client.lock(file, under: stateid) } == .NFS4ERR_BAD_STATEID)
      #expect(status { try client.lock(file, with: stateid) } == .NFS4ERR_BAD_STATEID)
    }
    #expect(status { try client.lock(another, under: open) } == .NFS4ERR_BAD_STATEID)
    #expect(status { try client.lock(file, with: open) } == .NFS4ERR_BAD_STATEID)
    let first = try client.lock(file, under: open, count: 1)
    let second = try client.lock(file, with: first, at: 5, count: 1)
    #expect(second == Stateid4(seqid: first.seqid + 1, other: first.other))
    #expect(status { try client.lock(file, with: first) } == .NFS4ERR_OLD_STATEID)
    #expect(status { try other.lock(file, with: second) } == .NFS4ERR_BAD_STATEID)
    #expect(status { try client.lock(another, with: second) } == .NFS4ERR_BAD_STATEID)
    // An existing lock owner that is presented as new keeps its stateid.
    let again = try client.lock(file, under: open, at: 9, count: 1)
    #expect(again.other == first.other && server.operations.withState { $0.locks.count } == 1)
  }

  @Test("a lock type that the open's access mode does not allow gets NFS4ERR_OPENMODE")
  func openMode() throws {
    let reading = try client.open(file, owner: "reader", access: 1).stateid
    let writing = try client.open(file, owner: "writer", access: 2).stateid
    for (stateid, bad, good) in [
      (reading, NfsLockType4.WRITE_LT, NfsLockType4.READ_LT), (writing, .READW_LT, .WRITEW_LT),
    ] {
      #expect(status { try client.lock(file, under: stateid, bad) } == .NFS4ERR_OPENMODE)
      let locked = try client.lock(file, under: stateid, owner: "\(good)", good, count: 1)
      try client.unlock(file, locked)
    }
  }

  @Test("NFS4ERR_DENIED reports the owner and type of the conflicting lock")
  func denied() throws {
    try client.lock(file, under: open, owner: "holder", at: 10, count: 10)
    let locker = Locker4.openOwner(
      OpenToLockOwner4(
        openSeqid: 0, openStateid: theirs, lockSeqid: 0,
        lockOwner: StateOwner4(clientid: 0, owner: [9])))
    let arguments = LOCK4args(
      locktype: .READ_LT, reclaim: false, offset: 0, length: 11, locker: locker)
    let denied = try other.denial(LOCK.self, arguments, on: file)
    #expect(denied.offset == 10 && denied.length == 10 && denied.locktype == .WRITE_LT)
    #expect(
      denied.owner == StateOwner4(clientid: client.clientid, owner: Array("holder".utf8)))
    // The denied lock owner leaves no state.
    #expect(server.operations.withState { $0.locks.count } == 1)
    #expect(throws: Never.self) { try other.lock(file, under: theirs, at: 0, count: 10) }
  }

  @Test("lock owners are distinct if either their name or their client differs")
  func owners() throws {
    try client.lock(file, under: open, owner: "a")
    #expect(status { try client.lock(file, under: open, owner: "b") } == .NFS4ERR_DENIED)
    #expect(status { try other.lock(file, under: theirs, owner: "a") } == .NFS4ERR_DENIED)
  }

  @Test("an owner's locks under two opens never conflict, and each ends with its open")
  func opens() throws {
    let second = try client.open(file, owner: "second", access: 3).stateid
    let first = try client.lock(file, under: open, owner: "a", at: 0, count: 10)
    let held = try client.lock(file, under: second, owner: "a", at: 5, count: 10)
    #expect(first.other != held.other)
    #expect(status { try client.lock(file, under: second, owner: "b", at: 4) } == .NFS4ERR_DENIED)
    // A range that was locked again belongs to the later open.
    try client.close(file, open)
    #expect(throws: Never.self) { try other.lock(file, under: theirs, at: 0, count: 5) }
    #expect(status { try other.lock(file, under: theirs, at: 5, count: 1) } == .NFS4ERR_DENIED)
    #expect(status { try other.lock(file, under: theirs, at: 14, count: 1) } == .NFS4ERR_DENIED)
    // The lock-owner's identity outlives the stateid with which it was first seen.
    let again = try client.open(file, owner: "third", access: 3).stateid
    let third = try client.lock(file, under: again, owner: "a", at: 14, count: 1)
    try client.unlock(file, third, at: 14, count: 1)
    let free = FREE_STATEID4args(stateid: third.latest)
    #expect(throws: Never.self) { try client.run(FREE_STATEID.self, free) }
    #expect(throws: Never.self) { try other.lock(file, under: theirs, at: 14, count: 1) }
    try client.close(file, second)
    #expect(throws: Never.self) { try other.lock(file, under: theirs) }
    #expect(server.operations.withState { $0.locks.count } == 1)
  }

  @Test("read locks are shared, a sole reader can upgrade, and a writer can downgrade")
  func upgrade() throws {
    let mine = try client.lock(file, under: open, .READ_LT)
    let shared = try other.lock(file, under: theirs, .READ_LT)
    #expect(status { try client.lock(file, with: mine) } == .NFS4ERR_DENIED)
    try other.unlock(file, shared)
    let writing = try client.lock(file, with: mine)
    #expect(status { try other.lock(file, under: theirs, .READ_LT) } == .NFS4ERR_DENIED)
    try client.lock(file, with: writing, .READ_LT)
    #expect(throws: Never.self) { try other.lock(file, under: theirs, .READ_LT) }
  }

  @Test("NFS locks and local processes' locks exclude each other")
  func localProcesses() throws {
    server.tree.lockLocally(file, LockRange(offset: 5, count: 5))
    let locker = Locker4.openOwner(
      OpenToLockOwner4(
        openSeqid: 0, openStateid: open, lockSeqid: 0,
        lockOwner: StateOwner4(clientid: 0, owner: [9])))
    let arguments = LOCK4args(
      locktype: .WRITE_LT, reclaim: false, offset: 0, length: .max, locker: locker)
    let denied = try client.denial(LOCK.self, arguments, on: file)
    #expect(denied.offset == 5 && denied.length == 5 && denied.owner.clientid == 0)
    #expect(denied.owner.owner == Array("process 4711".utf8))
    try client.lock(file, under: open, at: 0, count: 5)
    let held = try #require(server.tree[file]).locks
    #expect(held.contains { $0.range == LockRange(offset: 0, count: 5) && $0.isExclusive })
  }

  @Test("CLOSE releases locks for both NFS clients and local processes")
  func close() throws {
    let locked = try client.lock(file, under: open)
    try client.close(file, open)
    #expect(server.operations.withState { $0.locks.count } == 0)
    #expect(throws: Never.self) { try other.lock(file, under: theirs) }
    #expect(status { try client.lock(file, with: locked) } == .NFS4ERR_BAD_STATEID)
  }

  @Test("an expired client's locks are released for another client")
  func gone() throws {
    try client.lock(file, under: open)
    server.pass(.seconds(60))
    _ = try other.flags()
    server.pass(.seconds(31))
    server.operations.advanceTime()
    #expect(throws: Never.self) { try other.lock(file, under: theirs) }
    #expect(server.operations.withState { $0.locks.count } == 1)
  }

  @Test("only a blocking waiter is notified when the lock becomes available, and only once")
  func notice() throws {
    let held = try client.lock(file, under: open)
    #expect(
      status { try other.lock(file, under: theirs, owner: "w", .WRITEW_LT) } == .NFS4ERR_DENIED)
    #expect(status { try other.lock(file, under: theirs, owner: "x") } == .NFS4ERR_DENIED)
    _ = server.directives()
    try client.unlock(file, held, at: 1)
    #expect(server.directives().isEmpty)
    try client.unlock(file, held.latest, at: 0, count: 1)
    let said = server.directives()
    guard said.count == 1, case .notifyLock(let notice) = said[0] else {
      Issue.record("\(said)")
      return
    }
    #expect(notice.clientid == other.clientid && notice.owner == Array("w".utf8))
    #expect(notice.file == file.handle)
    let mine = try other.lock(file, under: theirs, owner: "w", .WRITEW_LT)
    try other.unlock(file, mine)
    #expect(server.directives().isEmpty)
  }

  @Test("an owner that waits to upgrade or extend its lock is notified for each range")
  func noticeOfUpgrade() throws {
    let held = try client.lock(file, under: open, .READ_LT, count: 10)
    let mine = try other.lock(file, under: theirs, .READ_LT, count: 10)
    #expect(held.seqid == 1 && mine.seqid == 1)
    #expect(status { try other.lock(file, with: mine, .WRITEW_LT, count: 10) } == .NFS4ERR_DENIED)
    let further = try client.lock(file, with: held, at: 20, count: 10)
    #expect(
      status { try other.lock(file, with: mine, .WRITEW_LT, at: 20, count: 5) } == .NFS4ERR_DENIED)
    try other.lock(file, with: mine, at: 40, count: 1)
    _ = server.directives()
    let rest = try client.unlock(file, further, at: 0, count: 10)
    #expect(server.directives().map(\.kind) == ["notice"])
    try client.unlock(file, rest, at: 20, count: 10)
    #expect(server.directives().map(\.kind) == ["notice"])
  }

  @Test("a waiter is notified when a local process releases its lock")
  func notifiedOfProcesses() throws {
    server.tree.lockLocally(file, LockRange(offset: 0, count: 10))
    #expect(
      status { try client.lock(file, under: open, .WRITEW_LT, at: 5, count: 10) }
        == .NFS4ERR_DENIED)
    _ = server.directives()
    server.operations.lockWaiters.poll()
    #expect(server.directives().isEmpty)
    server.tree.change(file) { $0.locks = [] }
    server.operations.lockWaiters.poll()
    #expect(server.directives().map(\.kind) == ["notice"])
    server.operations.lockWaiters.poll()
    #expect(server.directives().isEmpty)
  }

  @Test("a downgrade, a CLOSE or a client's expiry also notifies waiters")
  func noticesOfOthers() throws {
    for end in 0..<3 {
      let client = try TestClient(server, "client\(end)")
      let open = try client.open(file, access: 3).stateid
      let held = try client.lock(file, under: open)
      #expect(status { try other.lock(file, under: theirs, .READW_LT) } == .NFS4ERR_DENIED)
      _ = server.directives()
      switch end {
      case 0: try client.lock(file, with: held, .READ_LT)
      case 1: try client.close(file, open)
      default: issueDrop(client)
      }
      #expect(server.directives().map(\.kind) == ["notice"], "\(end)")
      if end == 0 { try client.unlock(file, held.latest) }
    }
  }

  private func issueDrop(_ client: TestClient) {
    let now = server.now
    server.send(server.operations.withState { $0.drop(client: client.clientid, now: now) })
  }

  @Test("a waiter that does not retry expires after a minute")
  func forgotten() throws {
    let held = try client.lock(file, under: open)
    #expect(status { try other.lock(file, under: theirs, .WRITEW_LT) } == .NFS4ERR_DENIED)
    server.pass(.seconds(61))
    server.tick()
    try client.unlock(file, held)
    #expect(server.directives().isEmpty)
  }

  @Test("a lock stateid allows the same reads and writes as its open")
  func use() throws {
    let locked = try client.lock(file, under: open, count: 5)
    try client.write(file, locked, "x")
    let read = READ4args(stateid: locked, offset: 0, count: 1)
    #expect(try client.run(READ.self, read, on: file).data.joined == ByteBuffer(string: "x"))
    let reading = try client.open(file, owner: "reader", access: 1).stateid
    let shared = try client.lock(file, under: reading, owner: "r", .READ_LT, at: 9, count: 1)
    #expect(status { try client.write(file, shared) } == .NFS4ERR_OPENMODE)
  }

  @Test("TEST_STATEID accepts a lock stateid, and FREE_STATEID fails while it has locks")
  func free() throws {
    let locked = try client.lock(file, under: open)
    let test = TEST_STATEID4args(stateids: [locked, locked.latest])
    #expect(try client.run(TEST_STATEID.self, test).statusCodes == [.NFS4_OK, .NFS4_OK])
    let free = FREE_STATEID4args(stateid: locked.latest)
    #expect(status { try client.run(FREE_STATEID.self, free) } == .NFS4ERR_LOCKS_HELD)
    try client.unlock(file, locked)
    #expect(status { try client.run(FREE_STATEID.self, free) } == .NFS4_OK)
    #expect(status { try client.run(FREE_STATEID.self, free) } == .NFS4ERR_BAD_STATEID)
  }

  @Test("OPEN sets OPEN4_RESULT_MAY_NOTIFY_LOCK")
  func flags() throws {
    #expect(
      try client.open(file, access: 3).rflags & OPEN4.RESULT_MAY_NOTIFY_LOCK != 0)
  }
}

extension Stateid4 {
  /// The same stateid with seqid 0, which refers to its current version.
  var latest: Stateid4 { Stateid4(seqid: 0, other: other) }
}

import NFSServer
import NFSState
import NFSv4
import Testing
import VFS

/// Tests byte-range locks across a server restart: LOCK with `reclaim` (RFC 8881 §9.11, §18.10).
@Suite struct LockReclaimTests {
  private let disk = TestDisk()

  /// Starts a server with the same recovery records and the same file.
  private func start() -> (server: TestServer, file: MemoryTree.Object) {
    let server = disk.startServer()
    return (server, server.tree.add("file", mode: 0o666))
  }

  /// Reconnects a client after a restart and reclaims its open.
  private func reopened(
    _ name: String, _ file: MemoryTree.Object, at server: TestServer, access: UInt32 = 3
  ) throws -> (client: TestClient, open: Stateid4) {
    let client = try TestClient(server, name)
    let claim = OpenClaim4.previous(.OPEN_DELEGATE_NONE)
    return (client, try client.open(file, access: access, claim: claim).stateid)
  }

  @Test("a client reclaims its lock, and other clients cannot take it")
  func reclaimed() throws {
    let (before, file) = start()
    let holder = try TestClient(before, "holder")
    try holder.lock(file, under: try holder.open(file, access: 3).stateid, at: 10, count: 10)

    let (server, same) = start()
    let other = try TestClient(server, "other")
    let (client, open) = try reopened("holder", same, at: server)
    let stateid = try client.lock(same, under: open, at: 10, count: 10, reclaim: true)
    #expect(try #require(server.tree[same]).locks.count == 1)
    for client in [client, other] { try client.completeReclaim() }
    let theirs = try other.open(same, access: 3).stateid
    #expect(status { try other.lock(same, under: theirs, at: 19, count: 1) } == .NFS4ERR_DENIED)
    try client.unlock(same, stateid)
    #expect(status { try other.lock(same, under: theirs, at: 19, count: 1) } == .NFS4_OK)
  }

  @Test("ranges that a lock owner reclaims one by one do not conflict with each other")
  func pieces() throws {
    let (before, file) = start()
    let holder = try TestClient(before, "holder")
    try holder.lock(file, under: try holder.open(file, access: 3).stateid)
    let (server, same) = start()
    let (client, open) = try reopened("holder", same, at: server)
    for offset: UInt64 in [0, 10, 5] {
      try client.lock(same, under: open, at: offset, count: 5, reclaim: true)
    }
    #expect(server.operations.withState { $0.locks.count } == 1)
  }

  @Test("new locks fail with NFS4ERR_GRACE while locks can be reclaimed")
  func newLocks() throws {
    let (before, file) = start()
    let holder = try TestClient(before, "holder")
    try holder.lock(file, under: try holder.open(file, access: 3).stateid)
    let (server, same) = start()
    let (client, open) = try reopened("holder", same, at: server)
    #expect(status { try client.lock(same, under: open) } == .NFS4ERR_GRACE)
    #expect(status { try client.test(same) } == .NFS4ERR_GRACE)
  }

  @Test("a range already reclaimed by another client gets RECLAIM_CONFLICT and leaves no state")
  func conflict() throws {
    let (before, file) = start()
    for (name, offset) in [("one", 0), ("two", 10)] as [(String, UInt64)] {
      let client = try TestClient(before, name)
      let open = try client.open(file, access: 3).stateid
      try client.lock(file, under: open, at: offset, count: 10)
    }
    let (server, same) = start()
    let (one, first) = try reopened("one", same, at: server)
    let (two, second) = try reopened("two", same, at: server)
    // This is more than the client held, but the server does not persist locks and cannot tell.
    try one.lock(same, under: first, at: 0, count: 15, reclaim: true)
    #expect(
      status { try two.lock(same, under: second, .WRITEW_LT, at: 10, count: 10, reclaim: true) }
        == .NFS4ERR_RECLAIM_CONFLICT)
    #expect(server.operations.withState { $0.locks.count } == 1)
    // The client has lost the lock, so it is not queued as a waiter.
    try one.close(same, first)
    #expect(!server.directives().map(\.kind).contains("notice"))
  }

  @Test("a range that a local process locked during the outage gets RECLAIM_CONFLICT")
  func localProcess() throws {
    let (before, file) = start()
    let holder = try TestClient(before, "holder")
    try holder.lock(file, under: try holder.open(file, access: 3).stateid)
    let (server, same) = start()
    server.tree.lockLocally(same, LockRange(offset: 5, count: 5))
    let (client, open) = try reopened("holder", same, at: server)
    #expect(
      status { try client.lock(same, under: open, reclaim: true) } == .NFS4ERR_RECLAIM_CONFLICT)
    #expect(server.operations.withState { $0.locks.count } == 0)
    #expect(
      status { try client.lock(same, under: open, at: 0, count: 5, reclaim: true) } == .NFS4_OK)
  }

  @Test("a reclaim by a client known to have held no locks gets NFS4ERR_RECLAIM_BAD")
  func neverHeld() throws {
    let (before, file) = start()
    try TestClient(before, "reader").open(file)
    let (server, same) = start()
    let (client, open) = try reopened("reader", same, at: server, access: 1)
    #expect(
      status { try client.lock(same, under: open, .READ_LT, reclaim: true) }
        == .NFS4ERR_RECLAIM_BAD)
    #expect(server.operations.withState { $0.locks.count } == 0)
  }

  @Test("a client that held nothing, has finished or is too late gets NFS4ERR_NO_GRACE")
  func noGrace() throws {
    let (before, file) = start()
    for name in ["done", "late"] {
      let client = try TestClient(before, name)
      let open = try client.open(file, access: 3).stateid
      try client.lock(file, under: open, .READ_LT)
    }
    let (server, same) = start()
    let (done, finished) = try reopened("done", same, at: server)
    let (late, open) = try reopened("late", same, at: server)
    let stranger = try TestClient(server, "stranger")
    #expect(
      status { try stranger.lock(same, under: open, reclaim: true) } == .NFS4ERR_NO_GRACE)
    try done.completeReclaim()
    #expect(status { try done.lock(same, under: finished, reclaim: true) } == .NFS4ERR_NO_GRACE)
    server.pass(.seconds(89))
    #expect(status { try late.lock(same, under: open, .READ_LT, reclaim: true) } == .NFS4_OK)
    // That reclaim extended the grace period by 15 seconds.
    server.pass(.seconds(15))
    #expect(status { try late.lock(same, under: open, reclaim: true) } == .NFS4ERR_NO_GRACE)
  }
}

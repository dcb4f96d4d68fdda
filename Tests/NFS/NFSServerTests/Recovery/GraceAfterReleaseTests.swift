import NFSv4
import Testing

@testable import NFSServer
@testable import NFSSessions
@testable import NFSState

/// Which clients readers wait for after a restart, and how long the grace period lasts.
@Suite struct GraceAfterReleaseTests {
  /// State that readers must wait for while it can be reclaimed.
  enum Exclusion: CaseIterable {
    case writeOpen, upgradedOpen, denial, lock
  }

  /// What a new client's open for reading gets.
  enum Outcome { case delegation, openOnly, grace }

  private let disk = TestDisk()
  private let reclaim = OpenClaim4.previous(.OPEN_DELEGATE_NONE)

  private func start() -> (server: TestServer, file: MemoryTree.Object) {
    let server = disk.startServer()
    return (server, server.tree.add("file", mode: 0o666))
  }

  private func maintain(_ server: TestServer) {
    for _ in 0..<2 {
      server.pass(.seconds(1))
      server.operations.admission.forgetIdleClients()
      server.operations.recovery.flush()
    }
  }

  /// Acquires state on a new file and returns a function that releases it.
  private func acquire(
    _ exclusion: Exclusion, by client: TestClient, at server: TestServer
  ) throws -> () throws -> Void {
    let file = server.tree.add("other", mode: 0o666)
    let noDelegation = OPEN4.SHARE_ACCESS_WANT_NO_DELEG
    switch exclusion {
    case .writeOpen:
      let open = try client.open(file, access: noDelegation | 3).stateid
      return { _ = try client.close(file, open) }
    case .upgradedOpen:
      try client.open(file, access: noDelegation | 1)
      let open = try client.open(file, access: noDelegation | 2).stateid
      let arguments = OPEN_DOWNGRADE4args(
        openStateid: open, seqid: 0, shareAccess: 1, shareDeny: 0)
      return { _ = try client.run(OPEN_DOWNGRADE.self, arguments, on: file) }
    case .denial:
      let open = try client.open(file, access: noDelegation | 1, deny: 1).stateid
      return { _ = try client.close(file, open) }
    case .lock:
      let open = try client.open(file, access: noDelegation | 1).stateid
      let lock = try client.lock(file, under: open, .READ_LT)
      return { _ = try client.unlock(file, lock) }
    }
  }

  private func readAfterRestart() throws -> Outcome {
    let (server, file) = start()
    let reader = try TestClient(server, "reader")
    do {
      return try reader.open(file).delegationStateid == nil ? .openOnly : .delegation
    } catch {
      #expect(status { try reader.open(file) } == .NFS4ERR_GRACE)
      return .grace
    }
  }

  @Test("an absent client blocks readers only if it held the state", arguments: Exclusion.allCases)
  func released(exclusion: Exclusion) throws {
    for isReleased in [false, true] {
      let test = Self()
      let (server, file) = test.start()
      let client = try TestClient(server)
      try client.open(file)
      let release = try acquire(exclusion, by: client, at: server)
      maintain(server)
      if isReleased { try release() }
      maintain(server)
      let held: Outcome = exclusion == .denial ? .grace : .openOnly
      #expect(try test.readAfterRestart() == (isReleased ? .delegation : held))
    }
  }

  @Test("a deny mode blocks opens, whether it precedes or follows an open for writing")
  func denialAndWrite() throws {
    for denials: [UInt32] in [[0, 1], [1, 0]] {
      let test = Self()
      let (server, _) = test.start()
      let client = try TestClient(server)
      for deny in denials {
        try client.open(server.tree.add("file\(deny)", mode: 0o666), access: 3, deny: deny)
      }
      #expect(try test.readAfterRestart() == .grace)
    }
  }

  @Test("a writer reclaims its open beside a new reader, but cannot add a denial, in two restarts")
  func writerAfterReader() throws {
    let (before, file) = start()
    try TestClient(before).open(file, access: 3)
    for _ in 0..<2 {
      let (server, same) = start()
      let reader = try TestClient(server, "reader")
      try reader.open(same)
      let writer = try TestClient(server)
      let delegated = OpenClaim4.previous(.OPEN_DELEGATE_WRITE)
      #expect(status { try writer.open(same, deny: 1, claim: reclaim) } == .NFS4ERR_RECLAIM_BAD)
      #expect(status { try writer.open(same, access: 3, claim: delegated) } == .NFS4ERR_RECLAIM_BAD)
      #expect(status { try writer.open(same, access: 3, claim: reclaim) } == .NFS4_OK)
    }
  }

  @Test("a client that writes again blocks delegations again, from the moment of its open")
  func again() throws {
    let (server, file) = start()
    let client = try TestClient(server)
    try client.open(file)
    try acquire(.writeOpen, by: client, at: server)()
    maintain(server)
    #expect(disk.records.map(\.excludesReaders) == [false])
    try client.open(server.tree.add("third", mode: 0o666), access: 3)
    #expect(try readAfterRestart() == .openOnly)
  }

  @Test("only a running request that is older than the previous pass keeps a client's flag")
  func runningRequest() throws {
    for isOld in [false, true] {
      let test = Self()
      let (server, file) = test.start()
      let client = try TestClient(server)
      try client.open(file)
      try acquire(.writeOpen, by: client, at: server)()
      func beginRequest() {
        _ = server.sessions.open(
          client.request { $0.append(PUTROOTFH.self, Void4()) }, caller: client.caller,
          connection: client.connection)
      }
      if isOld { beginRequest() }
      server.operations.admission.forgetIdleClients()
      server.pass(.seconds(1))
      if !isOld { beginRequest() }
      maintain(server)
      #expect(test.disk.records.map(\.excludesReaders) == [isOld])
    }
  }

  @Test("a request for write access during a pass keeps the client's flag")
  func race() {
    let key = ReclaimKey(ownerid: [1], uid: 0)
    var ledger = ReclaimLedger(history: ReclaimHistory(), leaseSeconds: 90, now: .zero)
    _ = ledger.hold(key, excludes: .opens)
    #expect(ledger.takeQuietExcluders(now: .seconds(1)).keys.isEmpty)
    #expect(ledger.takeQuietExcluders(now: .seconds(2)).keys == [key])
    _ = ledger.hold(key, excludes: .opens)
    ledger.stopExcluding([key])
    #expect(ledger.record(of: key)?.excludesReaders == true)
  }

  /// Restarts a server that knows one client that returns and one that stays absent.
  private func restartWithAbsentClient() throws -> (TestServer, MemoryTree.Object, TestClient) {
    let (before, file) = start()
    try TestClient(before).open(file)
    try TestClient(before, "absent").open(file)
    let (server, same) = start()
    server.pass(.seconds(80))
    return (server, same, try TestClient(server))
  }

  @Test("reclaims extend the grace period, by one lease at most")
  func extended() throws {
    let (server, file, client) = try restartWithAbsentClient()
    for second in stride(from: 80, to: 180, by: 10) {
      #expect(status { try client.open(file, owner: "\(second)", claim: reclaim) } == .NFS4_OK)
      server.pass(.seconds(10))
    }
    #expect(status { try client.open(file, claim: reclaim) } == .NFS4ERR_NO_GRACE)
  }

  @Test("an extension ends when reclaims stop, even if the client keeps renewing its lease")
  func extensionEnds() throws {
    let (server, file, client) = try restartWithAbsentClient()
    try client.open(file, claim: reclaim)
    server.pass(.seconds(14))
    #expect(try client.flags() == .RESTART_RECLAIM_NEEDED)
    server.pass(.seconds(1))
    #expect(status { try client.open(file, owner: "late", claim: reclaim) } == .NFS4ERR_NO_GRACE)
  }

  @Test("a refused reclaim does not extend the grace period")
  func refusedReclaim() throws {
    let (server, file, _) = try restartWithAbsentClient()
    let stranger = try TestClient(server, "stranger")
    #expect(status { try stranger.open(file, claim: reclaim) } == .NFS4ERR_NO_GRACE)
    #expect(server.operations.recovery.standing.graceLeft == .seconds(10))
  }
}

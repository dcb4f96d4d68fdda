import Dispatch
import NFSv4
import NIOCore
import NIOPosix
import ONCRPC
import Synchronization
import Testing
import VFS

@testable import Exports
@testable import FilerClients
@testable import ScriptedFilers

private let ann = AuthsysParms(uid: 1000, gid: 1000)

/// One server of a failover cluster. As with etcd, its writes fail once it has been deposed.
private final class Leader: Sendable {
  let store = ScriptedNFSv4Filer.Store()
  let fence: NFSv4Fence
  private let filer: ScriptedNFSv4Filer

  init(at filer: ScriptedNFSv4Filer, after previous: Leader? = nil) {
    self.filer = filer
    fence = NFSv4Fence(store: store, problems: filer.problems)
    previous?.store.isFull.store(true, ordering: .relaxed)
    let documents = previous?.store.documents.withLock { $0 } ?? [:]
    store.documents.withLock { $0 = documents }
  }

  func options(_ export: String = "data") -> FilerOptions {
    var options = FilerOptions(
      address: FilerAddress(host: "127.0.0.1", path: "/a/b/c", port: filer.port),
      clientName: export, store: store, documentSuffix: export,
      group: MultiThreadedEventLoopGroup.singleton, problems: filer.problems)
    options.fence = fence
    return options
  }

  func serve(_ export: String = "data") throws(StorageError) -> NFSv4Client {
    try NFSv4Client(options(export), timeout: .seconds(120))
  }

  func storedSessions() throws -> [NFSv4Fence.Entry] {
    try store.readJSON([NFSv4Fence.Entry].self, from: NFSv4Fence.document) ?? []
  }
}

extension ScriptedNFSv4Filer {
  fileprivate var sessions: Set<Sessionid4> { with { Set($0.sessions.keys) } }
}

@Suite struct NFSv4FenceTests {
  @Test("a successor destroys the sessions of all exports, and resumes the locks")
  func takeover() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let file = filer.with { $0.add("file") }
      let first = Leader(at: filer)
      let (old, other) = (try first.serve(), try first.serve("other"))
      let range = LockRange(offset: 0, count: 10)
      let held = try old.locks(of: 1, through: old.open(file, access: [.read, .write], as: ann))
      _ = try held.lock(range, isExclusive: true)
      let sessions = filer.sessions
      let stored = try first.storedSessions().map(\.id)
      #expect(Set(stored) == sessions && sessions.count == 3)

      filer.with {
        $0.needsBindingToDestroy = true
        $0.errors[.OP_DESTROY_SESSION] = [.NFS4ERR_DELAY, .NFS4ERR_BACK_CHAN_BUSY]
      }
      let new = try Leader(at: filer, after: first).serve()
      #expect(filer.sessions.isDisjoint(with: sessions))
      let locks = try new.locks(of: 1, through: new.open(file, access: [.read, .write], as: ann))
      #expect(locks.isInherited)
      #expect(filer.with { $0.lockedRanges } == [0...9])
      #expect(filer.problems.counts["filer_not_fenced"] == nil)
      withExtendedLifetime((held, locks)) {
        for client in [old, other, new] { client.shutDown(keepsLocks: true) }
      }
    }
  }

  @Test("a deposed leader's call is refused, and it gets no new session")
  func deposed() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let first = Leader(at: filer)
      let old = try first.serve()
      let new = try Leader(at: filer, after: first).serve("other")
      let before = filer.with { $0.executions }
      let job = NFSv4Job([.init(PUTROOTFH.self, Void4())], as: ann)
      while filer.problems.counts["filer_state_refused"] == nil {
        let reply = old.table.session.call(.query, until: .now() + .milliseconds(50)) { _ in job }
        try #require(reply.status == .NFS4ERR_DELAY)
      }
      #expect(filer.with { $0.executions } == before)
      for client in [old, new] { client.shutDown(keepsLocks: true) }
    }
  }

  @Test("an export waits while a session of the previous leader runs a call")
  func busySession() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let first = Leader(at: filer)
      let old = try first.serve()
      let second = Leader(at: filer, after: first)
      let session = try NFSv4Export.connect(second.options(), name: "new", until: .distantFuture)
        .session
      filer.with { $0.errors[.OP_DESTROY_SESSION] = [.NFS4ERR_DELAY] }
      let error = #expect(throws: StorageError.self) {
        try second.fence.excludePredecessors(of: session, until: .now())
      }
      #expect(error?.cause == .outage)

      // The second leader has passed the first one's session on.
      let new = try Leader(at: filer, after: second).serve()
      let ended = [old.table.session, session].compactMap { $0.entry?.id }
      #expect(ended.count == 2 && filer.sessions.isDisjoint(with: ended))
      session.shutDown(keepsState: true)
      for client in [old, new] { client.shutDown(keepsLocks: true) }
    }
  }

  @Test("a filer that refuses to destroy a session is served, and reported")
  func refusal() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let first = Leader(at: filer)
      let old = try first.serve()
      filer.with { $0.errors[.OP_DESTROY_SESSION] = [.NFS4ERR_WRONG_CRED] }
      let new = try Leader(at: filer, after: first).serve()
      #expect(filer.problems.counts["filer_not_fenced"] == 1)
      for client in [old, new] { client.shutDown(keepsLocks: true) }
    }
  }

  @Test("the document does not keep the sessions that a filer has lost")
  func replacedSessions() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let leader = Leader(at: filer)
      let client = try leader.serve()
      for isRestart in [true, false, true] {
        if isRestart { filer.restart(hasGrace: false) } else { filer.with { $0.sessions = [:] } }
        _ = try client.attributes(of: [client.facts.root], as: ann)[0].get()
        let stored = try leader.storedSessions().map(\.id)
        #expect(stored == Array(filer.sessions))
      }
      client.shutDown(keepsLocks: false)
    }
  }

  @Test("the probe passes only a filer that ends a session for all its connections")
  func probe() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      var options = Leader(at: filer).options()
      options.fence = nil
      func expectObstacle(_ text: String) throws {
        let obstacle = try options.obstacleToFence(timeout: .seconds(120))
        #expect(obstacle?.contains(text) == true, "\(obstacle ?? "none")")
      }
      filer.with { $0.needsBindingToDestroy = true }
      let obstacle = try options.obstacleToFence(timeout: .seconds(120))
      #expect(obstacle == nil)
      #expect(filer.with { $0.sessions.isEmpty && $0.clients.isEmpty })
      filer.with { $0.errors[.OP_DESTROY_SESSION] = [.NFS4ERR_WRONG_CRED] }
      try expectObstacle("NFS4ERR_WRONG_CRED")
      filer.with { $0.keepsDestroyedSessions = true }
      try expectObstacle("still knows")
      options.route = FilerRoute(FilerAddress(host: "127.0.0.1", path: "/", version: .v3))
      try expectObstacle("NFSv3")
    }
  }
}

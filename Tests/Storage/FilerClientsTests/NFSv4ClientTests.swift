import NFSv4
import NIOCore
import ONCRPC
import Support
import Testing
import VFS

@testable import Exports
@testable import FilerClients
@testable import ScriptedFilers

private let ann = AuthsysParms(uid: 1000, gid: 1000)
private let bob = AuthsysParms(uid: 1001, gid: 1000)
private let both: FileAccess = [.read, .write]
private let data = ByteBuffer(bytes: (0..<20000).map { UInt8($0 % 251) })

private func name(_ text: String) -> [UInt8] { Array(text.utf8) }
private func bytes(_ offset: UInt64, _ count: UInt64) -> LockRange {
  LockRange(offset: offset, count: count)
}

/// Returns the status that `body` throws.
private func status<Value>(_ body: () throws -> Value) -> Nfsstat4? {
  do { _ = try body() } catch { return error as? Nfsstat4 }
  return .NFS4_OK
}

private func check<Value: Equatable>(
  _ found: Value, _ wanted: Value, at location: SourceLocation = #_sourceLocation
) throws {
  try #require(found == wanted, sourceLocation: location)
}

extension NFSv4Client {
  fileprivate func contents(of file: NfsFh4, through open: (any FilerOpen)? = nil) throws
    -> ByteBuffer
  {
    try read([FilerRange(file: file, open: open, offset: 0, count: 30000)], as: ann)[0].get().bytes
  }

  fileprivate func put(through open: any FilerOpen) throws {
    try check(write(data, at: 0, stability: .UNSTABLE4, through: open).count, data.readableBytes)
  }

  fileprivate func make(_ text: String) throws -> FilerCreation {
    try makeNode(.dir, named: name(text), in: facts.root, attributes: FileAttributes(), as: ann)
  }
}

@Suite struct NFSv4ClientTests {
  @Test("a filer that cannot be used is refused with the right cause")
  func refusals() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      func refuses(_ path: String, _ cause: StorageError.Cause, _ text: String) throws {
        do throws(StorageError) { _ = try filer.client(path: path) } catch {
          try check(error.cause, cause)
          return try check(error.description.contains(text) ? text : error.description, text)
        }
        Issue.record("no refusal with '\(text)'")
      }
      try refuses("/a/x", .missingDirectory, "does not exist")
      filer.with { $0.errors[.OP_LOOKUP] = [.NFS4ERR_WRONGSEC] }
      try refuses("/a", .other, "requires Kerberos")
      filer.with { $0.errors[.OP_EXCHANGE_ID] = [.NFS4ERR_DELAY] }
      try refuses("/a", .outage, "busy")
      filer.with { $0.expireType = 2 }
      try refuses("/a", .other, "can expire")
      filer.with { $0.operationLimit = 4 }
      try refuses("/a", .other, "only 4 operations")
      filer.with { $0.minorversion = 0 }
      try refuses("/a", .other, "does not offer NFSv4.1")
    }
  }

  @Test("files work with five operations, short transfers and no anonymous stateid")
  func narrowFiler() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      filer.with {
        $0.minorversion = 1
        $0.operationLimit = 5
        $0.shortBytes = 3000
        $0.refusesAnonymous = true
        $0.forcesDelegations = true
        $0.owners = [1000: .name(name("ann@example.org"))]
      }
      let client = try filer.client()
      let root = client.facts.root
      try check(client.facts.version, .v41)
      var new = FileAttributes()
      new.mode = 0o640
      do {
        let (creation, open) = try client.create(
          name("f"), in: root, attributes: new, verifier: 3, access: both, as: ann)
        try check([creation.attributes.mode, creation.attributes.numlinks], [0o640, 1])
        try check(creation.attributes.owner, .name(name("ann@example.org")))
        try client.put(through: open)
        // Closing another user's open leaves this one alone.
        _ = try client.open(open.file, access: .read, as: bob)
        try client.table.settle()
        try check(client.contents(of: open.file, through: open), data)
        try check(filer.with { $0.executions[.OP_OPEN] }, 2)
      }
      let directory = try client.make("d").attributes.filehandle ?? root
      _ = try client.rename(name("f"), in: root, to: name("g"), in: directory, as: ann)
      let file = try client.lookup(name("g"), in: directory, as: ann).attributes.filehandle ?? root
      try check(client.contents(of: file), data)
      new.size = 5
      try check(client.setAttributes(new, of: file, through: nil, as: ann).1?.size, 5)
      try check(filer.reaches { $0.states.isEmpty }, true)
      try check(filer.problems.active, [])
    }
  }

  @Test("objects share COMPOUNDs, and an error or an ACL affects only its own object")
  func batches() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let odd = filer.with {
        [
          $0.add("secret", .init(refusal: .NFS4ERR_ACCESS)), $0.add("huge", .init(aclCount: 2000)),
          $0.add("moved", .init(refusal: .NFS4ERR_MOVED)),
        ]
      }
      let files = (0..<70).map { number in filer.with { $0.add("f\(number)") } }
      let client = try filer.client()
      let root = client.facts.root
      let before = filer.with { $0.requestCount }
      try check(client.attributes(of: files, as: ann).map { try $0.get().fileid }, Array(7..<77))
      try check(filer.with { $0.requestCount } - before, 10)
      let acls = client.acls(of: odd + [ScriptedTree().handle(999), files[0]], as: ann)
      try check(
        acls.map { $0.map { $0.acl?.count } },
        [
          .success(nil), .success(nil), .failure(.NFS4ERR_MOVED), .failure(.NFS4ERR_STALE),
          .success(1),
        ])
      try check(
        ["secret", "huge", "moved"].map { text in
          status { try client.lookup(name(text), in: root, as: ann) }
        }, [.NFS4_OK, .NFS4_OK, .NFS4ERR_MOVED])
      let page = try client.readDirectory(root, after: 0, verifier: 0, as: ann).entries.prefix(4)
      try check(page.map(\.attributes.filehandle), [odd[0], odd[1], nil, files[0]])
      try check(page.map(\.attributes.rdattrError), [nil, nil, .NFS4ERR_MOVED, nil])
      try check(page.map(\.attributes.acl?.count), [nil, nil, nil, 1])
      try check(filer.problems.active, [])
    }
  }

  @Test("a change runs once despite delays and lost replies, or fails and is reported")
  func once() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let client = try filer.client()
      filer.with { $0.errors = [.OP_CREATE: [.NFS4ERR_DELAY], .OP_GETFH: [.NFS4ERR_DELAY]] }
      try check(client.make("delayed").attributes.fileid, 4)
      filer.with { $0.losesReplyTo = .OP_CREATE }
      try check(client.make("lost").attributes.fileid, 5)
      filer.with { $0.sessions = [:] }
      try check(client.make("expired").attributes.fileid, 6)
      filer.with { $0.losesReplyTo = .OP_ACCESS }
      _ = try client.access(to: [client.facts.root], as: ann)[0].get()
      try check(filer.problems.active, [])
      for dropsSession in [false, true] {
        filer.with {
          $0.cachesReplies = dropsSession
          $0.dropsSessionsWithReply = dropsSession
          $0.losesReplyTo = .OP_CREATE
        }
        try check(status { try client.make("\(dropsSession)") }, .NFS4ERR_IO)
      }
      try check(filer.with { $0.executions[.OP_CREATE] }, 5)
      try check(filer.problems.counts, ["filer_misbehaves": 2])
    }
  }

  @Test("a query gives up in an outage, and shutting down ends a change")
  func outage() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let client = try filer.client(readTimeout: .milliseconds(50))
      let delays = [Nfsstat4](repeating: .NFS4ERR_DELAY, count: 1000)
      filer.with { $0.errors = [.OP_ACCESS: delays, .OP_CREATE: delays] }
      try check(
        status { try client.access(to: [client.facts.root], as: ann)[0].get() }, .NFS4ERR_DELAY)
      client.table.queue.async {
        _ = filer.reaches { $0.errors[.OP_CREATE]?.count ?? 0 < 995 }
        client.shutDown(keepsLocks: false)
      }
      try check(status { try client.make("d") }, .NFS4ERR_DELAY)
    }
  }

  @Test("opens and locks are reclaimed after the filer restarts")
  func reclaim() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let file = filer.with { $0.add("f") }
      let client = try filer.client()
      let open = try client.open(file, access: both, as: ann)
      let locks = try client.locks(of: 1, through: open)
      for offset: UInt64 in [0, 10, 30, 50] {
        _ = try locks.lock(bytes(offset, 10), isExclusive: true)
      }
      try locks.unlock(bytes(30, 10))
      // The file can no longer be opened, so this owner shares the plain open.
      filer.with { $0.tree.nodes[4].mode = 0 }
      var other: (any FilerLocks)? = try client.locks(of: 2, through: open)
      try check(other?.lock(bytes(55, 1), isExclusive: true)?.range, bytes(50, 10))
      try check(other?.lock(bytes(70, 1), isExclusive: true), nil)
      try client.put(through: open)
      filer.restart()
      try client.put(through: locks)
      try client.put(through: open)
      try check(filer.with { $0.lockedRanges }, [0...19, 50...59, 70...70])
      try check(client.dataLossCount, 1)
      other = nil
      try check(client.conflict(with: bytes(70, 1), isExclusive: true, on: file, as: bob), nil)
      try check(locks.isLost, false)
    }
  }

  @Test("a lost open is opened again, and a lost lock fails its I/O", arguments: [false, true])
  func loss(isRevoked: Bool) async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let client = try filer.client()
      let open = try client.open(filer.with { $0.add("f") }, access: both, as: ann)
      let locks = try client.locks(of: 1, through: open)
      _ = try locks.lock(bytes(0, 10), isExclusive: true)
      if isRevoked { filer.with { $0.revokeAll() } } else { filer.restart(hasGrace: false) }
      try check(status { try client.put(through: locks) }, .NFS4ERR_IO)
      try check(status { try locks.lock(bytes(0, 10), isExclusive: true) }, .NFS4ERR_IO)
      try check(locks.isLost, true)
      try client.put(through: open)
      try check(filer.reaches { $0.states.count == 1 }, true)
      try check(filer.problems.counts, ["filer_lock_lost": 1])
      try check(client.locks(of: 1, through: open).lock(bytes(0, 1), isExclusive: true), nil)
    }
  }

  @Test(
    "the next run inherits the locks that the filer has kept, and releases all other state",
    arguments: [nil, true, false])
  func inheritance(filerHasGrace: Bool?) async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let file = filer.with { $0.add("f") }
      let old = try filer.client()
      let held = try [1, 2].map { (id: UInt64) in
        let locks = try old.locks(of: id, through: old.open(file, access: both, as: ann))
        _ = try locks.lock(bytes(id, 1), isExclusive: true)
        return locks
      }
      withExtendedLifetime(held) { old.shutDown(keepsLocks: true) }
      if let filerHasGrace { filer.restart(hasGrace: filerHasGrace) }
      let client = try filer.client()
      let locks = try client.locks(of: 1, through: client.open(file, access: both, as: ann))
      let isKept = filerHasGrace != false
      try check(locks.isInherited, isKept)
      client.releaseInheritedLocks()
      try check(filer.reaches { $0.states.count == (isKept ? 3 : 2) }, true)
      try check(filer.with { $0.lockedRanges }, isKept ? [1...1] : [])
      withExtendedLifetime(locks) { client.shutDown(keepsLocks: false) }
      try check(filer.store.read("filer-locks-v4mds"), nil)
    }
  }

  @Test("a downgrade that the filer has made is not refused because it cannot be stored")
  func unstoredDowngrade() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let (file, client) = try (filer.with { $0.add("f") }, filer.client())
      let locks = try client.locks(of: 1, through: client.open(file, access: both, as: ann))
      _ = try locks.lock(bytes(0, 10), isExclusive: true)
      filer.store.isFull.store(true, ordering: .relaxed)
      try check(status { try locks.lock(bytes(20, 1), isExclusive: false) } == .NFS4_OK, false)
      try check(status { try locks.lock(bytes(0, 10), isExclusive: false) }, .NFS4_OK)
    }
  }

  @Test("only a client ID that has state renews its lease")
  func renewal() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      filer.with { $0.leaseSeconds = 1 }
      let idle = try filer.client("idle")
      let client = try filer.client()
      let open = try client.open(filer.with { $0.add("f") }, access: both, as: ann)
      let locks = try client.locks(of: 1, through: open)
      try withExtendedLifetime(locks) { try check(filer.reaches { $0.renewers.count == 2 }, true) }
      try check(filer.with { $0.renewers.contains(idle.table.session.view.clientid) }, false)
    }
  }

  @Test("a delegation ends with a recall, a restart, an open for writing and its release")
  func delegations() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let file = filer.with { $0.add("f") }
      let client = try filer.client()
      let endings: [() throws -> Void] = [
        { try filer.callBack(CB_RECALL.self) { .init(stateid: $0, truncate: false, fh: file) } },
        {
          try filer.callBack(CB_RECALL_ANY.self) { _ in .init(objectsToKeep: 0, typeMask: .init(1))
          }
        },
        { _ = try client.open(file, access: .write, as: ann) },
        {
          filer.restart(hasGrace: false)
          _ = try client.access(to: [file], as: ann)[0].get()
        },
      ]
      for end in endings {
        let delegation = try client.readDelegations(of: [file], as: ann)[0].get().delegation
        try check(delegation?.isValid, true)
        try check(filer.with { $0.states.values.map(\.isDelegation) }, [true])
        try end()
        try check(delegation?.isValid, false)
        try client.table.settle()
        try check(filer.reaches { $0.states.isEmpty }, true)
      }
      try check(client.readDelegations(of: [file], as: ann)[0].get().delegation?.isValid, true)
      try check(filer.reaches { $0.states.isEmpty }, true)
    }
  }

  @Test("a credential that the filer rejects fails only that user's calls")
  func rejectedCredential() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let client = try filer.client()
      let (root, connection) = (client.facts.root, client.table.session.slots.connection)
      filer.with { $0.rejectedUser = bob.uid }
      for _ in 0..<3 {
        try check(status { try client.access(to: [root], as: bob)[0].get() }, .NFS4ERR_ACCESS)
        try check(status { try client.access(to: [root], as: ann)[0].get() }, .NFS4_OK)
      }
      try check(client.table.session.slots.connection === connection, true)
      try check(filer.problems.counts.isEmpty, true)
    }
  }

  @Test("the slots in use follow the filer's target")
  func slotTarget() async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let file = filer.with { $0.add("f") }
      let client = try filer.client()
      let ranges = (0..<8).map { FilerRange(file: file, open: nil, offset: $0, count: 1) }
      for target: UInt32 in [0, 1] {
        filer.with { $0.targetSlot = target }
        _ = try client.attributes(of: [file], as: ann)[0].get()
        filer.with { $0.claimedSlots = [] }
        for result in client.read(ranges, as: ann) { _ = try result.get() }
        try check(filer.with { $0.claimedSlots }.max(), target)
      }
    }
  }

  @Test("corrupt replies cause neither a crash nor a hang", arguments: [1, 2] as [UInt64])
  func corruption(seed: UInt64) async throws {
    try await ScriptedNFSv4Filer.run { filer in
      let file = filer.with { $0.add("f") }
      let client = try filer.client()
      let root = client.facts.root
      filer.with { $0.fuzzer = SplitMix64(seed: seed) }
      for round in 0..<25 {
        _ = client.acls(of: [root, file, file], as: ann)
        _ = try? client.lookup(name("f"), in: root, as: ann)
        _ = try? client.readDirectory(root, after: 0, verifier: 0, as: ann)
        _ = try? client.make("d\(round)")
        _ = try? client.link(file, as: name("l"), in: root, as: ann)
        _ = try? client.remove(name("l"), in: root, isDirectory: false, as: ann)
        _ = client.readDelegations(of: [file, file], as: ann)
        _ = try? client.contents(of: file)
        guard let open = try? client.open(file, access: both, as: ann) else { continue }
        _ = try? client.write(data, at: 0, stability: .UNSTABLE4, through: open)
        _ = try? client.locks(of: 1, through: open).lock(bytes(0, 1), isExclusive: true)
      }
      filer.with { $0.fuzzer = nil }
      try check(filer.problems.counts["filer_misbehaves"] == nil, false)
      // A slot or a connection may still be affected by the last corrupt reply.
      let results = (0..<5).map { _ in status { try client.lookup(name("f"), in: root, as: ann) } }
      try check(results.last, .NFS4_OK)
    }
  }
}

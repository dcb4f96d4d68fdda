import Exports
import NFSv4
import NIOCore
import ONCRPC
import Support
import Testing
import VFS

@testable import FilerClients
@testable import ScriptedFilers

private let user = AuthsysParms(uid: 1000, gid: 100)
private let sample = ByteBuffer(bytes: (0..<5000).map { UInt8($0 % 251) })
private let first = LockRange(offset: 5, count: 10)
private let rest = LockRange(offset: 100, count: .max)

private func mode(_ bits: UInt32) -> FileAttributes {
  var attributes = FileAttributes()
  attributes.mode = bits
  return attributes
}

private func status(_ body: () throws -> Any?) -> Nfsstat4? {
  do {
    _ = try body()
    return .NFS4_OK
  } catch {
    return error as? Nfsstat4
  }
}

extension NFSv3Client {
  fileprivate func newFile(_ name: UInt8 = 102, verifier: Verifier4? = nil) throws -> any FilerOpen
  {
    try create(
      [name], in: facts.root, attributes: mode(0o640), verifier: verifier, access: .write, as: user
    ).1
  }

  fileprivate func contents(of open: any FilerOpen) throws -> FilerData {
    try read([FilerRange(file: open.file, open: open, offset: 0, count: .max)], as: user)[0].get()
  }

  fileprivate func listing() throws -> [DirectoryEntry] {
    var page = FilerListing(entries: [], verifier: 0, isEnd: false)
    var all: [DirectoryEntry] = []
    while !page.isEnd, all.count < 100 {
      page = try readDirectory(
        facts.root, after: all.last?.cookie ?? 0, verifier: page.verifier, as: user)
      all += page.entries
    }
    return all
  }
}

@Suite struct NFSv3ClientTests {
  @Test("a refused export is explained, with a cause that says whether to retry")
  func refusals() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      typealias Quirk = (inout ScriptedNFSv3Filer.State) -> Void
      let cases: [(Quirk, String, StorageError.Cause)] = [
        ({ $0.mountStatus = 2 }, "has no directory", .missingDirectory),
        ({ $0.mountStatus = 13 }, "does not export", .other),
        ({ $0.flavors = [390_003] }, "only with Kerberos", .other),
        ({ $0.faults = [("FSINFO", .jukebox)] }, "busy", .outage),
        ({ $0.faults = [("NULL", .loseReply)] }, "cannot reach", .outage),
        ({ $0.ignoresPaths = true }, "mounts its root", .other),
        ({ $0.missingPrograms = [100_005] }, "no MOUNT", .outage),
      ]
      for (quirk, text, cause) in cases {
        filer.with { state in
          (state.mountStatus, state.flavors) = (0, [1])
          quirk(&state)
        }
        let error = #expect(throws: StorageError.self) { try filer.client() }
        let message = error?.description ?? ""
        #expect(error == StorageError(message, cause) && message.contains(text))
      }
    }
  }

  @Test("a filer without ACLs, lockd or statd is usable, and the facts say what is missing")
  func missingServices() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      for (programs, text) in [([100_227, 100_021], "lock manager"), ([100_024], "rpc.statd")] {
        filer.with {
          $0.missingPrograms = Set(programs.map(UInt32.init))
          $0.hasEmptyACLs = true
        }
        let client = try filer.client()
        let open = client.open(client.facts.root, access: .read, as: user)
        #expect(!client.facts.hasACLs && client.obstacleToLocks()?.reason.contains(text) == true)
        #expect(try client.acls(of: [open.file], as: user)[0].get().acl == nil)
        #expect(status { try client.locks(of: 1, through: open) } == .NFS4ERR_NOTSUPP)
      }
    }
  }

  @Test("a GETACL without a reply does not switch ACLs off")
  func lostACLProbe() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      filer.with { $0.faults = [("GETACL", .loseReply)] }
      let client = try filer.client()
      #expect(client.facts.hasACLs)
      filer.with { $0.faults = [("GETACL", .dropCall)] }
      let error = #expect(throws: StorageError.self) { try filer.client(setupLimit: .seconds(1)) }
      #expect(error?.cause == .outage)
    }
  }

  @Test(
    "results are the same without optional results and with short transfers",
    arguments: [false, true])
  func operations(isPlain: Bool) async throws {
    try await ScriptedNFSv3Filer.run { filer in
      filer.with { ($0.omitsOptionalResults, $0.shortBytes) = (isPlain, isPlain ? 700 : .max) }
      let client = try filer.client()
      let root = client.facts.root
      let before = try client.attributes(of: [root], as: user)[0].get().change
      let made = try client.makeNode(
        .dir, named: [100], in: root, attributes: mode(0o750), as: user)
      #expect(made.attributes == (try client.lookup([100], in: root, as: user).attributes))
      #expect(made.directory.atomic?.before == (isPlain ? nil : before))
      let open = try client.newFile()
      let written = try client.write(sample, at: 0, stability: .UNSTABLE4, through: open)
      let read = try client.contents(of: open)
      #expect(written.count == 5000 && written.committed == .UNSTABLE4 && read.bytes == sample)
      #expect(read.attributes == written.attributes && (read.attributes == nil) == isPlain)
      let link = try client.makeNode(
        .lnk([102]), named: [108], in: root, attributes: .init(), as: user)
      #expect(try client.readLink(link.attributes.filehandle ?? root, as: user) == [102])
      _ = try client.link(open.file, as: [104], in: root, as: user)
      _ = try client.remove([102], in: root, isDirectory: false, as: user)
      #expect(
        status { try client.rename([104], in: root, to: [100], in: root, as: user) }
          == .NFS4ERR_EXIST)
      let entries = try client.listing()
      #expect(entries.map(\.name) == [[100], [108], [104]])
      #expect(entries[2].attributes.filehandle == (isPlain ? nil : open.file))
      let space = try client.fileSystem(of: open.file, as: user)
      #expect(space.maxname == 143 && space.spaceAvail == 4 && space.filesAvail == 1)
      #expect(try client.access(to: [root], as: user)[0].get().0.rawValue == 0x3f)

      var new = FileAttributes()
      let entry = Nfsace4(type: 0, flag: 3, accessMask: ACE4.READ_DATA, who: Array("55".utf8))
      new.acl = [entry]
      #expect(client.setAttributes(new, of: root, through: nil, as: user).0.set == new.present)
      let acls = try client.acls(of: [root, open.file], as: user).map { try $0.get().acl }
      #expect(acls[0]?.filter { $0.who == entry.who }.map(\.flag) == [0, 11] && acls[1] == [])
      #expect(filer.problems.active.isEmpty)
    }
  }

  @Test("an exclusive creation is one call, and succeeds again only with its verifier")
  func exclusiveCreation() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let client = try filer.client()
      #expect(try filer.calls { _ = try client.newFile(verifier: .max - 9) } == ["CREATE"])
      let statuses = [.max - 9, 1, nil].map { other in
        status { try client.newFile(verifier: other) }
      }
      #expect(statuses == [.NFS4_OK, .NFS4ERR_EXIST, .NFS4ERR_EXIST])
    }
  }

  @Test("a change is made once despite JUKEBOX and lost replies")
  func retransmission() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let client = try filer.client()
      filer.with { $0.faults = [.jukebox, .loseReply, .loseReply].map { ("CREATE", $0) } }
      #expect(try filer.calls { _ = try client.newFile() }.count == 4)
    }
  }

  @Test("calls and locks follow a name to its new address")
  func movingAddress() async throws {
    try await ScriptedNFSv3Filer.run(on: ["127.0.0.1", "127.0.0.2"]) { filer in
      let client = try filer.client()
      let locks = try client.locks(of: 1, through: client.newFile())
      _ = try locks.lock(first, isExclusive: true)
      filer.with { $0.address = "127.0.0.2" }
      #expect(try filer.calls { _ = try client.contents(of: locks) }.contains("TEST"))
    }
  }

  @Test("a call without a reply is sent again, and only a read gives up")
  func silence() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      // On a busy machine, the short delay can also end a call of the setup.
      var connected: NFSv3Client?
      for step in 0..<12 where connected == nil {
        let delay = Duration.milliseconds(100 << step)
        connected = try? filer.client(readTimeout: .zero, retransmissionDelay: delay)
      }
      let client = try #require(connected)
      filer.with { $0.faults = [("CREATE", .dropCall), ("LOOKUP", .dropCall)] }
      _ = try client.newFile()
      #expect(
        status { try client.lookup([102], in: client.facts.root, as: user) } == .NFS4ERR_DELAY)
      client.shutDown(keepsLocks: false)
      #expect(status { try client.newFile(103) } == .NFS4ERR_DELAY)
    }
  }

  @Test("a write is stable if the filer restarts between its parts, and short after an error")
  func writeFaults() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let client = try filer.client()
      let open = try client.newFile()
      filer.with { $0.faults = [("WRITE", .jukebox), ("WRITE", .jukebox)] }
      filer.with { $0.faults += Array(repeating: ("WRITE", .restart), count: 2) }
      let written = try client.write(sample, at: 0, stability: .UNSTABLE4, through: open)
      #expect(written.committed == .FILE_SYNC4 && client.dataLossCount > 0)
      let count = client.dataLossCount
      filer.restart(hasGrace: false)
      try client.commit(through: open)
      #expect(client.dataLossCount == count + 1)
      filer.with { $0.fileLimitBytes = 2048 }
      #expect(try client.write(sample, at: 0, stability: .UNSTABLE4, through: open).count == 2048)
      #expect(
        status { try client.write(sample, at: 2048, stability: .UNSTABLE4, through: open) }
          == .NFS4ERR_NOSPC)
    }
  }

  @Test("corrupt replies neither crash nor hang the client, and are reported")
  func corruptReplies() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let client = try filer.client()
      let (root, open) = (client.facts.root, try client.newFile())
      let locks = try client.locks(of: 1, through: open)
      _ = try locks.lock(rest, isExclusive: true)
      let small = sample.getSlice(at: 0, length: 1500) ?? sample
      filer.with { $0.mutator = SplitMix64(seed: 1813) }
      for round in UInt8(0)..<100 {
        if round % 4 == 0 { _ = try? filer.client("b") }
        _ = try? client.newFile(round % 8 + 65, verifier: 1)
        _ = try? client.remove([round % 8 + 65], in: root, isDirectory: false, as: user)
        _ = try? client.write(small, at: 0, stability: .UNSTABLE4, through: open)
        _ = client.read([FilerRange(file: open.file, open: nil, offset: 0, count: 2000)], as: user)
        _ = try? client.listing()
        _ = client.acls(of: [root], as: user)
        _ = try? client.fileSystem(of: open.file, as: user)
        _ = try? client.conflict(with: rest, isExclusive: true, on: open.file, as: user)
        _ = try? locks.lock(first, isExclusive: false)
      }
      #expect(filer.problems.counts["filer_misbehaves"] ?? 0 > 100)
    }
  }

  // MARK: Locks

  @Test("owners conflict, a lock costs one call, and releasing an owner unlocks")
  func locking() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let client = try filer.client()
      let open = try client.newFile()
      let other = try client.locks(of: 2, through: open)
      var locks = Optional(try client.locks(of: 1, through: open))
      #expect(try filer.calls { _ = try locks?.lock(rest, isExclusive: true) } == ["LOCK"])
      let conflict = RangeConflict(range: rest, isExclusive: true, processID: nil)
      #expect(try other.lock(rest, isExclusive: false) == conflict)
      let whole = LockRange(offset: 0, count: .max)
      #expect(try other.conflict(with: whole, isExclusive: false) == conflict)
      #expect(try locks?.conflict(with: whole, isExclusive: true) == nil)
      locks = nil
      #expect(filer.reaches { $0.locks.isEmpty })
      _ = try other.lock(first, isExclusive: true)
      client.shutDown(keepsLocks: false)
      #expect(filer.with { $0.locks.isEmpty && $0.cookie == nil && $0.callbackPort == 0 })
    }
  }

  @Test("the recorded ranges are split and merged as by fcntl")
  func ranges() {
    var record = NFSv3LockRecord(
      key: .init(id: 0, file: NfsFh4(ByteBuffer())), user: user, svid: 0, caller: "")
    var model = [Bool?](repeating: nil, count: 16)
    var random = SplitMix64(seed: 1)
    for _ in 0..<300 {
      let start = random.next() % 16
      let bytes = start..<start + 1 + random.next() % (16 - start)
      let kind = [true, false, nil][Int(random.next() % 3)]
      record.locks.apply(
        LockedRange(bytes: bytes, isExclusive: kind == true), isUnlock: kind == nil)
      for byte in bytes { model[Int(byte)] = kind }
      let found = (0..<16).map { byte in record.locks.first { $0.bytes ~= byte }?.isExclusive }
      let runs = zip([nil] + model, model).count { $0 != $1 && $1 != nil }
      #expect(found == model && record.locks.count == runs)
    }
  }

  @Test(
    "locks are reclaimed in a grace period and lost without one, however a restart is noticed",
    arguments: ["connection", "notification", "verifier"], [true, false])
  func filerRestart(hint: String, withGrace: Bool) async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let client = try filer.client()
      let locks = try client.locks(of: 1, through: client.newFile())
      _ = try (locks.lock(first, isExclusive: true), locks.lock(rest, isExclusive: false))
      try client.commit(through: locks)
      let held = filer.with { $0.locks }
      filer.restart(hasGrace: withGrace, keepsConnections: hint != "connection")
      if hint == "notification" { try filer.notify() }
      if hint == "verifier" { _ = try? client.commit(through: locks) }
      #expect(filer.reaches { withGrace ? $0.locks == held : $0.calls.last == "UNLOCK" })
      filer.with { $0.isInGrace = false }
      let expected: Nfsstat4 = withGrace ? .NFS4_OK : .NFS4ERR_IO
      #expect(status { try client.contents(of: locks) } == expected && locks.isLost != withGrace)
      #expect(status { try locks.lock(first, isExclusive: true) } == expected)
      #expect(filer.problems.counts["filer_lock_lost"] == (withGrace ? nil : 1))
    }
  }

  @Test(
    "a read lock behind another reader's survives a lost connection, but not a restart",
    arguments: [true, false])
  func hiddenLock(namesHolders: Bool) async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let reader = ScriptedNFSv3Filer.Lock(svid: 7, offset: 100, length: 0, isExclusive: false)
      filer.with { ($0.locks, $0.namesHolders) = ([reader], namesHolders) }
      let client = try filer.client()
      let open = try client.newFile()
      let (shared, sole) = try (
        client.locks(of: 1, through: open), client.locks(of: 2, through: open)
      )
      _ = try (shared.lock(rest, isExclusive: false), sole.lock(first, isExclusive: true))
      filer.with { $0.faults = [("READ", .loseReply)] }
      _ = try (client.contents(of: shared), client.contents(of: sole))
      filer.with { state in
        state.locks = [reader]
        state.boots += 2
        state.faults = [("READ", .loseReply)]
      }
      #expect(status { try client.contents(of: shared) } == .NFS4ERR_IO)
    }
  }

  @Test("a read lock behind another reader's survives a new write verifier, but not a restart")
  func newVerifier() async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let reader = ScriptedNFSv3Filer.Lock(svid: 7, offset: 100, length: 0, isExclusive: false)
      filer.with { $0.locks = [reader] }
      let client = try filer.client()
      let locks = try client.locks(of: 1, through: client.newFile())
      _ = try locks.lock(rest, isExclusive: false)
      try client.commit(through: locks)
      filer.with { $0.failedWrites += 1 }
      #expect(status { try client.commit(through: locks) } == .NFS4_OK)
      filer.with { ($0.locks, $0.boots) = ([reader], $0.boots + 2) }
      #expect(status { try client.commit(through: locks) } == .NFS4ERR_IO)
    }
  }

  @Test("a later sign of the same restart leaves a reclaimed lock alone", arguments: [true, false])
  func oneRestart(isNotified: Bool) async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let reader = ScriptedNFSv3Filer.Lock(svid: 7, offset: 100, length: 0, isExclusive: false)
      filer.with { $0.staleState = isNotified ? $0.boots : nil }
      let client = try filer.client()
      let locks = try client.locks(of: 1, through: client.newFile())
      _ = try locks.lock(rest, isExclusive: false)
      try client.commit(through: locks)
      filer.restart(hasGrace: true, keepsConnections: isNotified)
      if isNotified { try filer.notify() }
      #expect(filer.reaches { $0.locks.count == 1 })
      _ = try client.contents(of: locks)
      filer.with { ($0.locks, $0.isInGrace) = ([reader] + $0.locks, false) }
      #expect(status { try client.commit(through: locks) } == .NFS4_OK)
    }
  }

  @Test("the next run inherits a reclaimed lock that the filer cannot show", arguments: [0, 3])
  func bothRestart(statFailures: Int) async throws {
    try await ScriptedNFSv3Filer.run { filer in
      filer.with { $0.showsSharedLocks = false }
      let old = try filer.client()
      let open = try old.newFile()
      let locks = try old.locks(of: 1, through: open)
      _ = try locks.lock(rest, isExclusive: false)
      filer.restart(hasGrace: true)
      #expect(filer.reaches { $0.locks.count == 1 })
      _ = try old.contents(of: locks)
      filer.with { $0.isInGrace = false }
      _ = try old.contents(of: locks)
      withExtendedLifetime(locks) { old.shutDown(keepsLocks: true) }
      filer.with { $0.statFailures = statFailures }
      #expect(try filer.client().locks(of: 1, through: open).isInherited)
    }
  }

  @Test(
    "the next run inherits locks only if neither host has restarted, and releases the others",
    arguments: ["none", "filer", "host"])
  func ownRestart(restarted: String) async throws {
    try await ScriptedNFSv3Filer.run { filer in
      let old = try filer.client()
      let open = try old.newFile()
      let owners = try [1, 2, 3].map { try old.locks(of: $0, through: open) }
      _ = try owners.map { try $0.lock(rest, isExclusive: false) }
      old.shutDown(keepsLocks: true)
      let held = filer.with { $0.locks }
      if restarted == "filer" { filer.restart(hasGrace: false) }
      if restarted == "host" { filer.with { $0.hostState += 2 } }
      let client = try filer.client()
      let locks = try client.locks(of: 2, through: open)
      #expect(locks.isInherited == (restarted == "none") && !locks.isLost)
      client.releaseInheritedLocks()
      #expect(filer.reaches { $0.locks == (restarted == "none" ? [held[1]] : []) })
      withExtendedLifetime(locks) {}
    }
  }
}

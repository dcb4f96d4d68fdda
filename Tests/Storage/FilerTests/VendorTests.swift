import NFSv4
import NIOCore
import Testing
import VFS

@testable import Exports
@testable import Filer
@testable import ScriptedFilers
@testable import TestBackends
@testable import TestTree

/// What the vendors of commercial filers document, as the MDS sees it through the whole back end.
/// The contract in ExportsTests also runs on filers with their limits.
@Suite struct VendorTests {
  private let range = LockRange(offset: 0, count: 10)

  // MARK: Versions

  @Test(
    "a settled file keeps its handle and version across a restart", arguments: BackendKind.filers)
  func lastingVersion(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place("f", longText)
      let handle = try mds.walk("f").handle
      let version = try mds.tree.version(of: mds.walk("f"))
      mds.stop()
      let object = try mds.tree.objectUnchecked(handle)
      #expect(try version.isSettled && mds.tree.version(of: object) == version)
      let isEqual = try mds.readForPeer(object, version) == longText
      #expect(isEqual)
    }
  }

  @Test(
    "direct writes of one size within a tick get different versions", arguments: BackendKind.filers)
  func coarseTimestamps(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { $0.clock = .wholeSeconds }
      let versions = try (0..<4).map { step in
        try mds.place("f", "\(step)")
        return try mds.tree.version(of: mds.open("f", .read)).change
      }
      #expect(Set(versions).count == 4)
    }
  }

  @Test(
    "a write that alters no attribute ends the version, also for the next run",
    arguments: BackendKind.filers)
  func unalteredAttributes(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { $0.clock = .stopped }
      try mds.place("f", "0")
      let first = try mds.tree.version(of: mds.walk("f"))
      var seen: Set = [first.change]
      for step in 1...2 {
        try mds.write("\(step)", to: mds.open("f"))
        #expect(seen.insert(try mds.tree.version(of: mds.walk("f")).change).inserted)
      }
      mds.stop()
      #expect(status { try mds.readForPeer(mds.walk("f"), first) } == .NFS4ERR_STALE)
    }
  }

  // MARK: Owners and rights

  @Test("owners with names are mapped in both directions, and an unknown one is nobody")
  func namedOwners() async throws {
    try await BackendKind.nfsv4.run { mds in
      var named = attributesWith { $0.owner = .id(1) }
      try mds.tree.nameOwners(in: &named)
      let (known, unknown) = (try #require(named.owner), OwnerName.name(bytes("x@example.org")))
      try #require(known != .id(1), "this host has no name for user 1")
      mds.v4?.with {
        $0.owners = [1: known, 1000: unknown]
        $0.add("f", .init(data: bytes("one"), mode: 0o600))
      }
      #expect(try mds.attributes("f").owner == .id(65534) && mds.read("f", as: alice) == "one")
      #expect(status { try mds.read("f", as: caller(65534, 65534)) } == .NFS4ERR_ACCESS)
      try mds.set("f", as: caller(0, 0)) { $0.owner = .id(1) }
      #expect(try mds.attributes("f").owner == .id(1))
      let refused = status { try mds.set("f", as: caller(0, 0)) { $0.owner = .id(4242) } }
      #expect(refused == .NFS4ERR_BADOWNER)
    }
  }

  /// How a filer presents an ACL that denies one user what the mode allows.
  enum Presentation: CaseIterable {
    case nfsv4, posix, unreadable, tooLong, emptyLists, noneInNFSv4, noneInNFSv3

    var backend: BackendKind {
      switch self {
      case .nfsv4, .unreadable, .tooLong: .nfsv4
      case .posix, .emptyLists: .nfsv3
      case .noneInNFSv4: .limitedNFSv4
      case .noneInNFSv3: .limitedNFSv3
      }
    }
  }

  @Test(
    "an ACL that denies a user holds, and makes an object private if the filer shows ACLs",
    arguments: Presentation.allCases)
  func denial(presentation: Presentation) async throws {
    try await presentation.backend.run { mds in
      mds.v3?.with { $0.hasEmptyACLs = presentation == .emptyLists }
      mds.filer?.withTree { tree in
        var node = ScriptedTree.Node(data: bytes("one"), mode: 0o755)
        if presentation == .unreadable { node.refusal = .NFS4ERR_ACCESS }
        if presentation == .tooLong { node.aclCount = 2000 }
        tree.add("open", node)
        node.deniedUser = 1001
        tree.add("closed", node)
        node.type = .NF4DIR
        let directory = tree.add("d", node)
        tree.add("f", in: directory)
      }
      #expect(try mds.names(as: bob) == ["closed", "d", "open"])
      let classes = try ["open", "closed", "d/f"].map(mds.permissionClass)
      let expected: [Bool] =
        switch presentation {
        case .nfsv4, .posix: [true, false, false]
        case .unreadable, .tooLong: [false, false, false]
        case .emptyLists, .noneInNFSv4, .noneInNFSv3: [true, true, true]
        }
      #expect(classes.map(\.isPublic) == expected)
      #expect(Set(classes.map(\.id)).count == 3)
      #expect(try mds.read("open", as: bob) == "one" && mds.read("closed", as: alice) == "one")
      #expect(status { try mds.open("closed", .read, as: bob) } == .NFS4ERR_ACCESS)
      #expect(status { try mds.walk("d/f", as: bob) } == .NFS4ERR_ACCESS)
      let root = try mds.walk("")
      #expect(try !mds.tree.shared.rights(to: mds.walk("closed"), in: root, for: bob).isReadable)
    }
  }

  @Test(
    "if the filer squashes root, peers get a private file as a user who has read it",
    arguments: BackendKind.filers)
  func backgroundUser(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { tree in
        tree.squashesRoot = true
        tree.add("f", .init(data: bytes("one"), mode: 0o600))
      }
      let object = try mds.walk("f", as: bob)
      let version = try mds.tree.version(of: object)
      #expect(status { try mds.readForPeer(object, version) } == .NFS4ERR_ACCESS)
      #expect(try mds.read("f", as: alice) == "one" && mds.readForPeer(object, version) == "one")
    }
  }

  @Test(
    "if the filer admits root, the MDS finds and reads a group's file before any member",
    arguments: BackendKind.filers)
  func admittedRoot(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { tree in
        let directory = tree.add("d", .init(type: .NF4DIR, mode: 0o750))
        tree.add("f", .init(data: bytes("one"), mode: 0o640), in: directory)
      }
      let root = try #require(try mds.walk("", as: bob).filer)
      let names = root.export.names
      let handle = try names.find(bytes("f"), in: names.find(bytes("d"), in: root)).handle
      let object = try mds.tree.objectUnchecked(handle)
      #expect(try mds.readForPeer(object, mds.tree.version(of: object)) == "one")
      #expect(try mds.tree.shared.publicPath(of: object) { nil } == nil)
      #expect(status { try mds.read("d/f", as: caller(1234, 1234)) } == .NFS4ERR_ACCESS)
    }
  }

  @Test("an export starts although only root and a group get the attributes of its directory")
  func guardedRoot() async throws {
    try await BackendKind.nfsv4.run { mds in
      mds.v4?.with { server in
        server.guardsAttributes = true
        server.tree.nodes[ScriptedTree.root].mode = 0o770
        server.add("f", .init(data: bytes("one")))
      }
      let content = try mds.read("f", as: alice)
      #expect(content == "one")
      mds.filer?.withTree { $0.squashesRoot = true }
      let error = #expect(throws: StorageError.self) { try mds.v4?.client() }
      #expect(error?.description.contains("ACL") == true)
      #expect(error?.description.contains("Kerberos") == false)
    }
  }

  @Test("a listing goes on although its cookie verifier is forgotten or outdated")
  func cookieVerifier() async throws {
    try await BackendKind.nfsv4.run { mds in
      mds.v4?.with { $0.checksVerifiers = true }
      for number in 10..<40 { try mds.place("\(number)", "") }
      let all = try mds.list()
      mds.stop()
      var rest: [String] = []
      _ = try mds.tree.readDirectory(
        mds.walk(""), after: all[11].cookie, mask: Bitmap4(), for: rootCaller
      ) { entry in
        mds.filer?.withTree { $0.change(ScriptedTree.root) { _ in } }
        rest.append(text(entry.name))
        return true
      }
      #expect(rest == (22..<40).map(String.init))
    }
  }

  // MARK: Snapshots, junctions and referrals

  @Test(
    "a snapshot's files keep their contents despite equal fileids", arguments: BackendKind.filers)
  func snapshots(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { tree in
        let directory = tree.add("d", .init(type: .NF4DIR, mode: 0o777))
        tree.add("f", .init(data: bytes("old"), mode: 0o666), in: directory)
        tree.takeSnapshot()
      }
      #expect(try mds.names() == ["d"])
      let (live, kept) = try (mds.walk("d/f"), mds.walk(".snapshot/d/f"))
      #expect(try mds.attributes("d/f").fileid == mds.attributes(".snapshot/d/f").fileid)
      #expect(try mds.permissionClass("d/f").id != mds.permissionClass(".snapshot/d/f").id)
      try mds.write("newer", to: mds.open("d/f"))
      try mds.create("d/g")
      #expect(try live.handle != kept.handle && mds.read("d/f") == "newer")
      #expect(try mds.readForPeer(kept, mds.tree.version(of: kept)) == "old")
      #expect(try mds.names(in: ".snapshot/d") == ["f"])
      #expect(try mds.read(".snapshot/d/f") == "old" && mds.attributes("d/f").size == 5)
      #expect(status { try mds.remove(".snapshot/d/f") } == .NFS4ERR_ROFS)
      let directory = try mds.walk(".snapshot/d")
      let parent = try mds.walk(".snapshot").handle
      #expect(try mds.tree.parent(of: directory, for: rootCaller).handle == parent)
      // No listing shows the snapshot, so the next run may be unable to find the parent.
      mds.stop()
      let found = try? mds.tree.parent(
        of: mds.tree.objectUnchecked(directory.handle), for: rootCaller)
      #expect(found == nil || found?.handle == parent)
    }
  }

  @Test(
    "a junction is another file system, which only crossmnt enters", arguments: BackendKind.filers)
  func junctions(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place("f", "outer")
      mds.filer?.withTree { tree in
        let junction = tree.add("j", .init(type: .NF4DIR, mode: 0o777, fsid: 78))
        // Each volume numbers its files separately.
        let twin = tree.index(of: "f")
        tree.add("f", .init(data: bytes("in"), fsid: 78, original: twin), in: junction)
      }
      let (outer, inner) = try (mds.attributes("f"), mds.attributes("j/f"))
      #expect(outer.fileid == inner.fileid && outer.fsid != inner.fsid)
      #expect(try mds.read("j/f") == "in" && mds.read("f") == "outer")
      #expect(status { try mds.rename("f", to: "j/g") } == .NFS4ERR_XDEV)
      #expect(try mds.tree.parent(of: mds.walk("j"), for: rootCaller).handle == mds.walk("").handle)
      let handles = try ["f", "j", "j/f"].map { try mds.walk($0).handle }
      mds.stop()
      mds.definition.crossesMounts = false
      let statuses = handles.map { handle in status { try mds.tree.objectUnchecked(handle) } }
      #expect(statuses == [.NFS4_OK, .NFS4ERR_STALE, .NFS4ERR_STALE])
      #expect(status { try mds.walk("j/f") } == .NFS4ERR_ACCESS)
      #expect(try mds.names() == ["f", "j"])
    }
  }

  @Test("the next run finds the parent of junctions with one fileid", arguments: BackendKind.filers)
  func equalJunctions(backend: BackendKind) async throws {
    try await backend.run { mds in
      mds.filer?.withTree { tree in
        let first = tree.add("j", .init(type: .NF4DIR, mode: 0o777, fsid: 78))
        tree.add("k", .init(type: .NF4DIR, mode: 0o777, fsid: 79, original: first))
      }
      #expect(try mds.attributes("j").fileid == mds.attributes("k").fileid)
      for handle in try ["j", "k"].map({ try mds.walk($0).handle }) {
        mds.stop()
        let parent = try mds.tree.parent(of: mds.tree.objectUnchecked(handle), for: rootCaller)
        #expect(try parent.handle == mds.walk("").handle)
      }
    }
  }

  @Test("a referral is refused and reported, and its neighbours are served")
  func referral() async throws {
    try await BackendKind.nfsv4.run { mds in
      mds.v4?.with { _ = $0.add("away", .init(type: .NF4DIR, refusal: .NFS4ERR_MOVED)) }
      try mds.place("f", "one")
      #expect(try mds.list().map { $0.attributes.rdattrError == .NFS4ERR_ACCESS } == [true, false])
      #expect(status { try mds.walk("away") } == .NFS4ERR_ACCESS)
      #expect(try mds.read("f") == "one" && mds.problems == ["filer_referral"])
    }
  }

  // MARK: Faults

  @Test(
    "a change is made once despite DELAY, JUKEBOX and lost replies", arguments: BackendKind.filers,
    [false, true])
  func once(backend: BackendKind, losesReplies: Bool) async throws {
    try await backend.run { mds in
      let steps: [(NfsOpnum4, String, () throws -> Void)] = [
        (.OP_CREATE, "MKDIR", { try mds.make("d") }),
        (.OP_OPEN, "CREATE", { try mds.create("d/f") }),
        (.OP_WRITE, "WRITE", { try mds.write("one", to: mds.open("d/f")) }),
        (.OP_LINK, "LINK", { try mds.link("d/f", as: "g") }),
        (.OP_RENAME, "RENAME", { try mds.rename("g", to: "h") }),
        (.OP_REMOVE, "REMOVE", { try mds.remove("d/f") }),
        (.OP_READ, "READ", { try #require(try mds.read("h") == "one") }),
      ]
      for (operation, procedure, step) in steps {
        mds.v3?.with { $0.faults = [(procedure, losesReplies ? .loseReply : .jukebox)] }
        mds.v4?.with {
          if losesReplies {
            $0.losesReplyTo = operation
          } else {
            $0.errors[operation] = [.NFS4ERR_DELAY]
          }
        }
        try step()
        #expect(mds.v3?.with { $0.faults.isEmpty } != false)
        #expect(
          mds.v4?.with { $0.losesReplyTo == nil && $0.errors[operation]?.first == nil } != false)
      }
      #expect(mds.filer?.withTree { $0.entryChangeCount } == 6)
      #expect(try mds.names() == ["d", "h"] && mds.problems.isEmpty)
    }
  }

  @Test(
    "another node that takes over the address keeps locks only with a grace period",
    arguments: BackendKind.filers, [true, false])
  func takeover(backend: BackendKind, hasGrace: Bool) async throws {
    try await backend.run { mds in
      let file = try #require(try mds.create("f", "one").file)
      let holder = try mds.locking.makeLockHolder(on: file, owner: 1)
      #expect(try holder.lock(range, isExclusive: true) == nil)
      let locked = try #require(try mds.locking.lockedFile(of: holder, for: file))
      let losses = try mds.writing.dataLossCount
      mds.filer?.restart(hasGrace: hasGrace)
      if hasGrace, let filer = mds.v3 {
        #expect(filer.reaches { !$0.locks.isEmpty })
        filer.with { $0.isInGrace = false }
      }
      #expect(status { try mds.write("two", to: locked) } == (hasGrace ? .NFS4_OK : .NFS4ERR_IO))
      #expect(mds.stored("f") == (hasGrace ? "two" : "one"))
      try mds.writing.commit(file)
      #expect(try mds.writing.dataLossCount != losses)
      #expect(try mds.problems == (hasGrace ? [] : ["filer_lock_lost"]))
    }
  }

  @Test(
    "handles, versions and locks outlast a new address of the filer", arguments: BackendKind.filers)
  func newAddress(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place("f", "one")
      let handle = try mds.walk("f").handle
      let version = try mds.tree.version(of: mds.walk("f"))
      let old = try mds.locking.makeLockHolder(on: mds.open("f"), owner: 1)
      #expect(try old.lock(range, isExclusive: true) == nil)
      withExtendedLifetime(old) { mds.stop() }
      mds.v3?.with { $0.address = "127.0.0.2" }
      mds.definition.filer?.host = "127.0.0.2"
      #expect(try mds.readForPeer(mds.tree.objectUnchecked(handle), version) == "one")
      let file = try mds.open("f")
      let holder = try mds.locking.makeLockHolder(on: file, owner: 1)
      #expect(try holder.lock(range, isExclusive: true) == nil)
      #expect(try mds.locking.confirmReclaim(on: file, isLocked: true))
      withExtendedLifetime(holder) {}
    }
  }

  /// All processes of a user on a client share one open, whose access therefore changes.
  @Test(
    "a shared lock is reclaimed through an open with other access", arguments: BackendKind.filers,
    [true, false])
  func otherAccess(backend: BackendKind, wasWriting: Bool) async throws {
    try await backend.run { mds in
      try mds.place("f", "one")
      let before = try mds.open("f", wasWriting ? [.read, .write] : .read)
      let old = try mds.locking.makeLockHolder(on: before, owner: 1)
      #expect(try old.lock(range, isExclusive: false) == nil)
      withExtendedLifetime(old) { mds.stop() }
      let file = try mds.open("f", wasWriting ? .read : [.read, .write])
      let holder = try mds.locking.makeLockHolder(on: file, owner: 1)
      #expect(try holder.lock(range, isExclusive: false) == nil)
      #expect(try mds.locking.confirmReclaim(on: file, isLocked: true))
      let writer = try mds.locking.makeLockHolder(on: mds.open("f"), owner: 1)
      #expect(try writer.lock(range, isExclusive: true) == nil)
      #expect(writer.descriptionID == holder.descriptionID)
    }
  }

  @Test("an upgrade does not conceal the loss of a shared lock")
  func lostUpgrade() async throws {
    try await BackendKind.nfsv4.run { mds in
      try mds.place("f", "one")
      let holder = try mds.locking.makeLockHolder(on: mds.open("f", .read), owner: 1)
      #expect(try holder.lock(range, isExclusive: false) == nil)
      let file = try mds.open("f")
      mds.v4?.with { $0.revokeAll() }
      #expect(status { try mds.locking.makeLockHolder(on: file, owner: 1) } == .NFS4ERR_IO)
      #expect(status { try holder.lock(range, isExclusive: true) } == .NFS4ERR_IO)
    }
  }

  @Test("an upgrade does not conceal that a lock has lapsed", arguments: BackendKind.filers)
  func lapsedUpgrade(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place("f", "")
      let (reading, file) = try (mds.open("f", .read), mds.open("f"))
      do {
        let holder = try mds.locking.makeLockHolder(on: reading, owner: 1)
        #expect(try holder.lock(range, isExclusive: false) == nil)
        #expect(try mds.locking.confirmReclaim(on: reading, isLocked: true))
        #expect(try mds.locking.lockedFile(of: holder, for: reading) == nil)
        let writer = try mds.locking.makeLockHolder(on: file, owner: 1)
        #expect(try writer.lock(range, isExclusive: true) == nil)
        #expect(try mds.locking.lockedFile(of: writer, for: file) == nil)
        try withExtendedLifetime(holder) { try writer.unlock(range) }
      }
      let next = try mds.locking.makeLockHolder(on: file, owner: 1)
      #expect(try next.lock(range, isExclusive: true) == nil)
      #expect(try mds.locking.lockedFile(of: next, for: file) != nil)
    }
  }

  @Test("locks work once a late lock service has registered, without a restart of the MDS")
  func lateLockService() async throws {
    try await BackendKind.nfsv3.run { mds in
      mds.v3?.with { $0.missingPrograms = [100_021] }
      try mds.place("f", "one")
      let file = try mds.open("f")
      #expect(
        status { try mds.locking.makeLockHolder(on: file, owner: 1) } == .NFS4ERR_LOCK_NOTSUPP)
      mds.v3?.with { $0.missingPrograms = [] }
      let holder = try mds.locking.makeLockHolder(on: file, owner: 1)
      #expect(try holder.lock(range, isExclusive: true) == nil)
      withExtendedLifetime(holder) { #expect(mds.v3?.with { $0.locks.count } == 1) }
    }
  }

  @Test("a filer without locks has them refused and reported, unless they are local")
  func noLocks() async throws {
    try await BackendKind.nfsv3.run { mds in
      mds.v3?.with { $0.missingPrograms = [100_021] }
      try mds.place("f", "one")
      func lock() throws -> RangeConflict? {
        try mds.locking.makeLockHolder(on: mds.open("f"), owner: 1).lock(range, isExclusive: true)
      }
      #expect(try status(lock) == .NFS4ERR_LOCK_NOTSUPP && mds.problems == ["filer_locks_refused"])
      mds.stop()
      mds.definition.hasLocalLocks = true
      #expect(try lock() == nil)
    }
  }
}

import Exports
import NFSv4
import NIOCore
import Testing
import VFS

@testable import TestBackends
@testable import TestTree

/// What the MDS may expect of every back end, through the protocols of VFS.
@Suite struct ContractTests {
  // MARK: Names

  @Test(
    "a name leads to its object until it is renamed or removed", arguments: BackendKind.allCases)
  func names(backend: BackendKind) async throws {
    try await backend.run { mds in
      #expect(status { try mds.walk("d") } == .NFS4ERR_NOENT)
      let directory = try mds.make("d")
      let file = try mds.create("d/f", "one").object
      #expect(try mds.walk("d/f").handle == file.handle)
      try mds.rename("d/f", to: "g")
      #expect(status { try mds.walk("d/f") } == .NFS4ERR_NOENT)
      #expect(try mds.walk("g").handle == file.handle && mds.stored("g") == "one")
      try mds.make("d/l", .lnk(bytes("../g")))
      #expect(try mds.tree.readLink(mds.walk("d/l"), for: rootCaller) == bytes("../g"))
      #expect(try mds.tree.parent(of: directory, for: rootCaller).handle == mds.walk("").handle)
      #expect(
        try mds.tree.parent(of: mds.walk(""), for: rootCaller).handle == mds.tree.root().handle)
      for path in ["g", "d/l", "d"] {
        try mds.remove(path)
        #expect(status { try mds.walk(path) } == .NFS4ERR_NOENT)
      }
      #expect(try mds.names().isEmpty && mds.storedNames.isEmpty)
    }
  }

  @Test("invalid changes of names fail with the same errors", arguments: BackendKind.allCases)
  func nameErrors(backend: BackendKind) async throws {
    try await backend.run { mds in
      for path in ["full", "empty"] { try mds.make(path) }
      for path in ["f", "full/f"] { try mds.create(path) }
      try mds.make("l", .lnk(bytes("full")))
      #expect(status { try mds.create("f") } == .NFS4ERR_EXIST)
      #expect(status { try mds.make("f") } == .NFS4ERR_EXIST)
      #expect(status { try mds.link("f", as: "l") } == .NFS4ERR_EXIST)
      #expect(status { try mds.link("full", as: "new") } == .NFS4ERR_ISDIR)
      #expect(status { try mds.remove("full") } == .NFS4ERR_NOTEMPTY)
      #expect(status { try mds.remove("new") } == .NFS4ERR_NOENT)
      #expect(status { try mds.rename("new", to: "f") } == .NFS4ERR_NOENT)
      for (source, target) in [("empty", "full"), ("f", "empty"), ("empty", "f")] {
        #expect(status { try mds.rename(source, to: target) } == .NFS4ERR_EXIST)
      }
      #expect(status { try mds.walk("f/x") } == .NFS4ERR_NOTDIR)
      #expect(status { try mds.walk("l/f") } == .NFS4ERR_SYMLINK)
      #expect(status { try mds.walk("full/..") } == .NFS4ERR_BADNAME)
      #expect(status { try mds.open("full") } == .NFS4ERR_ISDIR)
      #expect(status { try mds.open("l") } == .NFS4ERR_SYMLINK)
      #expect(mds.storedNames == ["empty", "f", "full", "l"])
    }
  }

  @Test("a creation never changes an existing file", arguments: BackendKind.allCases)
  func creation(backend: BackendKind) async throws {
    try await backend.run { mds in
      let first = try mds.create("f", mode: 0o640, how: .exclusive(7))
      #expect(
        try mds.create("f", mode: 0o640, how: .exclusive(7)).object.handle == first.object.handle)
      #expect(status { try mds.create("f", how: .exclusive(8)) } == .NFS4ERR_EXIST)
      try mds.write("one", to: #require(first.file))
      let again = try mds.create("f", mode: 0o666, how: .unchecked)
      #expect(again.file == nil && again.object.handle == first.object.handle)
      #expect(try mds.attributes("f").mode == 0o640 && mds.stored("f") == "one")
    }
  }

  @Test("a listing has each entry once, and shows every change", arguments: BackendKind.allCases)
  func listing(backend: BackendKind) async throws {
    try await backend.run { mds in
      let names = (10..<30).map { "\($0)" }
      for name in names { try mds.place(name, name) }
      #expect(try mds.names() == names)
      #expect(try mds.list().allSatisfy { $0.attributes.size == 2 && $0.cookie > 2 })
      try mds.remove("10")
      try mds.rename("11", to: "30")
      try mds.write("longer", to: mds.open("12"))
      #expect(try mds.names() == names.dropFirst(2) + ["30"])
      #expect(try mds.list().first { $0.name == bytes("12") }?.attributes.size == 6)
    }
  }

  @Test("hard links share contents and attributes", arguments: BackendKind.allCases)
  func hardLinks(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.create("f", "one")
      try mds.link("f", as: "g")
      try mds.write("three", to: mds.open("g"))
      let (f, g) = try (mds.attributes("f"), mds.attributes("g"))
      #expect(f.fileid == g.fileid && f.numlinks == 2 && f.size == 5)
      try mds.rename("f", to: "g")
      #expect(try mds.names() == ["f", "g"])
      try mds.remove("f")
      #expect(try mds.attributes("g").numlinks == 1 && mds.read("g") == "three")
    }
  }

  // MARK: Attributes and rights

  @Test("attributes that were set are read back at once", arguments: BackendKind.allCases)
  func attributes(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.create("f", "12345")
      let time = Nfstime4(seconds: 1_000_000_000, nseconds: 0)
      try mds.set("f") { $0.size = 2 }
      try mds.set("f") {
        $0.size = 4
        $0.mode = 0o604
        $0.timeModifySet = .clientTime(time)
      }
      let found = try mds.attributes("f")
      #expect(found.type == .NF4REG && found.size == 4 && found.mode == 0o604)
      #expect(try found.timeModify == time && found.fsid == mds.attributes("").fsid)
      #expect(try mds.read("f") == "12\0\0")
      #expect(status { try mds.set("") { $0.size = 0 } } == .NFS4ERR_ISDIR)
    }
  }

  @Test(
    "each user has own rights, also to what is cached", .enabled(if: isRoot, "needs root"),
    arguments: BackendKind.allCases)
  func rights(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.make("d", as: alice)
      let file = try mds.create("d/f", "one", mode: 0o600, as: alice).object
      #expect(try mds.attributes("d/f").owner == .id(1000))
      let wanted = Access4([.READ, .MODIFY]).rawValue
      #expect(try mds.tree.access(to: file, wanted: wanted, for: alice) == wanted)
      #expect(try mds.tree.access(to: file, wanted: wanted, for: bob) == 0)
      #expect(try mds.read("d/f", as: alice) == "one")
      #expect(status { try mds.read("d/f", as: bob) } == .NFS4ERR_ACCESS)
      #expect(status { try mds.set("d/f", as: bob) { $0.mode = 0o666 } } == .NFS4ERR_PERM)
      #expect(status { try mds.create("d/g", as: bob) } == .NFS4ERR_ACCESS)
      #expect(status { try mds.remove("d/f", as: bob) } == .NFS4ERR_ACCESS)
      try mds.set("d/f", as: alice) { $0.mode = 0o644 }
      #expect(try mds.read("d/f", as: bob) == "one" && mds.names(in: "d", as: bob) == ["f"])
      #expect(status { try mds.open("d/f", .write, as: bob) } == .NFS4ERR_ACCESS)
      try mds.set("d", as: alice) { $0.mode = 0o700 }
      #expect(try mds.names(in: "d", as: alice) == ["f"])
      #expect(status { try mds.walk("d/f", as: bob) } == .NFS4ERR_ACCESS)
      #expect(status { try mds.list("d", as: bob) } == .NFS4ERR_ACCESS)
      #expect(try !mds.permissionClass("d/f").isPublic)
    }
  }

  @Test(
    "supplementary groups count, and root is squashed", .enabled(if: isRoot, "needs root"),
    arguments: BackendKind.allCases)
  func identities(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.create("f", "one", mode: 0o640)
      try mds.set("f") { $0.ownerGroup = .id(2000) }
      mds.stop()
      mds.definition.clients[0].squash = .root
      #expect(try mds.read("f", as: alice) == "one")
      #expect(status { try mds.read("f", as: caller(1000, 1000)) } == .NFS4ERR_ACCESS)
      #expect(status { try mds.read("f") } == .NFS4ERR_ACCESS)
      try mds.create("g")
      #expect(try mds.attributes("g").owner == .id(65534))
    }
  }

  @Test("a read-only export refuses every change", arguments: BackendKind.allCases)
  func readOnly(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place("f", "one")
      mds.definition.clients[0].access = .readOnly
      let statuses = [
        status { try mds.create("g") }, status { try mds.make("g") },
        status { try mds.link("f", as: "g") }, status { try mds.rename("f", to: "g") },
        status { try mds.remove("f") }, status { try mds.open("f", .write) },
        status { try mds.set("f") { $0.size = 0 } },
      ]
      #expect(Set(statuses) == [.NFS4ERR_ROFS])
      #expect(try mds.read("f") == "one" && mds.storedNames == ["f"])
    }
  }

  // MARK: Contents and versions

  @Test("reads return what was written, with zeros in gaps", arguments: BackendKind.allCases)
  func contents(backend: BackendKind) async throws {
    try await backend.run { mds in
      let file = try #require(try mds.create("f").file)
      try mds.write(longText, to: file, at: 3)
      #expect(try mds.writing.isUncommitted(file))
      try mds.writing.commit(file)
      #expect(try !mds.writing.isUncommitted(file))
      let expected = "\0\0\0" + longText
      let size = UInt64(expected.utf8.count)
      #expect(try [mds.read(file), mds.read("f"), mds.stored("f")].count { $0 == expected } == 3)
      #expect(try mds.read(file, at: 5, count: 4) == "1 2 ")
      #expect(try mds.read(file, at: size - 3) == "99 " && mds.read(file, at: size).isEmpty)
      #expect(try mds.tree.seek(file, from: 5, to: .NFS4_CONTENT_HOLE).offset == size)
      #expect(status { try mds.write("x", to: mds.open("f", .read)) } == .NFS4ERR_OPENMODE)
      #expect(status { try mds.read(mds.open("f", .write)) } == .NFS4ERR_OPENMODE)
    }
  }

  @Test(
    "every change gives a file a version that it has never had", arguments: BackendKind.allCases)
  func versions(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place("f", "000")
      let (object, file) = try (mds.walk("f"), mds.open("f"))
      var seen: Set = [try mds.tree.version(of: object).change]
      let changes: [() throws -> Void] = [
        { try mds.write("111", to: file) }, { try mds.write("222", to: file) },
        { try mds.set("f") { $0.size = 1 } }, { try mds.set("f") { $0.size = 3 } },
        { try mds.set("f") { $0.mode = 0o600 } },
      ]
      for (step, change) in changes.enumerated() {
        try change()
        #expect(seen.insert(try mds.tree.version(of: object).change).inserted, "step \(step)")
      }
    }
  }

  @Test(
    "every change of its entries gives a directory a new version", arguments: BackendKind.allCases)
  func directoryVersions(backend: BackendKind) async throws {
    try await backend.run { mds in
      var seen: Set = [try mds.attributes("").change]
      let changes: [() throws -> Void] = [
        { try mds.create("f") }, { try mds.rename("f", to: "g") }, { try mds.link("g", as: "f") },
        { try mds.remove("g") }, { try mds.make("d") },
      ]
      for (step, change) in changes.enumerated() {
        try change()
        #expect(seen.insert(try mds.attributes("").change).inserted, "step \(step)")
      }
    }
  }

  @Test(
    "a new open sees a direct change, and peers cannot read the old version",
    arguments: BackendKind.allCases)
  func directChange(backend: BackendKind) async throws {
    try await backend.run { mds in
      try mds.place("f", "one")
      let object = try mds.walk("f")
      let old = try mds.tree.version(of: mds.open("f", .read))
      try mds.place("f", "three")
      let file = try mds.open("f", .read)
      let new = try mds.tree.version(of: file)
      #expect(try new.change != old.change && new.size == 5 && mds.read(file) == "three")
      #expect(status { try mds.readForPeer(object, old) } == .NFS4ERR_STALE)
    }
  }

  @Test(
    "an open file outlasts its name, except with NFSv3, and leaves nothing behind",
    arguments: BackendKind.allCases,
    [false, true])
  func removedFile(backend: BackendKind, isReplaced: Bool) async throws {
    try await backend.run { mds in
      for name in ["f", "g"] { try mds.place(name, name) }
      try mds.maintain()
      do {
        let (handle, file) = try (mds.walk("f").handle, mds.open("f"))
        if isReplaced { try mds.rename("g", to: "f") } else { try mds.remove("f") }
        try mds.maintain()
        if mds.v3 != nil {
          #expect(status { try mds.write("+", to: file, at: 1) } == .NFS4ERR_STALE)
          #expect(status { try mds.read(file) } == .NFS4ERR_STALE)
        } else {
          try mds.write("+", to: file, at: 1)
          #expect(try mds.read(file) == "f+" && !mds.tree.version(of: file).hasName)
          #expect(try mds.tree.object(handle, for: rootCaller).handle == handle)
        }
        #expect(mds.stored("f") == (isReplaced ? "g" : nil))
        withExtendedLifetime(file) {}
      }
      try mds.waitUntil("no hidden name remains") { mds.storedNames == [isReplaced ? "f" : "g"] }
    }
  }

  // MARK: Locks and restarts

  @Test("a lock excludes other owners until it is released", arguments: BackendKind.allCases)
  func locks(backend: BackendKind) async throws {
    try await backend.run { mds in
      let file = try #require(try mds.create("f").file)
      let (head, tail) = (LockRange(offset: 0, count: 10), LockRange(offset: 10, count: .max))
      let second = try mds.locking.makeLockHolder(on: file, owner: 2)
      do {
        let first = try mds.locking.makeLockHolder(on: file, owner: 1)
        #expect(try first.lock(head, isExclusive: true) == nil)
        #expect(try first.conflict(with: head, isExclusive: true) == nil)
        #expect(try second.lock(head, isExclusive: false)?.range == head)
        #expect(try mds.locking.conflict(with: head, isExclusive: true, on: file)?.range == head)
        #expect(try second.lock(tail, isExclusive: true) == nil)
        try second.unlock(tail)
        #expect(try first.lock(tail, isExclusive: true) == nil)
        try mds.write("one", to: #require(try mds.locking.lockedFile(of: first, for: file)))
        withExtendedLifetime(first) {}
      }
      #expect(try second.lock(LockRange(offset: 0, count: .max), isExclusive: true) == nil)
    }
  }

  @Test(
    "a handle survives a restart and a rename, but not a removal", arguments: BackendKind.allCases)
  func handles(backend: BackendKind) async throws {
    try await backend.run { mds in
      let directory = try [mds.make("d"), mds.make("d/e")].map(\.handle)
      let file = try mds.create("d/e/f", "one").object.handle
      let removed = try mds.create("g").object.handle
      try mds.rename("d", to: "new")
      try mds.remove("g")
      mds.stop()
      let tree = try mds.tree
      #expect(try mds.read(tree.open(tree.object(file, for: rootCaller), for: rootCaller)) == "one")
      let inner = try tree.object(directory[1], for: rootCaller)
      #expect(try tree.parent(of: inner, for: rootCaller).handle == directory[0])
      #expect(try mds.walk("new/e/f").handle == file)
      #expect(status { try tree.object(removed, for: rootCaller) } == .NFS4ERR_STALE)
      let forged = file.flipped(at: file.bytes.readableBytes - 1, by: 1)
      #expect(status { try tree.object(forged, for: rootCaller) } == .NFS4ERR_STALE)
    }
  }

  // MARK: Reloads

  @Test("a reload that fails changes nothing", arguments: BackendKind.allCases)
  func failedReload(backend: BackendKind) async throws {
    try await backend.run { mds in
      let handle = try mds.create("f").object.handle
      var readOnly = mds.definition
      readOnly.clients[0].access = .readOnly
      let wrong = ExportDefinition(path: "/", pseudo: "/b/../a")
      #expect(throws: StorageError.self) { try mds.tree.reload([readOnly, wrong]) }
      #expect(try mds.walk("f").handle == handle)
      #expect(status { try mds.create("g") } == .NFS4_OK)
    }
  }

  @Test("a reload keeps an export with new rules, or withdraws it", arguments: BackendKind.allCases)
  func reload(backend: BackendKind) async throws {
    try await backend.run { mds in
      let handle = try mds.create("f").object.handle
      var readOnly = mds.definition
      readOnly.clients[0].access = .readOnly
      #expect(try mds.tree.reload([readOnly]) == (0, 0))
      #expect(status { try mds.create("g") } == .NFS4ERR_ROFS)
      #expect(try mds.tree.reload([]) == (0, 1))
      #expect(status { try mds.tree.object(handle, for: rootCaller) } == .NFS4ERR_STALE)
    }
  }
}

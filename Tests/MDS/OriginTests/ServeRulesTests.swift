import Dispatch
import Glibc
import NFSv4
import Support
import Synchronization
import Testing
import VFS

@testable import Accounts
@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import Origin
@testable import TestTree

@Suite struct ServeRulesTests {
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  private func served(_ paths: [String], by serveRules: ServeRules) throws -> [String] {
    try paths.filter { serveRules.mayBeServedByPeers(try serveRules.tree.walk($0)) }
  }

  @Test("a file is public only if every user may read it and search all directories above it")
  func modes() throws {
    try fixture.directory("export/closed", mode: 0o750)
    try fixture.directory("export/closed/open")
    try fixture.directory("export/unlisted", mode: 0o711)
    try fixture.file("export/own", mode: 0o600)
    try fixture.file("export/others", mode: 0o604)
    let readable = ["f", "closed/open/f", "unlisted/f"]
    for name in readable { try fixture.file("export/" + name) }
    let tree = try fixture.writable()
    let serveRules = ServeRules(ExportTree(tree))
    #expect(try served(readable + ["own", "others"], by: serveRules) == ["f", "unlisted/f"])
    for name in ["closed", "closed/open", "unlisted"] {
      let directory = try serveRules.tree.walk(name)
      #expect(!serveRules.isPublic(directory))
    }
    #expect(try tree.set(modeOnly(0o700), of: "") == .NFS4_OK)
    #expect(try served(readable, by: serveRules).isEmpty)
  }

  @Test("an ACL makes a file private only if it withholds access", .needsRoot)
  func accessLists() throws {
    try fixture.directory("export/d")
    let names = ["denied", "granted", "d/f"]
    for name in names { try fixture.file("export/" + name) }
    let rights: [String: UInt16] = ["denied": 0, "granted": 6, "d": 4]
    for (name, granted) in rights {
      var acl = PosixACL(mode: 0o755)
      acl.users = [PosixACL.Named(id: 1000, rights: granted)]
      acl.mask = 7
      let file = try Linux.open(path: fixture.path("export/" + name), flags: Linux.pathFlags)
      try acl.encoded.withUnsafeBytes {
        try Linux.setExtendedAttribute(bytes("system.posix_acl_access"), of: file, to: $0, flags: 0)
      }
    }
    #expect(try served(names, by: ServeRules(ExportTree(fixture.writable()))) == ["granted"])
  }

  @Test("one public name is enough, even if the file was first found under a private one")
  func links() throws {
    try fixture.directory("export/closed", mode: 0o700)
    try fixture.file("export/closed/f")
    try #require(link(fixture.path("export/closed/f"), fixture.path("export/f")) == 0)
    #expect(try served(["closed/f", "f"], by: ServeRules(ExportTree(fixture.writable()))) == ["f"])
  }

  @Test("if all users are squashed, the anonymous user's rights decide", .needsRoot)
  func squashed() throws {
    try fixture.file("export/anonymous", mode: 0o600, uid: 77)
    try fixture.file("export/root", mode: 0o600)
    #expect(
      try served(["anonymous", "root"], by: ServeRules(ExportTree(fixture.writable(squash: .all))))
        == [
          "anonymous"
        ])
  }

  private func distribute(
    _ path: String, _ serveRules: ServeRules, to holder: MemberID? = nil
  ) throws -> UInt64 {
    let object = try serveRules.tree.walk(path)
    let version = FileVersion(file: FileID(hashing: object.handle.bytes), change: 1)
    try serveRules.recordDistributed(
      version, of: object, to: holder.map { .member($0) } ?? .everyone)
    serveRules.distributed.queue.sync {}
    return version.file.high
  }

  @Test("files that were deleted or made private while the MDS was down are withdrawn")
  func restart() throws {
    try fixture.directory("export/d")
    let names = ["kept", "touched", "deleted", "closed", "d/f"]
    for name in names { try fixture.file("export/" + name) }
    let first = try ServeRules(ExportTree(fixture.writable()))
    let ids = try names.map { try distribute($0, first) }
    try fixture.shell(
      "echo torn >> state/distributed; cd export; touch touched; rm deleted; chmod 700 closed d")
    let tree = try fixture.writable()
    let serveRules = ServeRules(ExportTree(tree))
    let list = serveRules.distributed
    let position = list.position
    #expect(ids.filter { list.mayKeep($0, 1) } == ids)
    for check in DistributionCheck.due(under: serveRules, now: .zero) { check.run() }
    #expect(ids.filter { list.mayKeep($0, 1) } == Array(ids[..<2]))
    #expect(list.withdrawn(since: position)?.sorted() == ids[2...].sorted())
    #expect(list.withdrawn(since: position &- 1) == nil)
  }

  @Test("a remote file is checked only when it is used, and is withdrawn after a week without use")
  func remote() throws {
    let names = ["used", "unused", "deleted-used", "deleted-unused"]
    for name in names { try fixture.file("export/" + name) }
    let first = try ServeRules(ExportTree(fixture.writable()))
    let today = HostClock.day
    var entries: [Distributed] = []
    for name in names {
      var entry = try #require(first.distributed.entry(distribute(name, first)))
      entry.source?.checkedDay = today - 1
      first.distributed.apply(entry)
      entries.append(entry)
    }
    first.distributed.queue.sync {}
    try fixture.shell("rm export/deleted-*")
    let tree = try fixture.writable()
    let serveRules = ServeRules(ExportTree(tree))
    func kept(afterDays days: UInt32) -> [String] {
      for var check in DistributionCheck.due(under: serveRules, now: .seconds(86_400 * days)) {
        check.today = today + days
        check.run()
      }
      return zip(names, entries).filter { serveRules.distributed.mayKeep($1.id, 1) }.map(\.0)
    }
    serveRules.distributed.recordUse(inodes: [0, 2].compactMap { entries[$0].source?.inode })
    #expect(kept(afterDays: 0) == ["used", "unused", "deleted-unused"])
    #expect(kept(afterDays: 6) == ["used"])
  }

  @Test("an export waits for its mount, and keeps its filehandles and cached files", .needs(.tmpfs))
  func lateMount() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.shell("mkdir point other; echo x >export/f; mount --bind export point")
    defer { try? fixture.shell("while umount --lazy point 2>/dev/null; do :; done") }
    var late = ExportDefinition(path: fixture.path("point"), pseudo: "/late", isWritable: true)
    late.mountPoint = late.path
    let exports = [late, ExportDefinition(path: fixture.path("other"), pseudo: "/other")]
    let first = try ServeRules(ExportTree(fixture.tree(exports)))
    let handle = try first.tree.walk("late/f").handle
    let id = try distribute("late/f", first)
    // ReadWritePaths= of a systemd unit makes such a mount.
    try fixture.shell("umount --lazy point; mount --bind point point")
    #expect(try first.tree.reload(exports) == (0, 1))

    let tree = try fixture.tree(exports)
    let serveRules = ServeRules(ExportTree(tree))
    try tree.exported.reload(exports)
    _ = try tree.walk("other")
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try tree.walk("late") }
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try tree.object(handle, for: alice) }
    #expect(tree.problems.active.map(\.kind) == ["export_waiting"])
    for check in DistributionCheck.due(under: serveRules, now: .zero) { check.run() }
    #expect(serveRules.distributed.mayKeep(id, 1))

    try fixture.shell("test -z \"$(ls -A point)\" && mount --bind export point")
    let started = DispatchSemaphore(value: 0)
    tree.exported.startWaitingExports { started.signal() }
    try #require(started.wait(timeout: .now() + 120) == .success)
    #expect(try tree.walk("late/f").handle == handle)
    #expect(tree.problems.active.isEmpty)
  }

  @Test("only its holders may keep a private file, and only while the export allows it")
  func holders() throws {
    try fixture.file("export/f", mode: 0o600)
    var export = ExportDefinition(path: fixture.export, pseudo: "/", squash: .none)
    export.servesPrivateFiles = true
    let first = try ServeRules(ExportTree(fixture.tree([export])))
    _ = try distribute("f", first, to: 1)
    let id = try distribute("f", first, to: 2)
    let tree = try fixture.tree([export])
    let serveRules = ServeRules(ExportTree(tree))
    func keepers(at now: Instant) -> [UInt64] {
      for check in DistributionCheck.due(under: serveRules, now: now) { check.run() }
      return [1, 2, 3].filter { serveRules.distributed.mayKeep(id, MemberID($0)) }
    }
    #expect(keepers(at: .zero) == [1, 2])
    export.servesPrivateFiles = false
    try tree.exported.reload([export])
    #expect(keepers(at: .seconds(5)).isEmpty)
    #expect(serveRules.distributed.privateExports == [export.exportID])
  }

  @Test(
    "if the list of distributed files is unusable, any export may have private files at peers",
    arguments: ["echo corrupt >", "mkdir"])
  func unusableList(command: String) throws {
    let tree = try fixture.tree()
    #expect(!ServeRules(ExportTree(tree)).distributed.mayIncludePrivateFiles(of: 1))
    try fixture.shell("\(command) state/distributed")
    #expect(ServeRules(ExportTree(tree)).distributed.mayIncludePrivateFiles(of: 1))
  }

  @Test("the serve rule receives the path relative to the export and the file size")
  func served() throws {
    try fixture.directory("export/d")
    try fixture.file("export/d/f.so", "content")
    try fixture.file("export/secret", "content")
    let asked = Mutex<[String]>([])
    let tree = try fixture.tree([
      ExportDefinition(
        path: fixture.export, pseudo: "/x",
        mayServe: { path, size in
          asked.withLock { $0.append("\(path ?? "?") \(size)") }
          return path?.hasSuffix(".so") == true
        })
    ])
    let serveRules = ServeRules(ExportTree(tree))
    #expect(serveRules.mayBeServedByPeers(try serveRules.tree.walk("x/d/f.so")))
    #expect(!serveRules.mayBeServedByPeers(try serveRules.tree.walk("x/secret")))
    #expect(!serveRules.mayBeServedByPeers(try serveRules.tree.walk("x/d")))
    #expect(asked.withLock { $0 } == ["d/f.so 7", "secret 7"])
  }

  @Test("the admissions to a class are forgotten once no file has that class")
  func unusedClasses() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    let list = try ServeRules(ExportTree(fixture.leader())).distributed
    list.queue.sync {}
    for id: UInt64 in [7, 8] { list.recordAdmission(of: 1, to: id, in: 1) }
    let source = Distributed.Source(handle: [1], path: [97], inode: 1, changed: 0)
    list.apply(Distributed(id: 9, export: 1, source: source, privateChange: 0, permissionClass: 7))
    list.forgetUnusedClasses()
    #expect(list.mayKeep(9, 1) && !list.wasAdmitted(1, to: 8))
  }

  @Test("a leader serves while the distributed files load, and peers keep their blocks meanwhile")
  func slowJournal() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    func distribute(_ name: String, _ serveRules: ServeRules) throws -> UInt64 {
      try fixture.file("export/" + name)
      let object = try serveRules.tree.walk("data/" + name)
      let version = FileVersion(file: FileID(hashing: object.handle.bytes), change: 1)
      try serveRules.recordDistributed(version, of: object)
      return version.file.high
    }
    let first = try ServeRules(ExportTree(fixture.leader()))
    let old = try distribute("old", first)
    first.distributed.queue.sync {}
    let gate = DispatchSemaphore(value: 0)
    var store = SharedDirectory(fixture)
    store.admits = { name in
      if name == DistributedFiles.document { gate.wait() }
      return true
    }
    let second = try ServeRules(ExportTree(fixture.leader(store: store)))
    let list = second.distributed
    let new = try distribute("new", second)
    let position = list.position
    #expect(list.mayKeep(old, 1))
    #expect(list.mayIncludePrivateFiles(of: 1))
    gate.signal()
    list.queue.sync {}
    #expect(list.withdrawn(since: position) == nil)
    let next = try ServeRules(ExportTree(fixture.leader())).distributed
    next.queue.sync {}
    for loaded in [list, next] {
      let kept: [UInt64] = [old, new, 7].filter { loaded.mayKeep($0, 1) }
      #expect(kept == [old, new])
      #expect(!loaded.mayIncludePrivateFiles(of: 1))
    }
  }

  @Test("a full list withdraws its oldest file")
  func limit() {
    var table = DistributionTable(limit: 2, position: .max)
    for id in UInt64(1)...3 {
      let source = Distributed.Source(handle: [], path: [], inode: id, changed: 0)
      table.apply(Distributed(id: id, export: 1, source: source))
    }
    #expect(table.weight == 2)
    #expect(table.withdrawn(since: .max) == [1])
  }
}

import BlockCache
import ClusterNode
import ClusterWire
import Coherence
import Foundation
import Logging
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Swarm
import Synchronization
import Telemetry
import Testing
import VFS

@testable import Accounts
@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import Origin
@testable import TestTree

/// Directory objects and bundles of a real directory, as a peer fetches them.
@Suite struct DirectoryExportTests {
  private let fixture: TreeFixture
  private let host = OriginHost()
  private let tree: ExportTree
  private let serveRules: ServeRules
  private let operations: MetadataOperations<ExportTree>
  private let blocks: BlockExport
  private let directories: DirectoryExport
  private let access: BlockAccess
  private let problems: ProblemTracker
  private let peer = Caller(principal: .none, address: [127, 0, 0, 1], isPrivileged: true)

  init() throws { try self.init(servesPrivate: false) }

  private init(
    servesPrivate: Bool, contentLimitBytes: Int = 1 << 20,
    watchLimit: @escaping @Sendable () -> Int = { InodeWatch.share }
  ) throws {
    problems = ProblemTracker(logger: Logger(label: "test")) { [host] in host.clock.withLock { $0 }
    }
    fixture = try TreeFixture()
    try fixture.directory("export/sub")
    try fixture.directory("export/closed", mode: 0o750)
    try fixture.file("export/b", String(repeating: "b", count: 70_000))
    try fixture.file("export/a", "first")
    try fixture.file("export/secret", "secret", mode: 0o640)
    try fixture.file("export/large", String(repeating: "l", count: 100_000))
    try #require(symlink("a", fixture.path("export/link")) == 0)
    try #require(link(fixture.path("export/a"), fixture.path("outside")) == 0)
    var options = PosixTree.Options()
    // Set the clock far ahead, so that every version counts as settled.
    options.now = { (Int64.max / 4, 0) }
    var export = ExportDefinition(path: fixture.export, pseudo: "/env", squash: .none)
    export.servesMetadata = true
    export.servesPrivateFiles = servesPrivate
    export.mayServe = { path, _ in path != "sub/key" }
    export.isExcluded = { $0.starts(with: "sub/patients".utf8) }
    export.hasServeRules = true
    tree = try ExportTree(fixture.tree([export], options))
    serveRules = ServeRules(tree)
    operations = host.operations(serveRules)
    let metrics = MetricRegistry(prefix: "test")
    blocks = BlockExport(serveRules: serveRules, signer: tree.blockSigner, metrics: metrics)
    directories = DirectoryExport(
      operations: operations, serveRules: serveRules, metrics: metrics,
      problems: problems, directoryLimit: 16,
      contentLimitBytes: contentLimitBytes, watchLimit: watchLimit
    ) { _, work in work(true) }
    blocks.directories = directories
    access = BlockAccess(
      operations: operations, serveRules: serveRules, directories: directories,
      logger: Logger(label: "test"))
  }

  /// Reads the log as a peer does, and returns a directory's current name.
  private func name(_ path: String = "", part: UInt32 = 0) throws -> ObjectName {
    let handle = try tree.walk("env/" + path).handle
    let now = operations.currentTime
    let reply = operations.directories.withLog {
      $0.sync(
        PROXY_SYNC4args(epoch: 0, position: 0, state: .serving), from: 1,
        as: DirectoryLog.Peer(owner: [1], address: [127, 0, 0, 1]), now: now)
    }
    var name = ObjectName(.directory, directory: handle, part: part, high: reply.epoch, low: 0)
    name.low =
      reply.entries.last { [name.key, PROXY_SYNC.key(of: handle)].contains($0.key) }?.number ?? 0
    return name
  }

  private func fetch(_ name: ObjectName) throws -> ByteBuffer {
    let file = BlockFile(.named(name), change: name.low, size: 1, blockBytes: 65536)
    let verifier = try #require(BlockVerifier(publicKey: blocks.signingKey))
    var object = ByteBuffer()
    var index = UInt32(0)
    // Only the last block is short.
    while object.readableBytes == Int(index) * file.blockBytes {
      let block = try blocks.read(file, index, for: peer)
      let key = BlockKey(version: file.version, index: index)
      object.writeImmutableBuffer(try #require(verifier.open(block, as: key)).plain)
      index += 1
    }
    return name.kind == .bundle ? object : try #require(FramedObject.body(of: object))
  }

  private func object(_ path: String = "", part: UInt32 = 0) throws -> DirectoryObject {
    try DirectoryObject(xdr: try fetch(try name(path, part: part)))
  }

  private func entries(_ path: String = "") throws -> [String: ListedFile] {
    let entries = try #require(Directory(try object(path), named: try name(path))).entries
    return Dictionary(entries.map { (String(decoding: $0.name, as: UTF8.self), $0) }) { $1 }
  }

  private func bundle(of file: String = "a", in path: String = "") throws -> ObjectName {
    try #require(try entries(path)[file]?.bundles?.shared.name)
  }

  /// Returns whether the MDS lets member 7 fetch an object.
  private func mayFetch(_ name: ObjectName) -> Bool {
    let file = BlockFile(.named(name), change: name.low, size: 1, blockBytes: 65536)
    return (try? access.admit(file, member: 7, caller: peer)) != nil
  }

  /// Sends ADMIT for a user of member 7.
  private func admit(_ path: String, in directory: String, gid: UInt32) throws -> ADMIT1res {
    var rules = KEEP1res(rules: 1, forbidden: [], exports: [try name().directory.exportID])
    access.complete(&rules, to: KEEP1args(rules: 0, files: []), from: 7, at: peer.address)
    var caller = Caller(
      principal: .sys(uid: 4321, gid: gid, gids: []), address: peer.address, isPrivileged: true)
    caller.relay = Caller.RelayingPeer(member: 7, address: peer.address)
    let question = ADMIT1args(
      object: try tree.walk("env/" + path).handle,
      directory: try tree.walk("env/" + directory).handle, permissionClass: 0)
    return access.admit(question, for: caller)
  }

  /// Repeats a change until it has moved an object's ctime, whose clock may be coarse.
  private func change(_ path: String, _ body: () throws -> Void) throws {
    let object = try tree.walk("env/" + path)
    let before = try tree.change(of: object)
    while try tree.change(of: object) == before { try body() }
  }

  /// Returns whether the export's root has been logged once this much time has passed.
  private func isLogged(after duration: Duration = .zero) throws -> Bool {
    host.clock.withLock { $0 += duration }
    for check in directories.sweeper.dueChecks().values { check() }
    return try name().low > 0
  }

  @Test("an excluded directory has no object")
  func excludedDirectory() throws {
    for name in ["patients", "patients/a", "other"] { try fixture.directory("export/sub/" + name) }
    #expect(try entries("sub/other").isEmpty)
    for path in ["sub/patients", "sub/patients/a"] {
      #expect(throws: OriginFailure.refused) { try object(path) }
    }
  }

  @Test("an object lists all names and says what a peer may decide")
  func flags() throws {
    let entries = try entries()
    #expect(entries.keys.sorted() == ["a", "b", "closed", "large", "link", "secret", "sub"])
    #expect(entries.values.allSatisfy { $0.flags.contains(.stable) })
    let readable = entries.filter { $0.value.permissions.value.access != 0 }
    #expect(readable.keys.sorted() == ["a", "b", "large", "link", "sub"])
    #expect(entries["link"]?.target == bytes("a"))
    #expect(entries["large"]?.flags.contains(.cacheable) == true)
    #expect(try entries["a"]?.handle == tree.walk("env/a").handle)
  }

  @Test("a file whose ACL excludes a user is not world-readable, whatever its mode")
  func acl() throws {
    // user::rw-, user:1000:---, group::r--, mask::r--, other::r--
    var acl = ByteBuffer()
    acl.writeInteger(UInt32(2), endianness: .little)
    for entry: UInt32 in [0x6_0001, 0x0_0002, 0x4_0004, 0x4_0010, 0x4_0020] {
      acl.writeMultipleIntegers(entry, entry == 2 ? geteuid() : .max, endianness: .little)
    }
    let file = try Linux.open(path: fixture.path("export/a"), flags: O_RDONLY)
    try acl.withUnsafeReadableBytes {
      try Linux.setExtendedAttribute(PosixACL.accessName, of: file, to: $0, flags: 0)
    }
    let entries = try entries()
    #expect(entries["a"]?.permissions.value.isPublic == false)
    #expect(entries["a"]?.permissions.value.acl != entries["b"]?.permissions.value.acl)
  }

  @Test("files share a class if their permissions and those of their guards are the same")
  func classes() throws {
    for path in ["sub/a", "closed/a", "closed/b"] { try fixture.file("export/" + path) }
    let ids = try [("", "a"), ("sub", "a"), ("closed", "a"), ("closed", "b"), ("", "secret")].map {
      try #require(try entries($0)[$1]).permissions.value.id
    }
    #expect(ids.map { ids.firstIndex(of: $0) } == [0, 0, 2, 2, 4])
  }

  @Test("a peer gets private names and data only while one of its users is admitted to them")
  func admission() throws {
    let bed = try Self(servesPrivate: true)
    try bed.fixture.file("export/closed/open", "text")
    let objects = try [
      bed.name("closed"), bed.bundle(of: "open", in: "closed"), bed.bundle(of: "secret"),
    ]
    // The file's own mode would allow it, but the user cannot reach it.
    let denied = try bed.admit("closed/open", in: "closed", gid: 4321)
    #expect(denied.admission == .denied && denied.access.contains(.READ))
    #expect(objects.map(bed.mayFetch) == [false, false, false])
    #expect(try bed.admit("closed", in: "closed", gid: getegid()).admission == .granted)
    #expect(objects.map(bed.mayFetch) == [true, false, false])
    let granted = try bed.admit("closed/open", in: "closed", gid: getegid())
    #expect(try granted.permissionClass == bed.entries("closed")["open"]?.permissions.value.id)
    #expect(objects.map(bed.mayFetch) == [true, true, false])
    bed.host.clock.withLock { $0 += ADMIT1args.lifetime * 2 }
    #expect(objects.map(bed.mayFetch) == [false, false, false])
  }

  @Test("without serve.private, no user gets a peer admitted to a private directory")
  func closed() throws {
    #expect(try admit("closed", in: "closed", gid: getegid()).admission == .private)
    #expect(try !mayFetch(name("closed")))
  }

  @Test("a bundle has small files of one class in the order of their names")
  func bundles() throws {
    let entries = try entries()
    #expect(entries.compactMapValues(\.member?.offset) == ["a": 0, "b": 5])
    let expected = ByteBuffer(string: "first" + String(repeating: "b", count: 70_000))
    #expect(try fetch(try bundle()) == expected)
    #expect(
      try fetch(try #require(entries["a"]?.bundles?.alone.name)) == ByteBuffer(string: "first"))
  }

  @Test("a file that is created later gets a pack of its own")
  func laterFile() throws {
    let before = try bundle()
    sleep(5)
    try fixture.file("export/ab", "later")
    try #require(try isLogged())
    #expect(try bundle() == before)
    #expect(try fetch(try bundle(of: "ab")) == ByteBuffer(string: "later"))
  }

  @Test(
    "a pack is withdrawn once one of its files is gone, hidden or excluded, and not before",
    arguments: [
      "touch new; chmod 600 new", "rm y", "chmod 600 y", "chmod 700 .", "chmod 700 ..", "mv y key",
    ])
  func withdrawnPack(command: String) throws {
    for name in ["x", "y"] { try fixture.file("export/sub/" + name, name) }
    let bundle = try bundle(of: "x", in: "sub")
    try #require(mayFetch(bundle))
    let shell = try Process.run(
      URL(filePath: "/bin/sh"), arguments: ["-c", "cd \(fixture.export)/sub; \(command)"])
    shell.waitUntilExit()
    tree.disk.events.permissionsChanged(of: nil)
    _ = try isLogged()
    for check in DistributionCheck.due(under: serveRules, now: .zero) {
      check.run(hasPack: directories.packs.hasPack)
    }
    let id = FileID(hashing: ObjectID.named(bundle).wire)
    let isKept = serveRules.distributed.mayKeep(id.high, 7)
    #expect(isKept == command.hasPrefix("touch"))
  }

  @Test("a pack is kept while one of its files is open for writing")
  func packWithWriter() throws {
    for name in ["x", "log"] { try fixture.file("export/sub/" + name, name) }
    let bundle = try bundle(of: "x", in: "sub")
    try #require(mayFetch(bundle))
    let writer = try FileHandle(forWritingTo: URL(filePath: fixture.path("export/sub/log")))
    defer { try? writer.close() }
    try writer.write(contentsOf: Data("line".utf8))
    tree.disk.events.permissionsChanged(of: nil)
    _ = try isLogged()
    for check in DistributionCheck.due(under: serveRules, now: .zero) {
      check.run(hasPack: directories.packs.hasPack)
    }
    #expect(serveRules.distributed.mayKeep(FileID(hashing: ObjectID.named(bundle).wire).high, 7))
  }

  @Test("a bundle with a changed file is gone, and its directory is logged")
  func changedBundle() throws {
    let bundle = try bundle()
    try change("a") { try fixture.file("outside", "other") }
    #expect(throws: OriginFailure.gone) { try fetch(bundle) }
    #expect(try isLogged())
  }

  @Test("a full table replaces an eighth of its objects per interval, and declines the others")
  func full() throws {
    for number in 0..<40 { try fixture.directory("export/sub/\(number)") }
    func served() throws -> [Int] {
      try (0..<40).filter {
        let name = try name("sub/\($0)")
        return (try? directories.object(name).0) != nil
      }
    }
    var logged: UInt64 { operations.directories.withLog { $0.totalLogged } }
    #expect(try served() == Array(0..<19))
    #expect(try served() == Array(3..<19))
    #expect(logged == 3)
    host.clock.withLock { $0 += DirectoryTable.evictionInterval }
    #expect(try served() == [0, 1, 2] + Array(6..<19))
    #expect(logged == 6)
    #expect(directories.tableSizes.contains(TableSize("directory_objects", 16)))
    #expect(directories.tableSizes.contains(TableSize("directory_watches", 16)))
  }

  @Test("a missing watch is listed although other watches succeed, until the limit is raised")
  func unwatched() throws {
    let limit = Atomic(1)
    let bed = try Self(servesPrivate: false, watchLimit: { limit.load(ordering: .relaxed) })
    func problems() throws -> [String] {
      _ = try bed.isLogged(after: Problem.recurrence)
      return bed.problems.active.map(\.kind)
    }
    // The root is refused, and then its subdirectory gets the watch that it already has.
    _ = try bed.directories.object(bed.name("sub"))
    _ = try bed.directories.object(bed.name())
    for _ in 0..<2 { #expect(try problems() == ["directories_unwatched"]) }
    limit.store(9, ordering: .relaxed)
    #expect(try problems() == [])
    _ = try bed.directories.object(bed.name())
    #expect(try problems() == [])
    #expect(!bed.directories.tableSizes.contains(TableSize("directory_watches", 1)))
  }

  @Test("an object that no peer uses ends with its watches, and the cached descriptors follow")
  func unused() throws {
    #expect(try mayFetch(name()))
    for _ in 0..<7 { _ = try isLogged(after: .seconds(30)) }
    let tables = ["directory_objects", "directory_watches", "distributed_files"]
    for table in tables {
      #expect(
        (directories.tableSizes + serveRules.tableSizes).contains(TableSize(table, 0)), "\(table)")
    }
    guard try tree.disk.walk("env/a").regularFile().mount.handleMount != nil else { return }
    for _ in 0..<2 { tree.disk.cache.evictUnused() }
    #expect(tree.disk.cache.objectCount == 0)
  }

  @Test("a lock in any export logs a change that would wait for the next check", arguments: [0, 1])
  func lock(exportOffset: UInt32) throws {
    let before = try name()
    _ = try fetch(before)
    // This event changes nothing, and uses up the immediate comparison of the entries.
    close(open(fixture.path("export/b"), O_WRONLY))
    directories.watcher.logReported(on: before.directory.exportID)
    #expect(try name() == before)
    try change("b") { try fixture.file("export/b", "new") }
    directories.watcher.logReported(on: before.directory.exportID &+ exportOffset)
    #expect(try name() != before)
  }

  @Test("a peer that is not admitted to a class learns that it may track it, but not upload it")
  func tracker() throws {
    let bed = try Self(servesPrivate: true)
    let id = try bed.admit("closed", in: "closed", gid: getegid()).permissionClass
    let pairs: [(MemberID, MemberID)] = [(7, 7), (7, 8), (8, 7)]
    let replies = try pairs.map { requester, uploader -> PERMIT1reply in
      var question = PERMIT1args(
        member: requester, address: peer.address,
        export: try bed.name().directory.exportID,
        file: nil)
      question.permissionClass = id
      return bed.access.permit(question, uploader: uploader, at: peer.address)
    }
    #expect(replies.map(\.result) == [.PERMIT1_MEMBER, .PERMIT1_UNDECIDED, .PERMIT1_REFUSED])
    #expect(replies.map(\.permissionClass) == [id, id, 0])
  }

  private func fill(count: Int) throws {
    for number in 0..<count { try fixture.file("export/sub/\(number)") }
  }

  /// Returns the page that lists a name in `sub`, as a peer finds it.
  private func page(of name: String) throws -> UInt32? {
    let fingerprint = DirectoryObject.fingerprint(of: bytes(name))
    let shard = DirectoryObject.shard(of: fingerprint, pageCount: try object("sub").pages.count)
    return try DirectoryObject.pages(of: fingerprint, in: object("sub", part: shard).index).first
  }

  @Test("the index of a large directory leads to one page", arguments: [257, 8000])
  func lookup(count: Int) throws {
    try fill(count: count)
    let part = try #require(try page(of: "200"))
    #expect(try object("sub", part: part).entries.contains { $0.name == bytes("200") })
    #expect(try page(of: "missing") == nil)
    #expect(directories.tableSizes.contains(TableSize("directory_objects", 2)))
  }

  @Test("the pages of a large directory have the MDS's order and cookies")
  func pages() throws {
    try fill(count: 900)
    var expected: [DirectoryEntry] = []
    _ = try tree.readDirectory(tree.walk("env/sub"), after: 0, mask: Bitmap4(), for: peer) {
      expected.append($0)
      return true
    }
    let listed = try object("sub").pages.indices.flatMap {
      try object("sub", part: UInt32($0 + 1)).entries
    }
    #expect(listed.map(\.name) == expected.map(\.name))
    #expect(listed.map(\.cookie) == expected.map(\.cookie))
  }

  @Test("a write on the server ends only the page that lists the file")
  func changedPage() throws {
    try fill(count: 900)
    let parts = try Array(0...UInt32(object("sub").pages.count))
    for part in parts { _ = try object("sub", part: part) }
    let changed = try page(of: "200")
    try change("sub/200") { try fixture.file("export/sub/200", "other") }
    for check in directories.sweeper.dueChecks().values { check() }
    #expect(try parts.filter { try name("sub", part: $0).low > 0 } == [changed])
  }

  /// Makes `sub` a directory in which a client has just created a name.
  private func makeBusy() throws {
    _ = try object("sub")
    let id = try #require(try directories.objects.snapshot(of: name("sub").directory)).fileid
    operations.directories.withLog { [now = operations.currentTime] log in
      _ = log.beginChange(of: [], in: [id], now: now)
      log.endChange(of: [id])
    }
  }

  @Test(
    "an incomplete object outlasts new names, until its directory settles", arguments: [9, 900])
  func incomplete(count: Int) throws {
    try fill(count: count)
    try makeBusy()
    let before = try name("sub")
    #expect(try object("sub").directory.flags == [])
    for number in 0..<600 { try fixture.file("export/sub/log\(number)") }
    for check in directories.sweeper.dueChecks().values { check() }
    let parts = try 0...UInt32(object("sub").pages.count)
    #expect(try parts.flatMap { try object("sub", part: $0).entries }.count == count)
    #expect(try name("sub") == before)
    _ = try isLogged(after: .seconds(4))
    #expect(try object("sub").directory.flags.contains(.stable))
  }

  @Test(
    "a change on the server ends an incomplete object, and a lost name changes the directory again",
    arguments: ["mv 1 other", "mv 1 2", "rm 1", "echo new >1", "chmod 700 ."], [false, true])
  func incompleteChanged(command: String, hasEnded: Bool) throws {
    try fill(count: 9)
    try makeBusy()
    let before = try name("sub")
    _ = try fetch(before)
    // Let the coarse clock advance.
    let script = "sleep 0.05; cd \(fixture.export)/sub; \(command)"
    try Process.run(URL(filePath: "/bin/sh"), arguments: ["-c", script]).waitUntilExit()
    let shown = try tree.change(of: tree.walk("env/sub"))
    if hasEnded { operations.directories.withLog { $0.log(before.key, now: .zero) } }
    for check in directories.sweeper.dueChecks().values { check() }
    #expect(try name("sub") != before)
    let hasAdvanced = try tree.change(of: tree.walk("env/sub")) != shown
    #expect(hasAdvanced == ["mv", "rm"].contains(command.prefix(2)))
  }

  @Test("an object whose bytes were dropped gets a new name when it is requested again")
  func dropped() throws {
    let bed = try Self(servesPrivate: false, contentLimitBytes: 0)
    let name = try bed.name()
    _ = try bed.directories.object(name)
    #expect(throws: OriginFailure.gone) { try bed.fetch(name) }
    #expect(try bed.entries().count == 7)
  }

  @Test("only the current name is served, and it keeps its content")
  func names() throws {
    var name = try name()
    let first = try directories.object(name).0
    try fixture.file("export/new")
    #expect(try directories.object(name).0 == first)
    name.low += 1
    let next = name
    #expect(throws: OriginFailure.gone) { try fetch(next) }
  }

  @Test("an unchanged directory is not logged")
  func unchanged() throws {
    _ = try entries()
    #expect(try !isLogged(after: .seconds(30)))
  }

  @Test("a change on the server is logged without a sweep", arguments: ["", "b", "sub"])
  func watched(path: String) throws {
    let previous = try name()
    _ = try fetch(previous)
    try change(path) {
      try fixture.file(path == "b" ? "export/b" : "export/\(path)/new", "text")
      unlink(fixture.path("export/\(path)/new"))
    }
    #expect(try isLogged())
    #expect(throws: OriginFailure.gone) { try fetch(previous) }
    #expect(try entries().count == 7)
  }

  @Test(
    "a new name is logged without a tick, also next to a file that keeps being written",
    .timeLimit(.minutes(1)))
  func notified() async throws {
    directories.watcher.startNotifications()
    try fixture.file("export/sub/log")
    _ = try entries()
    for line in 0..<100 { try fixture.file("export/sub/log", "\(line)") }
    try change("") { try fixture.file("export/new\(Int.random(in: 0..<(.max)))") }
    while try name().low == 0 { try await Task.sleep(for: .milliseconds(1)) }
  }

  @Test(
    "a mount and an unmount are logged, by the sweep if they go unnoticed", .needsRoot,
    .needs(.tmpfs), arguments: [true, false])
  func mounted(isNoticed: Bool) throws {
    func logsRoot(_ change: () throws -> Void) throws -> Bool {
      let previous = try name()
      _ = try fetch(previous)
      try change()
      if !isNoticed {
        _ = tree.disk.monitor.takeExportsWithChangedMounts()
        host.clock.withLock { $0 += .seconds(30) }
      }
      for check in directories.sweeper.dueChecks().values { check() }
      return try name().low > previous.low
    }
    var mount: TestMount?
    let afterMount = try logsRoot { mount = TestMount("tmpfs", on: fixture.path("export/sub")) }
    try #require(mount != nil)
    #expect(afterMount)
    let afterUnmount = try logsRoot { mount = nil }
    #expect(afterUnmount)
  }

  @Test("the sweep finds a change through a link in another directory")
  func swept() throws {
    _ = try entries()
    try change("a") { try fixture.file("outside", "other") }
    #expect(try isLogged(after: .seconds(30)))
  }

  @Test("a relayed call makes the MDS find a new atime, which inotify reports only as a read")
  func relayed() throws {
    let directory = try name().directory
    _ = try entries()
    directories.watcher.checkRelayed(directory)
    #expect(try !isLogged())
    let omit = (1 << 30) - 2
    let times = [timespec(tv_sec: 1, tv_nsec: 0), timespec(tv_sec: 0, tv_nsec: omit)]
    try change("") { try #require(utimensat(AT_FDCWD, fixture.export, times, 0) == 0) }
    #expect(try !isLogged())
    directories.watcher.checkRelayed(directory)
    #expect(try name().low != 0)
  }

  @Test("a file that is open for writing becomes stable when it is closed", .needsRoot)
  func beingWritten() throws {
    let writer = open(fixture.path("export/b"), O_RDWR | O_CLOEXEC)
    #expect(try entries()["b"]?.flags == [])
    #expect(try !isLogged(after: .seconds(5)))
    close(writer)
    #expect(try isLogged())
    #expect(try entries()["b"]?.flags.contains(.stable) == true)
  }
}

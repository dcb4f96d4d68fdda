import Glibc
import NFSv4
import Support
import Testing

@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import TestTree

/// A version that peers may have never gets other contents.
@Suite(.needsRoot) struct SilentChangeTests {
  /// A writable mapping of a file's first page, whose descriptor has been closed.
  private struct Mapping {
    private let page: UnsafeMutablePointer<UInt8>

    init(_ path: String) throws {
      let file = open(path, O_RDWR | O_CLOEXEC)
      defer { close(file) }
      page = try #require(mmap(nil, 1, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, file, 0))
        .assumingMemoryBound(to: UInt8.self)
    }

    func flip() { page.pointee ^= 1 }
    func end() { munmap(page, 1) }
  }

  /// Prepares the file "f" for peers, and returns its change attribute.
  private func share(in tree: PosixTree) throws -> Changeid4 {
    // Peers get only a version whose timestamp the kernel's clock has passed.
    usleep(20_000)
    try tree.silentChanges.protect(tree.openUnchecked(tree.walk("f")))
    return try change(in: tree)
  }

  private func change(in tree: PosixTree) throws -> Changeid4 {
    try tree.version(of: tree.walk("f")).change
  }

  /// Mounts an overlay on the export, with its layers in another fixture's export.
  private func overlay(on fixture: TreeFixture, in layers: TreeFixture) throws -> TestMount {
    let names = ["lower", "upper", "work"]
    for name in names { try layers.directory("export/" + name) }
    let options = names.map { "\($0)dir=\(layers.export)/\($0)" }.joined(separator: ",")
    return try #require(TestMount("overlay", on: fixture.export, options: options))
  }

  @Test(
    "asking about a file adds no watch and schedules no flush", arguments: FileSystemKind.available)
  func asking(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    try fixture.file("export/f", "old")
    let tree = try fixture.tree()
    let file = try tree.openUnchecked(tree.walk("f"))
    let obstacle = tree.silentChanges.obstacle(toProtecting: file)
    let due = file.backing.mount.flushes.withLock { $0.due }
    #expect(due == nil && !file.backing.mount.generation.ended.table.isShared)
    #expect(tree.silentChanges.tableSizes.contains(TableSize("file_watches", 0)))
    #expect((obstacle == nil) == ((try? share(in: tree)) != nil))
  }

  @Test(
    "a mapped writer ends the version, also through another link and while it runs",
    arguments: FileSystemKind.available, [false, true])
  func mapped(kind: FileSystemKind, isRunning: Bool) throws {
    let fixture = try TreeFixture(on: kind)
    try fixture.file("export/f", "old")
    link(fixture.path("export/f"), fixture.path("export/g"))
    let tree = try fixture.tree()
    // Linux 7.3 has no leases on ramfs.
    if kind == .ramfs, try !WriterWatch.hasNoWriter(tree.openUnchecked(tree.walk("f")).descriptor) {
      #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try share(in: tree) }
      return
    }
    let shared = try share(in: tree)
    #expect(try share(in: tree) == shared)
    let mapping = try Mapping(fixture.path("export/g"))
    mapping.flip()
    if !isRunning { mapping.end() }
    #expect(try change(in: tree) > shared)
    #expect(try tree.change(of: tree.walk("f")) == change(in: tree))
    guard isRunning else { return }
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try share(in: tree) }
    mapping.end()
  }

  @Test(
    "a trial takes no lease, and ends versions without changing a ctime",
    arguments: FileSystemKind.available)
  func trial(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    try fixture.file("export/f", "old")
    var options = PosixTree.Options()
    options.isTrial = true
    let tree = try fixture.tree(nil, options)
    tree.localWriters.onLeaseBreak = { _ in }
    let file = try tree.openUnchecked(tree.walk("f"))
    #expect(tree.takeReadLease(on: file) == nil)

    let writer = open(fixture.path("export/f"), O_WRONLY | O_CLOEXEC)
    let root = try tree.root()
    let times = {
      try [root, file.object].map {
        try tree.attributes(of: $0, mask: Bitmap4(attributes: [FATTR4.TIME_METADATA])).timeMetadata
      }
    }
    let before = try times()
    // Only a lease would reveal the writer, and keep the file from being shared.
    let shared = try share(in: tree)
    tree.trackLocalWriter(of: file)
    close(writer)
    tree.localWriters.settle()
    #expect(try change(in: tree) > shared)
    let listed = try tree.change(of: root)
    try PosixInspector(root, in: tree).advanceChange()
    #expect(try tree.change(of: root) > listed)
    #expect(try times() == before)
  }

  @Test("a restart ends the versions on tmpfs, and repeats no earlier one", .needs(.tmpfs))
  func unwatched() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.file("export/f", "old")
    var seen: Set<Changeid4> = []
    for _ in 0..<3 {
      let tree = try fixture.tree()
      #expect(seen.insert(try share(in: tree)).inserted)
      try Mapping(fixture.path("export/f")).end()
      #expect(seen.insert(try share(in: tree)).inserted)
    }
  }

  @Test("in a trial, each open reaches the kernel, which recalls the write delegations of nfsd")
  func trialOpens() throws {
    let fixture = try TreeFixture(on: .local)
    try fixture.file("export/f", "old")
    var options = PosixTree.Options()
    options.isTrial = true
    let tree = try fixture.tree(nil, options)
    let first = try tree.openUnchecked(tree.walk("f"))
    let events = inotify_init1(O_NONBLOCK | O_CLOEXEC)
    defer { close(events) }
    inotify_add_watch(events, fixture.path("export/f"), UInt32(IN_OPEN))
    let second = try tree.open(first.object, for: rootCaller)
    #expect(second.descriptor === first.descriptor)
    var event = [UInt8](repeating: 0, count: 64)
    #expect(read(events, &event, event.count) > 0)
  }

  @Test("a restart of a trial ends the versions that it has shared")
  func restartedTrial() throws {
    let fixture = try TreeFixture(on: .local)
    try fixture.file("export/f", "old")
    var options = PosixTree.Options()
    options.isTrial = true
    let shared = try share(in: fixture.tree(nil, options))
    #expect(try change(in: fixture.tree(nil, options)) > shared)
  }

  @Test("the watch on a file ends with the file", .needs(.tmpfs))
  func removed() throws {
    let fixture = try TreeFixture(on: .tmpfs)
    try fixture.file("export/f", "old")
    let tree = try fixture.tree()
    _ = try share(in: tree)
    #expect(tree.changes.closes.count == 1)
    unlink(fixture.path("export/f"))
    tree.releaseCachedDescriptors()
    _ = tree.silentChanges.tick()
    #expect(tree.changes.closes.count == 0)
  }

  @Test("a second store to a page of an overlay ends the version", .needs(.ext4))
  func secondStore() throws {
    let fixture = try TreeFixture()
    let layers = try TreeFixture(on: .ext4)
    let mount = try overlay(on: fixture, in: layers)
    defer { withExtendedLifetime(layers) { mount.unmount() } }
    try fixture.file("export/f", "old")
    let mapping = try Mapping(fixture.path("export/f"))
    defer { mapping.end() }
    mapping.flip()
    let tree = try fixture.tree()
    let shared = try share(in: tree)
    mapping.flip()
    #expect(try change(in: tree) > shared)
  }

  @Test("a file in an upper layer on tmpfs is not shared, and that is reported", .needs(.tmpfs))
  func upperLayerInMemory() throws {
    let fixture = try TreeFixture()
    let layers = try TreeFixture(on: .tmpfs)
    let mount = try overlay(on: fixture, in: layers)
    defer { withExtendedLifetime(layers) { mount.unmount() } }
    try fixture.file("export/f", "old")
    let tree = try fixture.tree()
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try share(in: tree) }
    #expect(tree.problems.active.contains { $0.kind == "writers_undetectable" })
  }

  @Test("an ended version stays ended after a restart or a failover", arguments: [false, true])
  func stored(isFailover: Bool) throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f", "old")
    func start() throws -> (tree: PosixTree, file: PosixObject) {
      let tree = isFailover ? try fixture.leader() : try fixture.tree()
      return (tree, try tree.walk(isFailover ? "data/f" : "f"))
    }
    let first = try start()
    let old = try first.tree.change(of: first.file)
    try first.tree.silentChanges.endVersion(of: first.file)
    #expect(try first.tree.change(of: first.file) > old)
    let stopped = HostClock.change()
    let second = try start()
    #expect(try second.tree.version(of: second.file).changedAt > stopped)
    #expect(try second.tree.change(of: second.file) == first.tree.change(of: first.file))
  }

  @Test("a file whose new version cannot be stored is not shared")
  func notStored() throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f", "old")
    let tree = try fixture.tree()
    let document = "state/" + FileSystemGenerations.document
    unlink(fixture.path(document))
    try fixture.directory(document)
    try tree.silentChanges.endVersion(of: tree.walk("f"))
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try share(in: tree) }
    rmdir(fixture.path(document))
    _ = try share(in: tree)
  }

  @Test("the table of ended versions is bounded, and no count falls")
  func bounded() {
    var table = EndedVersions.Table()
    var counts: [UInt64: UInt64] = [:]
    for round in UInt64(0)..<30_000 {
      let inode = round &* 7919 % 3000
      let before = table.count(inode: inode, ctime: inode)
      table.end(inode: inode, ctime: inode)
      let after = table.count(inode: inode, ctime: inode)
      if after <= before || before < counts[inode] ?? 0 { Issue.record("round \(round)") }
      counts[inode] = after
    }
    #expect(table.size <= EndedVersions.Table.fileLimit + EndedVersions.Table.periodLimit)
  }
}

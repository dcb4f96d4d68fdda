import BlockCache
import ClusterNode
import ClusterWire
import Foundation
import Logging
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Support
import Swarm
import Synchronization
import Telemetry
import Testing
import VFS

@testable import MetadataServer
@testable import PosixVFS
@testable import TestTree

/// Directory objects and bundles of a real directory, as a peer fetches them.
@Suite struct DirectoryExportTests {
  private final class Host: ClusterQueries, ExportScheduler, RecoveryStore {
    let identity = ClusterIdentity()
    let history = ReclaimHistory()
    let clock = Mutex(Instant.zero)

    func member(on connection: ConnectionID) -> MemberIdentity? {
      MemberIdentity(role: .peer, name: "peer", id: 7)
    }
    func isHeldByPeers(_ file: NfsFh4, change: Changeid4, size: UInt64) -> Bool { false }
    func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void) { work() }
    func runInBackground(_ queue: UInt64, _ work: @escaping @Sendable () -> Void) { work() }
    func commit(_ changes: [ReclaimChange]) -> Bool { true }
    func setLease(_ seconds: UInt32) {}
    func setSeenChanges(_ change: Changeid4) {}
  }

  private let fixture: TreeFixture
  private let host = Host()
  private let tree: PosixTree
  private let operations: MetadataOperations<PosixTree>
  private let blocks: BlockExport<PosixTree>
  private let directories: DirectoryExport
  private let peer = Caller(principal: .none, address: [127, 0, 0, 1])

  init() throws {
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
    tree = try fixture.tree([export], options)
    let now: @Sendable () -> Instant = { [host] in host.clock.withLock { $0 } }
    operations = MetadataOperations(
      fileSystem: tree, exportPolicy: tree,
      policy: MetadataPolicy(leaseSeconds: 90) { _ in Locality() },
      identity: ServerIdentity(
        owner: ServerOwner4(minorId: 0, majorId: [1]), scope: [2], roles: .USE_PNFS_MDS,
        implementation: nil, instance: 1, leaseSeconds: 90),
      recovery: Recovery(
        ledger: ReclaimLedger(history: host.history, leaseSeconds: 90, now: .zero), now: now,
        store: host),
      cluster: host, scheduler: host, now: now)
    let metrics = MetricRegistry(prefix: "test")
    blocks = BlockExport(tree: tree, signer: tree.blockSigner, metrics: metrics)
    directories = DirectoryExport(
      operations: operations, metrics: metrics,
      problems: ProblemTracker(logger: Logger(label: "test")), directoryLimit: 16
    ) { _, work in work(true) }
    blocks.directories = directories
  }

  /// Reads the log as a peer does, and returns a directory's current name.
  private func name(_ path: String = "") throws -> ObjectName {
    let (handle, now) = (try tree.walk("env/" + path).handle, operations.currentTime)
    let reply = operations.directories.withLog {
      $0.sync(
        PROXY_SYNC4args(epoch: 0, position: 0, state: .serving), from: 1,
        as: DirectoryLog.Peer(owner: [1], address: [127, 0, 0, 1]), now: now)
    }
    let version = reply.entries.first { $0.key == PROXY_SYNC.key(of: handle) }?.number
    return ObjectName(.directory, directory: handle, high: reply.epoch, low: version ?? 0)
  }

  private func fetch(_ name: ObjectName) throws -> ByteBuffer {
    let file = ExchangedFile(
      handle: name.handle.bytes, change: name.low, size: 1, blockBytes: 65536)
    let verifier = try #require(BlockVerifier(publicKey: blocks.signingKey))
    var (object, index) = (ByteBuffer(), UInt32(0))
    while object.readableBytes < FramedObject.size(startingWith: object) ?? 1 {
      let block = try blocks.read(file, index, for: peer)
      let key = BlockKey(version: file.version, index: index)
      object.writeImmutableBuffer(try #require(verifier.open(block, as: key)).plain)
      index += 1
    }
    return try #require(FramedObject.body(of: object))
  }

  private func entries() throws -> [String: DirectoryObject.Entry] {
    let entries = try DirectoryObject(xdr: try fetch(try name())).entries
    return Dictionary(entries.map { (String(decoding: $0.name, as: UTF8.self), $0) }) { $1 }
  }

  private func bundle() throws -> ObjectName {
    let name = try name()
    let bundle = try #require(try DirectoryObject(xdr: try fetch(name)).bundles.first)
    return ObjectName(.bundle, directory: name.directory, high: bundle.high, low: bundle.low)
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
    directories.tick()
    return try name().low > 0
  }

  @Test("an object lists all names and says what a peer may decide")
  func flags() throws {
    let entries = try entries()
    let decided: DirectoryObject.Flags = [.stable, .worldReadable]
    #expect(entries.keys.sorted() == ["a", "b", "closed", "large", "link", "secret", "sub"])
    #expect(entries.values.allSatisfy { $0.flags.contains(.stable) })
    let readable = entries.filter { $0.value.flags.isSuperset(of: decided) }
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
    #expect(try entries()["a"]?.flags.intersection([.stable, .worldReadable]) == .stable)
  }

  @Test("a bundle has the small world-readable files in the order of their names")
  func bundles() throws {
    let bundled = try entries().filter { $0.value.bundle != DirectoryObject.Entry.noBundle }
    #expect(bundled.mapValues(\.offset) == ["a": 0, "b": 5])
    let expected = ByteBuffer(string: "first" + String(repeating: "b", count: 70_000))
    #expect(try fetch(try bundle()) == expected)
  }

  @Test("a bundle with a changed file is gone, and its directory is logged")
  func changedBundle() throws {
    let bundle = try bundle()
    try change("a") { try fixture.file("outside", "other") }
    #expect(throws: OriginFailure.gone) { try fetch(bundle) }
    #expect(try isLogged())
  }

  @Test("a directory that some users may not read is refused")
  func closed() throws {
    let name = try name("closed")
    #expect(throws: OriginFailure.refused) { try fetch(name) }
  }

  @Test("a full table replaces an eighth of its objects per interval, and declines the others")
  func full() throws {
    for number in 0..<40 { try fixture.directory("export/sub/\(number)") }
    func served() throws -> [Int] {
      try (0..<40).filter {
        let name = try name("sub/\($0)")
        return (try? directories.object(name, for: peer)) != nil
      }
    }
    var logged: UInt64 { operations.directories.withLog { $0.totalLogged } }
    #expect(try served() == Array(0..<19))
    #expect(try served() == Array(3..<19))
    #expect(logged == 3)
    host.clock.withLock { $0 += DirectoryExport.evictionInterval }
    #expect(try served() == [0, 1, 2] + Array(6..<19))
    #expect(logged == 6)
    #expect(directories.tableSizes.contains(TableSize("directory_objects", 16)))
    #expect(directories.tableSizes.contains(TableSize("directory_watches", 16)))
  }

  @Test("a directory with too many entries is refused, and not read again for the next call")
  func tooLarge() throws {
    for number in 0...DirectoryObject.entryLimit {
      try #require(link(fixture.path("export/b"), fixture.path("export/sub/\(number)")) == 0)
    }
    let name = try name("sub")
    #expect(throws: OriginFailure.refused) { try fetch(name) }
    unlink(fixture.path("export/sub/0"))
    #expect(throws: OriginFailure.refused) { try fetch(name) }
  }

  @Test("only the current name is served, and it keeps its content")
  func names() throws {
    var name = try name()
    let first = try directories.object(name, for: peer)
    try fixture.file("export/new")
    #expect(try directories.object(name, for: peer) == first)
    name.low += 1
    let next = name
    #expect(throws: OriginFailure.gone) { try fetch(next) }
  }

  @Test("an unchanged directory is not logged")
  func unchanged() throws {
    _ = try entries()
    #expect(try !isLogged(after: DirectoryExport.sweepInterval))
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
    directories.startNotifications()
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
        _ = tree.monitor.takeExportsWithChangedMounts()
        host.clock.withLock { $0 += DirectoryExport.sweepInterval }
      }
      directories.tick()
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
    #expect(try isLogged(after: DirectoryExport.sweepInterval))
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

import NFSv4
import Support
import Testing
import VFS

@testable import Exports
@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct NestedExportTests {
  private let fixture: TreeFixture

  init() throws {
    fixture = try TreeFixture()
    for name in ["export/p", "export/p/a", "export/p/b"] { try fixture.directory(name) }
  }

  /// Hosts 1 and 2 may use /data, and hosts 2 and 3 may use /data/p/a.
  private func tree(_ nesting: ExportDefinition.Nesting) throws -> PosixTree {
    var outer = ExportDefinition(
      path: fixture.export, pseudo: "/data", isClientAllowed: { $0.last != 3 })
    var inner = ExportDefinition(
      path: fixture.path("export/p/a"), pseudo: "/data/p/a", isClientAllowed: { $0.last != 1 })
    inner.nesting = nesting
    inner.servesMetadata = true
    outer.servesMetadata = true
    return try fixture.tree([outer, inner])
  }

  private func host(_ number: UInt8) -> Caller { caller(0, 0, address: [10, 0, 0, number]) }

  @Test(
    "nesting decides which export a client finds, and the directories above stay whole",
    arguments: [
      (ExportDefinition.Nesting.exclusive, ["none", "inner", "inner"]),
      (.innerFirst, ["outer", "inner", "inner"]), (.outerFirst, ["outer", "outer", "inner"]),
    ])
  func precedence(nesting: ExportDefinition.Nesting, expected: [String]) throws {
    let tree = try tree(nesting).exported
    let outer = try tree.walk("data", for: host(1)).exportID
    for (number, export) in zip(UInt8(1)..., expected) {
      let above = try tree.walk("data/p", for: host(number))
      let found = try? tree.walk("data/p/a", for: host(number))
      #expect(found.map { $0.exportID == outer ? "outer" : "inner" } ?? "none" == export)
      let listed = tree.exports(for: host(number).address).map(\.pseudo)
      #expect(listed.contains("/data/p/a") == (export == "inner"))
      let names = (found == nil ? [] : ["a"]) + (number == 3 ? [] : ["b"])
      #expect(try tree.names(above, for: host(number)).sorted() == names)
      #expect(tree.shared.containsExports(above))
      if let found { #expect(try tree.parent(of: found, for: host(number)).handle == above.handle) }
    }
  }

  @Test(
    "a file system follows its own export under the outer one's handles, whichever comes first",
    .needsRoot, arguments: [ExportDefinition.Nesting.exclusive, .innerFirst, .outerFirst])
  func laterExport(nesting: ExportDefinition.Nesting) throws {
    let outer = ExportDefinition(path: fixture.export, pseudo: "/", squash: .none, isWritable: true)
    var inner = ExportDefinition(
      path: fixture.path("export/p/a"), pseudo: "/p/a", isClientAllowed: { $0.last != 1 })
    inner.nesting = nesting
    let tree = try fixture.tree(nesting == .outerFirst ? [outer, inner] : [outer])
    let mount = try #require(TestMount("tmpfs", on: inner.path))
    defer { mount.unmount() }
    try fixture.file("export/p/a/secret", mode: 0o600)
    let secret = try tree.walk("p/a/secret", for: host(2))
    if nesting != .outerFirst { try tree.exported.reload([outer, inner]) }

    #expect(secret.belongsToNestedExport)
    #expect(tree.writer.isReadOnly(secret, for: host(2)))
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.content(secret, for: host(2)) }
    #expect(((try? tree.content(secret, for: host(1))) == nil) == (nesting == .exclusive))
    try tree.exported.reload([outer, inner])
    #expect(try tree.walk("p/a", for: host(2)).exportID == inner.exportID)
  }

  @Test(
    "a file system in use follows the export at its new place", .needsRoot,
    arguments: [
      "mv export/p/a export/p/c", "mkdir -p export/p/c/d; mount --move export/p/a/d export/p/c/d",
    ])
  func movedMount(move: String) throws {
    let outer = ExportDefinition(path: fixture.export, pseudo: "/", squash: .none, isWritable: true)
    let inner = ExportDefinition(path: fixture.path("export/p/c/d"), pseudo: "/p/c/d")
    try fixture.shell("mkdir export/p/a/d; mount -t tmpfs none export/p/a/d; touch export/p/a/d/f")
    defer { try? fixture.shell("umount -l export/p/?/d") }
    let tree = try fixture.tree([outer, inner])
    let file = try tree.walk("p/a/d/f")
    #expect(!tree.writer.isReadOnly(file, for: rootCaller))
    _ = tree.monitor.checkFileSystems()
    try fixture.shell(move)
    _ = tree.monitor.checkFileSystems()
    #expect(tree.writer.isReadOnly(file, for: rootCaller))
    #expect(tree.registry.takeExportsWithMovedMounts() == [outer.exportID])
  }

  @Test("a file system's handles outlast crossmnt for the clients of its own export", .needsRoot)
  func ownExportInsteadOfCrossmnt() throws {
    var outer = ExportDefinition(path: fixture.export, pseudo: "/")
    var inner = ExportDefinition(
      path: fixture.path("export/p/a"), pseudo: "/p/a", isClientAllowed: { $0.last != 1 })
    inner.nesting = .innerFirst
    let mount = try #require(TestMount("tmpfs", on: inner.path))
    defer { mount.unmount() }
    try fixture.file("export/p/a/f")
    let tree = try fixture.tree([outer]).exported
    let handle = try tree.walk("p/a/f", for: host(2)).handle
    // A lookup is cached once its directory has settled.
    while try tree.cachedLookup(bytes("a"), in: tree.walk("p"), for: host(1)) == nil {
      _ = try tree.walk("p/a", for: host(1))
    }
    outer.crossesMounts = false
    try tree.reload([outer, inner])
    _ = try tree.content(tree.object(handle, for: host(2)), for: host(2))
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.object(handle, for: host(1)) }
    #expect(try tree.names(tree.walk("p/a", for: host(1)), for: host(1)).isEmpty)
  }

  @Test("an export whose disk is not mounted is left out of listings, so that none waits for it")
  func unmountedDisk() throws {
    var inner = ExportDefinition(path: fixture.path("export/p/a"), pseudo: "/p/a")
    inner.mountPoint = inner.path
    let tree = try fixture.tree([ExportDefinition(path: fixture.export, pseudo: "/"), inner])
    #expect(try tree.names(tree.walk("p")) == ["b"])
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try tree.walk("p/a") }
  }

  @Test("a reload that adds mountpoint withdraws an export without a file system of its own")
  func mountPointAdded() throws {
    var export = ExportDefinition(path: fixture.path("export/p"), pseudo: "/p")
    let tree = try fixture.tree([export])
    let handle = try tree.walk("p/a").handle
    export.mountPoint = export.path
    #expect(!tree.exported.serves([export]))
    try tree.exported.reload([export])
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try tree.object(handle, for: rootCaller) }
  }

  @Test("a directory that is bound to itself is a mount point unless only a sandbox has done so")
  func boundByAdministrator() throws {
    let mounts = ["1 0 8:1 / / rw", "2 1 8:1 /srv/a /srv/a rw"].compactMap {
      MountInfo(line: $0.utf8)
    }
    #expect(mounts[1].effective(among: mounts, host: mounts) == mounts[1])
    #expect(mounts[1].effective(among: mounts, host: [mounts[0]]) == mounts[0])
  }

  @Test("no other name of a nested export's directory has the outer export's rights")
  func otherName() throws {
    let outer = ExportDefinition(path: fixture.export, pseudo: "/", squash: .none, isWritable: true)
    let inner = ExportDefinition(path: fixture.path("export/p/a"), pseudo: "/p/a")
    let tree = try fixture.tree([outer, inner])
    // To the server, this looks like a file system that ignores case.
    try fixture.shell("mv export/p/a export/p/A; mv export/p export/P")
    let above = try tree.walk("P")
    #expect(try tree.walk("P/A").exportID == inner.exportID)
    #expect(
      try tree.list(above, mask: Bitmap4(.max, .max)).map(\.name).contains(bytes("A")) == false)
    #expect(tree.registry.isCovered(bytes("A"), in: above))
    #expect(try tree.registry.isCovered(bytes("P"), in: tree.root()))
  }

  @Test("a user who may not search a directory does not reach the export in it")
  func closedDirectory() throws {
    try fixture.shell("chmod 700 \(fixture.path("export/p"))")
    let tree = try tree(.innerFirst)
    let user = caller(4242, 4242, address: host(2).address)
    _ = try tree.walk("data/p", for: user)
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.walk("data/p/a", for: user) }
  }

  @Test("a client is referred only at the first export on its way")
  func referral() throws {
    let tree = try tree(.exclusive).exported
    for (number, isReferred) in [(UInt8(2), false), (3, true)] {
      let above = try tree.walk("data/p", for: host(number))
      let root = try tree.walk(".direct/data/p/a", for: host(number))
      let paths = tree.referralPaths(of: root, foundIn: above, for: host(number))
      #expect((paths != nil) == isReferred)
    }
  }

  @Test("without crossmnt, each mount is an empty directory and its old handles fail", .needsRoot)
  func unexportedMounts() throws {
    let mounts = ["a", "b"].compactMap { TestMount("tmpfs", on: fixture.path("export/p/" + $0)) }
    defer { for mount in mounts { mount.unmount() } }
    try fixture.file("export/p/a/secret")
    var export = ExportDefinition(path: fixture.export, pseudo: "/")
    let tree = try fixture.tree([export]).exported
    let secret = try tree.walk("p/a/secret").handle
    export.crossesMounts = false
    try tree.reload([export])
    #expect(throws: Nfsstat4.self) { try tree.object(secret, for: rootCaller) }
    let handles = try ["p/a", "p/b"].map { try tree.walk($0).handle }
    #expect(handles[0] != handles[1])
    #expect(try tree.names(tree.object(handles[0], for: rootCaller)).isEmpty)
    let listed = try tree.list(tree.walk("p"), mask: Bitmap4(.max, .max))
    #expect(Set(listed.compactMap(\.attributes.filehandle)) == Set(handles))
  }

  @Test(
    "a bind mount of another directory satisfies mountpoint", .needsRoot, arguments: ["a", "b"])
  func boundMountPoint(source: String) throws {
    let path = fixture.path("export/p/a")
    try fixture.shell("mount --bind \(fixture.path("export/p/" + source)) \(path)")
    defer { try? fixture.shell("umount -l \(path)") }
    var export = ExportDefinition(path: path, pseudo: "/")
    export.mountPoint = path
    #expect(WaitingExport.obstacles(to: [export]).isEmpty == (source == "b"))
  }

  @Test("a directory that a sandbox binds to itself needs no crossmnt", .needsRoot)
  func selfBound() throws {
    let path = fixture.path("export/p")
    try fixture.shell("mount --bind \(path) \(path)")
    defer { try? fixture.shell("umount -l \(path)") }
    var export = ExportDefinition(path: fixture.export, pseudo: "/")
    export.crossesMounts = false
    let tree = try fixture.tree([export])
    #expect(try tree.names(tree.walk("p")).sorted() == ["a", "b"])
  }
}

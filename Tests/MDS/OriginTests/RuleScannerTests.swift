import Dispatch
import Glibc
import Logging
import NFSv4
import Support
import TestSupport
import Testing

@testable import Exports
@testable import LocalDisk
@testable import Origin
@testable import TestTree

@Suite struct RuleScannerTests {
  private func export(
    _ fixture: TreeFixture, _ mayServe: @escaping @Sendable (String?, UInt64) -> Bool
  ) -> ExportDefinition {
    var definition = ExportDefinition(
      path: fixture.export, pseudo: "/", squash: .none, mayServe: mayServe)
    definition.hasServeRules = true
    return definition
  }

  private let scanner = RuleScanner(
    now: { .zero }, logger: quiet)

  /// Records that peers fetched the files at `paths`, and returns their IDs.
  private func distribute(_ paths: [String], under serveRules: ServeRules) throws -> [FileID] {
    try paths.map { path in
      let object = try serveRules.tree.walk(path)
      let file = FileID(hashing: object.handle.bytes)
      try serveRules.recordDistributed(FileVersion(file: file, change: 1), of: object)
      serveRules.distributed.queue.sync {}
      return file
    }
  }

  /// Returns those of the given files that peers may not keep.
  private func refused(_ files: [FileID], under serveRules: ServeRules) -> [FileID] {
    files.filter { !serveRules.distributed.mayKeep($0.high, 1) }
  }

  @Test("a scan withdraws files by name and size, and then changes the rules' version")
  func rules() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/private")
    try fixture.directory("export/private/below")
    try fixture.file("export/free", "short")
    try fixture.file("export/large", String(repeating: "x", count: 5000))
    try fixture.file("export/private/below/key", "secret")
    let tree = try fixture.tree([
      export(fixture) { path, bytes in path?.hasPrefix("private/") == false && bytes < 4096 }
    ])
    let serveRules = ServeRules(ExportTree(tree))
    let ids = try distribute(["free", "large", "private/below/key"], under: serveRules)
    #expect(scanner.isDue() && scanner.version == 0 && refused(ids, under: serveRules).isEmpty)
    scanner.walk(serveRules)
    let first = scanner.version
    #expect(!scanner.isDue() && first != 0 && refused(ids, under: serveRules) == Array(ids[1...]))
    // Nothing has changed, so the version stays the same.
    scanner.walk(serveRules)
    #expect(scanner.version == first)
    try tree.exported.reload([export(fixture) { path, _ in path != "free" }])
    scanner.walk(serveRules)
    let second = scanner.version
    #expect(second != first && refused(ids, under: serveRules) == ids)
    // New rules get a new version even if they exclude no further file.
    scanner.rulesChanged()
    #expect(scanner.version == 0)
    scanner.walk(serveRules)
    #expect(![0, second].contains(scanner.version))
  }

  @Test("a directory's listing is withdrawn once a pattern excludes it")
  func directory() throws {
    let fixture = try TreeFixture()
    for name in ["private", "free"] { try fixture.directory("export/" + name) }
    var definition = export(fixture) { _, _ in true }
    definition.isExcluded = { $0 == Array("private".utf8) }
    let serveRules = ServeRules(ExportTree(try fixture.tree([definition])))
    let ids = try distribute(["private", "free"], under: serveRules)
    serveRules.distributed.table.withLock { $0.suspectAll(below: nil) }
    for check in DistributionCheck.due(under: serveRules, now: .zero) { check.run() }
    #expect(refused(ids, under: serveRules) == [ids[0]])
  }

  @Test("a file that a client moves or grows out of the rules is withdrawn without a scan")
  func late() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/private")
    for name in ["moved", "grown", "free"] { try fixture.file("export/" + name) }
    var definition = export(fixture) { path, bytes in
      path?.hasPrefix("private/") == false && bytes < 4096
    }
    definition.clients[0].access = .readWrite
    let tree = try fixture.tree([definition])
    let serveRules = ServeRules(ExportTree(tree))
    let ids = try distribute(["moved", "grown", "free"], under: serveRules)
    scanner.walk(serveRules)
    #expect(refused(ids, under: serveRules) == [])
    _ = try tree.mutator.rename(
      Array("moved".utf8), in: try tree.root(), to: Array("moved".utf8),
      in: try tree.walk("private"), expecting: .anything, replacing: .anything, for: rootCaller)
    do {
      let file = try tree.open(
        try tree.walk("grown"), access: .write, ownerOverride: false, for: rootCaller)
      try tree.put("end", at: 5000, to: file)
    }
    scanner.withdrawNewlyExcluded(serveRules)
    #expect(refused(ids, under: serveRules) == Array(ids[..<2]))
  }

  @Test("peers may serve a hard-linked file only if all its names are known and allowed")
  func links() throws {
    let fixture = try TreeFixture()
    for name in ["pub", "private"] { try fixture.directory("export/" + name) }
    for name in ["one", "both", "twice", "moved"] { try fixture.file("export/pub/" + name) }
    func link(_ name: String, as other: String) {
      #expect(Glibc.link(fixture.path("export/" + name), fixture.path("export/" + other)) == 0)
    }
    link("pub/both", as: "private/both")
    link("pub/twice", as: "pub/again")
    link("pub/moved", as: "pub/name")
    var definition = export(fixture) { path, _ in path?.hasPrefix("pub/") == true }
    definition.clients[0].access = .readWrite
    let tree = try fixture.tree([definition])
    let serveRules = ServeRules(ExportTree(tree))
    func served() throws -> [String] {
      try ["one", "both", "twice", "moved", "key"].filter { name in
        guard fixture.exists("pub/" + name) else { return false }
        return serveRules.mayBeServedByPeers(try serveRules.tree.walk("pub/" + name))
      }
    }
    #expect(try served() == ["one"])
    scanner.walk(serveRules)
    #expect(try served() == ["one", "twice", "moved"])

    // Clients create links, to a file that has other names and to one that was not known yet.
    let (pub, hidden) = (try tree.walk("pub"), try tree.walk("private"))
    _ = try tree.mutator.link(tree.walk("pub/twice"), as: bytes("t"), in: hidden, for: rootCaller)
    #expect(try served() == ["one", "moved"])
    _ = try tree.mutator.rename(
      bytes("name"), in: pub, to: bytes("name"), in: hidden, expecting: .anything,
      replacing: .anything, for: rootCaller)
    #expect(try served() == ["one"])
    try fixture.file("export/private/key")
    _ = try tree.mutator.link(tree.walk("private/key"), as: bytes("key"), in: pub, for: rootCaller)
    #expect(try served() == ["one"])

    // A local process creates a link too.
    link("pub/one", as: "private/one")
    scanner.walk(serveRules)
    #expect(try served().isEmpty)
  }

  @Test("a walk that cannot see every name allows no hard-linked file")
  func incompleteWalk() throws {
    let fixture = try TreeFixture()
    let deep = String(repeating: "d/", count: 500)
    try fixture.file("export/f")
    try fixture.shell("cd export; mkdir -p \(deep); ln f \(deep)key")
    let tree = try fixture.tree([export(fixture) { path, _ in path == "f" }])
    let serveRules = ServeRules(ExportTree(tree))
    scanner.walk(serveRules)
    #expect(!serveRules.mayBeServedByPeers(try serveRules.tree.walk("f")))
    #expect(tree.problems.active.contains { $0.kind == "names_unchecked" })
  }

  @Test("rules that ignore names allow a hard-linked file without knowing its names")
  func linksAndSizes() throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f")
    #expect(link(fixture.path("export/f"), fixture.path("export/g")) == 0)
    let tree = try fixture.tree([export(fixture) { _, bytes in bytes < 4096 }])
    let serveRules = ServeRules(ExportTree(tree))
    #expect(serveRules.mayBeServedByPeers(try serveRules.tree.walk("f")))
  }

  @Test(
    "files on a file system mounted below an export are found before any client visits it",
    .needsRoot, .needs(.tmpfs))
  func mountedBelow() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/m")
    let mounted = try #require(TestMount("tmpfs", on: fixture.path("export/m")))
    try fixture.file("export/m/key")
    let definition = export(fixture) { path, _ in path != "m/key" }
    let files = try distribute(["m/key"], under: ServeRules(ExportTree(fixture.tree([definition]))))
    let tree = try fixture.tree([definition])
    let serveRules = ServeRules(ExportTree(tree))
    #expect(refused(files, under: serveRules).isEmpty)
    scanner.walk(serveRules)
    #expect(refused(files, under: serveRules) == files)
    withExtendedLifetime(mounted) {}
  }
}

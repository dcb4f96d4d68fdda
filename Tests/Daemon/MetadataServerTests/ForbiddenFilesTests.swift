import ClusterWire
import Glibc
import Logging
import NFSv4
import Support
import Testing

@testable import PosixVFS
@testable import MetadataServer

@Suite struct ForbiddenFilesTests {
  private func export(
    _ fixture: TreeFixture, _ mayServe: @escaping @Sendable (String?, UInt64) -> Bool
  ) -> ExportDefinition {
    var definition = ExportDefinition(
      path: fixture.export, pseudo: "/", squash: .none, mayServe: mayServe)
    definition.hasServeRules = true
    return definition
  }

  @Test("a scan finds forbidden files by name and size, and then changes the rules' version")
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
    let ids = try ["free", "large", "private/below/key"].map { name in
      FileID(hashing: try tree.walk(name).handle.bytes).high
    }
    let forbidden = Self.forbiddenFiles()
    #expect(forbidden.isDue)
    let answer = { (rules: UInt64, files: [UInt64]) in
      forbidden.reply(to: KEEP1args(rules: rules, files: files), exports: [7])
    }
    #expect(answer(0, ids) == KEEP1res(rules: 0, forbidden: [], exports: [7]))
    forbidden.walk(tree)
    #expect(!forbidden.isDue)
    let first = answer(0, ids)
    #expect(first.rules != 0 && first.forbidden == Array(ids[1...]))
    // Nothing has changed, so the version stays the same.
    forbidden.walk(tree)
    #expect(answer(0, []).rules == first.rules)
    try tree.registry.reload([export(fixture) { path, _ in path != "free" }])
    // The old version is reported until a scan has found the files that the new rules forbid.
    #expect(answer(first.rules, ids) == first)
    forbidden.walk(tree)
    let second = answer(first.rules, ids)
    #expect(second.rules != first.rules && second.forbidden == [ids[0]])
    // New rules that forbid the same files still get a new version, because files may have been
    // removed.
    forbidden.rulesChanged()
    #expect(answer(second.rules, []).rules == 0)
    forbidden.walk(tree)
    #expect(![0, second.rules].contains(answer(second.rules, []).rules))
  }

  private static func forbiddenFiles() -> ForbiddenFiles {
    ForbiddenFiles(
      now: { .zero }, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
  }

  private func id(_ path: String, in tree: PosixTree) throws -> FileID {
    FileID(hashing: try tree.walk(path).handle.bytes)
  }

  /// Returns those of the given files, all in one export, that peers may not keep.
  private func refused(_ files: [FileID], by forbidden: ForbiddenFiles) -> [FileID] {
    let arguments = KEEP1args(rules: 0, export: files[0].export, files: files.map(\.high))
    let answer = forbidden.reply(to: arguments, exports: []).forbidden
    return files.filter { answer.contains($0.high) }
  }

  @Test("a file that a client moves or grows out of the rules is forbidden immediately")
  func late() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/private")
    for name in ["moved", "grown", "free"] { try fixture.file("export/" + name) }
    var definition = export(fixture) { path, bytes in
      path?.hasPrefix("private/") == false && bytes < 4096
    }
    definition.isWritable = true
    let tree = try fixture.tree([definition])
    let ids = try ["moved", "grown", "free"].map { try id($0, in: tree) }
    let forbidden = Self.forbiddenFiles()
    forbidden.walk(tree)
    #expect(refused(ids, by: forbidden) == [])
    _ = try tree.mutator.rename(
      Array("moved".utf8), in: try tree.root(), to: Array("moved".utf8),
      in: try tree.walk("private"), expecting: .anything, replacing: .anything, for: rootCaller)
    do {
      let file = try tree.open(
        try tree.walk("grown"), access: .write, ownerOverride: false, for: rootCaller)
      try tree.put("end", at: 5000, to: file)
    }
    forbidden.add(tree.serveRules.excludedNames.withLock { $0.takeNew() })
    #expect(refused(ids, by: forbidden) == Array(ids[..<2]))
    forbidden.walk(tree)
    #expect(refused(ids, by: forbidden) == Array(ids[..<2]))
  }

  @Test("removed files are forbidden, and files created after the scan are allowed")
  func gone() throws {
    let fixture = try TreeFixture()
    for name in ["removed", "free"] { try fixture.file("export/" + name) }
    let tree = try fixture.tree([export(fixture) { path, _ in path != "private" }])
    let ids = try ["removed", "free"].map { try id($0, in: tree) }
    unlink(fixture.path("export/removed"))
    let forbidden = Self.forbiddenFiles()
    forbidden.walk(tree)
    #expect(refused(ids, by: forbidden) == [ids[0]])

    try fixture.file("export/new")
    let new = try id("new", in: tree)
    forbidden.noteServed(new)
    #expect(refused([new], by: forbidden).isEmpty)
    unlink(fixture.path("export/new"))
    forbidden.walk(tree)
    #expect(refused([new], by: forbidden) == [new])

    // Without rules there is no scan, so no file is reported as removed.
    try tree.registry.reload([ExportDefinition(path: fixture.export, pseudo: "/", squash: .none)])
    forbidden.walk(tree)
    #expect(refused(ids, by: forbidden).isEmpty)
  }

  @Test("files on a file system that is not mounted yet count as removed only after a day")
  func missingFileSystem() throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f")
    let definition = export(fixture) { path, _ in path != "private" }
    let file = try id("f", in: fixture.tree([definition]))
    // The server restarts and finds only the empty mount point.
    try #require(rename(fixture.export, fixture.path("unmounted")) == 0)
    try fixture.directory("export")
    let start = PosixTree.Options().now()
    for (hours, isGone) in [(0, false), (23, false), (24, true)] {
      var options = PosixTree.Options()
      options.now = { (start.seconds + Int64(hours) * 3600, start.nanoseconds) }
      let forbidden = Self.forbiddenFiles()
      forbidden.walk(try fixture.tree([definition], options))
      #expect(refused([file], by: forbidden) == (isGone ? [file] : []), "after \(hours) hours")
    }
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
    definition.isWritable = true
    let tree = try fixture.tree([definition])
    func served() throws -> [String] {
      try ["one", "both", "twice", "moved", "key"].filter { name in
        guard fixture.exists("pub/" + name) else { return false }
        return tree.mayBeServedByPeers(try tree.walk("pub/" + name))
      }
    }
    #expect(try served() == ["one"])
    let forbidden = Self.forbiddenFiles()
    forbidden.walk(tree)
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
    forbidden.walk(tree)
    #expect(try served().isEmpty)
  }

  @Test("rules that ignore names allow a hard-linked file without knowing its names")
  func linksAndSizes() throws {
    let fixture = try TreeFixture()
    try fixture.file("export/f")
    #expect(link(fixture.path("export/f"), fixture.path("export/g")) == 0)
    let tree = try fixture.tree([export(fixture) { _, bytes in bytes < 4096 }])
    #expect(tree.mayBeServedByPeers(try tree.walk("f")))
  }

  @Test(
    "files on a file system mounted below an export are found before any client visits it",
    .enabled(if: isRoot), .needs(.tmpfs))
  func mountedBelow() throws {
    let fixture = try TreeFixture()
    try fixture.directory("export/m")
    let mounted = try #require(TestMount("tmpfs", on: fixture.path("export/m")))
    try fixture.file("export/m/key")
    let definition = export(fixture) { path, _ in path != "m/key" }
    let file = try id("m/key", in: fixture.tree([definition]))
    let forbidden = Self.forbiddenFiles()
    forbidden.walk(try fixture.tree([definition]))
    #expect(refused([file], by: forbidden) == [file])
    withExtendedLifetime(mounted) {}
  }
}

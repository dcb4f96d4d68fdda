import Accounts
import NFSv4
import Support
import Telemetry
import TestSupport
import Testing
import VFS

@testable import Exports
@testable import LocalDisk
@testable import MetadataServer
@testable import TestTree

/// A server that starts without an export on a local disk.
@Suite struct StorageAssemblyTests {
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  private func assemble(_ exports: [ExportDefinition], store: (any StateStore)? = nil) throws
    -> StorageAssembly
  {
    let problems = ProblemTracker(logger: quiet)
    let catalog = try ExportCatalog(
      stateDirectory: fixture.state, store: store ?? DirectoryStateStore(directory: fixture.state),
      problems: problems)
    return try StorageAssembly(
      exports: exports, catalog: catalog, accounts: NameService(problems: problems, keytab: nil),
      options: DiskOptions(), logger: quiet)
  }

  @Test("the export of a filer does not bring the back end for local disks")
  func filerOnly() throws {
    let storage: StorageAssembly = try assemble([])
    let tree: ExportTree = storage.makeTree()
    var filer = ExportDefinition(path: "filer.invalid:/", pseudo: "/filer", squash: .none)
    filer.filer = FilerAddress(host: "filer.invalid", path: "/")
    try storage.addBackends(for: [filer], to: tree)
    #expect(tree.backend(.disk) == nil)
    #expect(tree.localStorage.isEmpty)
  }

  @Test("reloads add the first export on a disk, remove it, and add it again")
  func reloads() throws {
    try fixture.file("export/f", "text")
    let storage: StorageAssembly = try assemble([])
    let tree: ExportTree = storage.makeTree()
    let exports: [ExportDefinition] = fixture.definitions("export")
    for _ in 0..<2 {
      try storage.addBackends(for: exports, to: tree)
      #expect(try tree.reload(exports) == (1, 0))
      #expect(tree.localStorage.count == 1)
      let file: ExportedObject = try tree.walk("data/f")
      #expect(try tree.content(file) == "text")
      #expect(try tree.reload([]) == (0, 1))
      #expect(throws: Nfsstat4.NFS4ERR_STALE) { try tree.object(file.handle, for: rootCaller) }
    }
  }

  @Test("the tables have the same names with and without local disks")
  func tableNames() throws {
    let storage: StorageAssembly = try assemble([])
    let tree: ExportTree = storage.makeTree()
    let before: [String] = tree.tableSizes.map(\.name)
    try storage.addBackends(for: fixture.definitions("export"), to: tree)
    #expect(tree.tableSizes.map(\.name) == before)
    #expect(tree.backend(.disk)?.tableSizes.map(\.name).sorted() == PosixTree.tableNames)
    #expect(before.contains("user_groups"))
  }

  @Test(
    "a leader without local disks withdraws the directories that its predecessor published",
    .needsRoot, .needs(.tmpfs))
  func publishedRoots() throws {
    let shared = try TreeFixture(on: .tmpfs)
    let store = SharedDirectory(shared)
    let portability = ExportPortability(store: store, options: DiskOptions())
    _ = try shared.leader()
    try #require(portability.published().count == 1)
    _ = try assemble([], store: store)
    #expect(try portability.published().isEmpty)
  }
}

import Glibc
import NFSv4
import Testing
import VFS

@testable import Exports
@testable import TestTree

/// The places at which the pseudo file system meets the exports. The trees have no back end for
/// filers, so the export of a filer waits for good.
@Suite struct NamespaceTests {
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  private func disk(at pseudo: String, isWritable: Bool = true) -> ExportDefinition {
    ExportDefinition(path: fixture.export, pseudo: pseudo, squash: .none, isWritable: isWritable)
  }

  private func filer(at pseudo: String) -> ExportDefinition {
    var definition = ExportDefinition(path: "filer.invalid:/", pseudo: pseudo, squash: .none)
    definition.filer = FilerAddress(host: "filer.invalid", path: "/")
    return definition
  }

  @Test(
    "the name of a filer's export exists while the export waits", arguments: ["a", "rw", "ro"])
  func waitingName(path: String) throws {
    try fixture.file("export/file")
    let tree: ExportTree = try fixture.tree([
      disk(at: "/rw"), disk(at: "/ro", isWritable: false), filer(at: "/\(path)/f"),
    ]).exported
    let changes = ChangeRouter(backends: tree.backends)
    let directory: ExportedObject = try tree.walk(path)
    let file: ExportedObject = try tree.walk("rw/file")
    #expect(throws: Nfsstat4.NFS4ERR_DELAY) { try tree.walk(path + "/f") }
    for mode in [CreateMode.guarded, .exclusive(1), .unchecked] {
      let expected: Nfsstat4 = mode == .unchecked ? .NFS4ERR_ISDIR : .NFS4ERR_EXIST
      #expect(throws: expected) {
        try changes.create(
          bytes("f"), in: directory, mode, attributes: modeOnly(0o644), access: .write,
          for: rootCaller)
      }
    }
    #expect(throws: Nfsstat4.NFS4ERR_EXIST) {
      try changes.makeNode(
        .dir, named: bytes("f"), in: directory, attributes: modeOnly(0o755), for: rootCaller)
    }
    #expect(throws: Nfsstat4.NFS4ERR_EXIST) {
      try changes.link(file, as: bytes("f"), in: directory, for: rootCaller)
    }
  }

  @Test("LINK of a pseudo directory checks the new name and its directory first")
  func linkOrder() throws {
    try fixture.file("export/file")
    let exports: [ExportDefinition] = [disk(at: "/rw"), disk(at: "/ro", isWritable: false)]
    let tree: ExportTree = try fixture.tree(exports).exported
    func link(as name: String, in path: String) -> Nfsstat4 {
      tree.status { () throws(Nfsstat4) in
        try tree.capabilities.namespace.link(
          tree.root(), as: bytes(name), in: tree.walk(path), for: rootCaller)
      }
    }
    #expect(link(as: "..", in: "rw") == .NFS4ERR_BADNAME)
    #expect(link(as: "file", in: "ro") == .NFS4ERR_EXIST)
    #expect(link(as: "new", in: "ro") == .NFS4ERR_ROFS)
    #expect(link(as: "new", in: "") == .NFS4ERR_ROFS)
    #expect(link(as: "new", in: "rw") == .NFS4ERR_ISDIR)
  }

  @Test("RENAME with a pseudo directory checks the source before the target")
  func renameOrder() throws {
    try fixture.directory("export/gone")
    let tree: ExportTree = try fixture.tree([disk(at: "/rw")]).exported
    let pseudo: ExportedObject = try tree.root()
    let local: ExportedObject = try tree.walk("rw")
    let gone: ExportedObject = try tree.walk("rw/gone")
    try #require(rmdir(fixture.path("export/gone")) == 0)
    func move(_ name: String, _ from: ExportedObject, _ newName: String, _ to: ExportedObject)
      -> Nfsstat4
    {
      tree.status { () throws(Nfsstat4) in
        try tree.capabilities.namespace.rename(
          bytes(name), in: from, to: bytes(newName), in: to, expecting: .anything,
          replacing: .anything, for: rootCaller)
      }
    }
    #expect(move("a", gone, "b", pseudo) == .NFS4ERR_STALE)
    #expect(move("..", local, "b", pseudo) == .NFS4ERR_BADNAME)
    #expect(move("a", local, "..", pseudo) == .NFS4ERR_BADNAME)
    #expect(move("a", local, "b", pseudo) == .NFS4ERR_ROFS)
    #expect(move("..", pseudo, "b", local) == .NFS4ERR_BADNAME)
    #expect(move("a", pseudo, "..", gone) == .NFS4ERR_ROFS)
  }

  @Test("LOOKUPP to a filer's export needs the right to search the directory above it")
  func searchAboveFiler() throws {
    try fixture.directory("export/private", mode: 0o700)
    try fixture.directory("inner")
    var middle: ExportDefinition = filer(at: "/private/f")
    middle.nesting = .innerFirst
    let inner = ExportDefinition(
      path: fixture.path("inner"), pseudo: "/private/f/inner", squash: .none)
    let tree: ExportTree = try fixture.tree([disk(at: "/"), middle, inner]).exported
    let node: PseudoNode = try #require(tree.table.node(id: inner.exportID))
    let root: ExportedObject = try tree.namespace.object(at: node, for: nil)
    let stranger: Caller = caller(geteuid() + 1, getegid() + 1)
    #expect(throws: Nfsstat4.NFS4ERR_ACCESS) { try tree.parent(of: root, for: stranger) }
    let above: ExportedObject = try tree.parent(of: root, for: rootCaller)
    #expect(tree.namespace.node(of: above)?.directory.path == "/private/f")
  }
}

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

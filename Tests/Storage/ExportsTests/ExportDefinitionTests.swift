import Testing

@testable import Exports

@Suite struct ExportDefinitionTests {
  private func export(_ path: String, at pseudo: String) -> ExportDefinition {
    ExportDefinition(path: path, pseudo: pseudo, clients: [])
  }

  @Test("an export's ID depends only on its pseudo path, so that handles outlast a move")
  func exportID() {
    #expect(export("/old", at: "/data").exportID == export("/new", at: "/data").exportID)
    #expect(export("/old", at: "/data").exportID != export("/old", at: "/home").exportID)
  }

  @Test(
    "an export is nested only if it lies at the same place on the disk and for clients",
    arguments: [
      ("/srv/a/b/c", "/a/b/c", "b/c"), ("/srv/ab", "/ab", nil), ("/srv/a/b", "/a/c", nil),
      ("/other/b", "/a/b", nil), ("/srv/a", "/a", nil),
    ] as [(String, String, String?)])
  func nesting(path: String, pseudo: String, expected: String?) {
    let names = export("/srv/a", at: "/a").path(to: export(path, at: pseudo))
    #expect(
      names.map { String(decoding: Array($0.joined(separator: "/".utf8)), as: UTF8.self) }
        == expected)
  }
}

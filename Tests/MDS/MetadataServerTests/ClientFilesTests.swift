import Settings
import TestSupport
import Testing

@testable import MetadataServer

@Suite struct ClientFilesTests {
  private let directory = TemporaryDirectory()

  @Test("a host that has left a filer's list stays refused if the filer then lists nothing")
  func emptyList() throws {
    try directory.write(Array("/a 10.0.0.1(ro) 10.0.0.2(ro)\n".utf8), to: "exports")
    let text = """
      {role: mds, state_dir: /s,
        exports: [{filer: "nas:/a", clients_from: \(directory.path)/exports}]}
      """
    guard case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "mds.yml") else {
      return
    }
    var files = ClientFiles()
    files.read(for: settings.exports)
    for list in [["/a/": ["10.0.0.1"], "/b": ["*"]], [:]] {
      files.record(list, of: "nas", for: settings.exports.compactMap(\.filer))
      #expect(files.lists == ["nas": ["/a": ["10.0.0.1"]]])
      let export = files.applied(to: settings.exports, after: []).exports[0]
      #expect(export.listedHosts?.count == 1)
    }
  }
}

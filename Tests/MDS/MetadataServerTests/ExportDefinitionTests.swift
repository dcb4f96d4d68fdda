import ClusterWire
import Origin
import Settings
import Support
import Testing

@testable import Exports
@testable import LocalDisk
@testable import MetadataServer
@testable import TestTree

@Suite struct ExportDefinitionTests {
  @Test("a host that may not access an export may not cache it as a peer either")
  func closedToPeers() throws {
    let text = """
      role: mds
      state_dir: /state
      exports:
        - {path: /a, pseudo: /open, clients: [0.0.0.0/0, '::/0']}
        - {path: /b, pseudo: /clients, clients: [10.0.0.0/8]}
        - {path: /c, pseudo: /peers, clients: [10.0.0.0/8], serve: {peers: [10.1.0.0/16]}}
      """
    guard case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "mds.yml") else {
      return
    }
    let exports = settings.exports.map { ExportDefinition($0) }
    let addresses: [HostAddress] = [[10, 1, 0, 1], [10, 2, 0, 1], [192, 168, 0, 1]]
    let allowed = exports.map { export in addresses.map { export.isPeerAllowed?($0) != false } }
    #expect(allowed == [[true, true, true], [true, true, false], [true, false, false]])
    #expect(exports[0].isPeerAllowed == nil)
  }

  @Test("peers are told if only some exports are secure")
  func secureExports() throws {
    let fixture = try TreeFixture()
    var insecure = ExportDefinition(path: fixture.export, pseudo: "/insecure")
    insecure.clients[0].isSecure = false
    let tree = try fixture.tree([
      ExportDefinition(path: fixture.export, pseudo: "/secure"), insecure,
    ])
    #expect(ExportTree(tree).secureExports == .SECURE1_SOME)
  }
}

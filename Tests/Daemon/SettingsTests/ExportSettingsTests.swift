import Settings
import Support
import Testing

@Suite struct ExportSettingsTests {
  private func configuration(_ options: String) -> String {
    "role: mds\nstate_dir: /s\nexports: [{path: /a, \(options)}]\n"
  }

  private func export(_ options: String) throws -> ExportSettings {
    try #require(try mds(configuration(options))?.exports.first)
  }

  @Test("the defaults are those of exports(5)")
  func defaults() throws {
    let export = try export("clients: 10.0.0.0/8")
    #expect(export.isSecure && !export.managesGroups && !export.hasWriters)
    #expect(export.anonymousUID == 65534 && export.anonymousGID == 65534)
  }

  @Test("the error for an export without clients gives an example")
  func clientsAreRequired() {
    let found = problems(configuration("access: ro"))
    #expect(found.count == 1)
    #expect(found.first?.contains("exports[0].clients") == true)
    #expect(found.first?.contains("such as [10.0.0.0/8]") == true)
  }

  @Test("the longest matching prefix decides a client's access, in any order")
  func accessByRange() throws {
    let export = try export(
      "clients: [{cidr: 10.1.2.0/24, access: ro}, 10.0.0.0/8, {cidr: 10.1.0.0/16, access: rw}]")
    let addresses: [HostAddress] = [[10, 9, 0, 1], [10, 1, 0, 1], [10, 1, 2, 1], [11, 0, 0, 1]]
    #expect(
      addresses.map(export.access(ofClient:)) == [.readOnly, .readWrite, .readOnly, nil])
    #expect(export.hasWriters)
  }

  @Test(
    "an invalid option is reported with its key",
    arguments: [
      ("clients: [{access: rw}]", "clients[0].cidr"),
      ("clients: [{cidr: 10.0.0.1, acess: rw}]", "clients[0].acess"),
      ("clients: [10.0.0.1, {cidr: 10.0.0.1, access: rw}]", "clients"),
      ("clients: 10.0.0.1, anonuid: 4294967295", "anonuid"),
      ("clients: 10.0.0.1, anongid: -2", "anongid"),
      ("clients: 10.0.0.1, secure: no", "secure"),
    ])
  func invalid(options: String, key: String) {
    let found = problems(configuration(options))
    let locations = ["exports[0].\(key):", "exports[0].\(key) is required"]
    #expect(found.count == 1 && locations.contains { found[0].contains($0) }, "\(found)")
  }
}

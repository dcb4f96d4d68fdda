import Settings
import Support
import Testing

extension ExportSettings {
  func options(of host: HostAddress) -> ClientOptions? {
    ClientList(clients).options(of: host).value?.first
  }
}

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
    #expect(export.defaults.isSecure && !export.managesGroups && !export.hasWriters)
    #expect(export.defaults.anonymousUID == 65534 && export.defaults.anonymousGID == 65534)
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
      addresses.map { export.options(of: $0)?.access } == [.readOnly, .readWrite, .readOnly, nil])
    #expect(export.hasWriters)
  }

  @Test("single hosts precede ranges, wildcards, netgroups and *, and then the first one decides")
  func precedence() throws {
    let hosts = ["*", "@a", "@b", "*.a", "n?", "10.0.0.0/8", "a", "10.0.0.1", "b"]
    let list = ClientList(try export("clients: \(hosts)").clients)
    let order = list.hosts.map(\.pattern.description).joined(separator: " ")
    #expect(order == "a 10.0.0.1 b 10.0.0.0/8 *.a n? @a @b *")
  }

  @Test("an entry has the export's options unless it sets them")
  func inheritance() throws {
    let entry = "{host: \"@a\", squash: none, sec: [krb5], async: false}"
    let export = try export("access: rw, anonuid: 5, async: true, clients: [\(entry), b]")
    #expect(export.clients.map { $0.text(defaults: export.defaults) } == [entry, "b"])
  }

  @Test(
    "a failed lookup leads to a stricter entry, and never to a laxer one",
    arguments: [
      "access: rw", "squash: none", "anonuid: 0", "anongid: 0", "secure: false", "sec: [sys, krb5]",
      "xprtsec: [none, tls]",
    ])
  func failedLookup(laxer: String) throws {
    let strict = try export("xprtsec: tls, clients: [a, {host: '*', \(laxer)}]")
    #expect(ClientList(strict.clients).options(of: [10, 0, 0, 1]) == .failed)
    let lax = try export("xprtsec: tls, clients: [{host: a, \(laxer)}, '*']")
    #expect(lax.options(of: [10, 0, 0, 1]) == lax.defaults)
    #expect(ClientList(lax.clients).options(of: [10, 0, 0, 1]) { _ in .pending } == .pending)
  }

  @Test("a failed lookup maps a host's users to no other account", arguments: [0, 1000, 65534])
  func failedLookup(account: Int) throws {
    let export = try export(
      "clients: [{host: a, squash: none}, {host: '*', squash: all, anonuid: \(account)}]")
    #expect((export.options(of: [10, 0, 0, 1]) != nil) == (account == 65534))
  }

  @Test(
    "an invalid option is reported with its key",
    arguments: [
      ("clients: [{access: rw}]", "clients[0].host"),
      ("clients: [{cidr: 10.0.0.1, acess: rw}]", "clients[0].acess"),
      ("clients: [10.0.0.1, {cidr: 10.0.0.1, access: rw}]", "clients"),
      ("clients: [10.0.0.O]", "clients[0]"),
      ("clients: [{host: a, cidr: 10.0.0.1}]", "clients[0].cidr"),
      ("clients: 10.0.0.1, anonuid: 4294967295", "anonuid"),
      ("clients: 10.0.0.1, anongid: -2", "anongid"),
      ("clients: 10.0.0.1, secure: never", "secure"),
    ])
  func invalid(options: String, key: String) {
    let found = problems(configuration(options))
    let locations = ["exports[0].\(key):", "exports[0].\(key) is required"]
    #expect(found.count == 1 && locations.contains { found[0].contains($0) }, "\(found)")
  }
}

import Settings
import Support
import Testing

@Suite struct KernelExportsTests {
  /// Returns the exports of a trial of a directory, given lines as exportfs 2.6.2 writes them.
  private func applied(_ lines: [String], to path: String = "/none/data") throws -> [ExportSettings]
  {
    let text =
      "{role: mds, state_dir: /s, trial: true, exports: [{path: \(path), clients: ['*']}]}"
    guard case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "mds.yml") else {
      return []
    }
    let table = Array(lines.joined(separator: "\n").utf8)
    return KernelExports(table: table).applied(to: settings.exports)
  }

  private func exports(_ lines: String..., of path: String = "/none/data") throws -> [String] {
    try applied(lines, to: path).map { export in
      ([export.pseudo] + export.clients.map { $0.text(defaults: export.defaults) }).joined(
        separator: " ")
    }
  }

  private func line(
    _ path: String, _ client: String,
    _ flavors: String = "sec=sys,rw,secure,root_squash,no_all_squash"
  ) -> String {
    "\(path)\t\(client)(rw,sync,wdelay,hide,nocrossmnt,secure,root_squash,no_all_squash,"
      + "no_subtree_check,secure_locks,acl,no_pnfs,anonuid=65534,anongid=65534,\(flavors))"
  }

  @Test("a directory that the kernel's server no longer exports admits no host")
  func removed() throws {
    #expect(try exports(line("/none/other", "*")) == ["/none/data"])
  }

  @Test("each flavor has its own flags, and none is writable")
  func flavors() throws {
    let flavors =
      "sec=krb5,rw,secure,no_root_squash,no_all_squash,sec=sys,ro,insecure,root_squash,all_squash"
    let entries =
      "{host: a.lan, squash: none, sec: [krb5]} {host: a.lan, squash: all, secure: false}"
    #expect(try exports(line("/none/data", "a.lan", flavors)) == ["/none/data " + entries])
  }

  @Test("the first network decides, and an unusable entry admits nobody through a later one")
  func precedence() throws {
    let found = try exports(
      line("/none/data", "10.0.0.0/255.0.0.0"), line("/none/data", "10.1.0.0/16"),
      line("/none/data", "@old", "sec=none,rw"), line("/none/data", "*"))
    #expect(found == ["/none/data 10.0.0.0/8"])
  }

  @Test("an export with the option mountpoint admits no host while nothing is mounted")
  func mountPoint() throws {
    #expect(try exports(line("/none/data", "*", "mountpoint,sec=sys,ro")) == ["/none/data"])
    #expect(try exports(line("/none/data", "a.lan", "mountpoint=/proc")) == ["/none/data a.lan"])
  }

  @Test("a directory takes the clients of the export above it only on the same mount")
  func otherMount() throws {
    let above = line("/", "a.lan")
    #expect(try exports(above, of: "/etc") == ["/etc a.lan"])
    #expect(try exports(above, of: "/proc") == ["/proc"])
  }

  @Test("the hosts of an unusable entry do not get the options of the export above")
  func unusableNested() throws {
    let found = try applied([line("/none/data", "*"), line("/none/data/a", "*", "sec=none,ro")])
    #expect(found.last?.nesting == .exclusive && found.last?.clients.isEmpty == true)
  }

  @Test("an export crosses no mounts if one below it does for only some hosts")
  func partialCrossing() throws {
    let lines = [line("/none/data", "*", "crossmnt"), line("/none/data/a", "*", "crossmnt")]
    #expect(try applied(lines).map(\.crossesMounts) == [true, true])
    let mixed = try applied(lines + [line("/none/data/a", "a.lan")])
    #expect(mixed.map(\.crossesMounts) == [false, false])
  }

  @Test("an exports file gives an export its clients, with their access")
  func file() throws {
    let text = """
      {role: mds, state_dir: /s, exports: [{path: /none/a, clients_from: /none/exports},
        {path: /none/b, clients: c.lan}, {filer: "nas:/c", clients_from: /none/exports}]}
      """
    guard case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "mds.yml") else {
      return
    }
    let file = """
      /none/a -rw a.lan 10.0.0.0/24(novel) 10.0.0.0/8 192.0.2.0/24(ro)
      /none/b *(rw)
      /top *(fsid=0)
      /top/c @nodes(no_root_squash)
      """
    let table = KernelExports(try ExportsFile.parse(file, file: "exports"))
    var exports = table.applied(to: settings.exports) { $0.path == "/none/a" }
    exports[2] = table.admitting(exports[2])
    #expect(
      exports.map { $0.clients.map { $0.text(defaults: ClientOptions()) } } == [
        ["{host: a.lan, access: rw}", "192.0.2.0/24"], ["c.lan"],
        [#"{host: "@nodes", squash: none}"#],
      ])
    #expect(table.refusal(for: exports[0])?.hasPrefix("exports:1: 10.0.0.0/24: 'novel'") == true)
  }

  @Test(
    "clients_from cannot be combined with what it decides", arguments: ["clients: a", "access: ro"])
  func combined(key: String) {
    let text = "{role: mds, state_dir: /s, exports: [{path: /a, clients_from: /e, \(key)}]}"
    #expect(throws: ConfigurationError.self) { try NodeSettings.read(Array(text.utf8), file: "x") }
  }

  @Test("an added export keeps what the enclosing one excludes, and waits for its mount")
  func added() throws {
    let text = """
      {role: mds, state_dir: /s,
        exports: [{path: /none/a, clients_from: /none/exports, serve: {exclude: /b/secret}}]}
      """
    guard case .mds(let settings) = try NodeSettings.read(Array(text.utf8), file: "mds.yml") else {
      return
    }
    let entries = try ExportsFile.parse("/none/a *\n/none/a/b *(mountpoint)", file: "exports")
    let inner = try #require(KernelExports(entries).applied(to: settings.exports).last)
    #expect(!inner.serve.allows("secret/key", bytes: 1) && inner.serve.allows("other", bytes: 1))
    #expect(inner.mountPoint == "/none/a/b" && !inner.clients.isEmpty)
  }

  @Test("a new export within the trial's is added")
  func nested() throws {
    let found = try exports(line("/none/data", "a.lan"), line("/none/data/a\\040b", "b.lan"))
    #expect(found == ["/none/data a.lan", "/none/data/a b b.lan"])
  }
}

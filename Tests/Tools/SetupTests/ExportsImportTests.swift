import Settings
import Support
import Testing

@testable import Setup

@Suite struct ExportsImportTests {
  private func convert(
    _ text: String, mounts: [String] = []
  ) throws -> (exports: [ExportSettings], notes: [ExportsImport.Note]) {
    let result = ExportsImport(
      try ExportsFile.parse(text, file: "exports"), port: 2049, mountPoints: mounts,
      canonical: { $0 },
      resolve: { name in [IPAddress(name == "build" ? "10.0.0.7" : "")].compactMap { $0 } })
    guard case .mds(let server)? = try result.configuration?.settings() else {
      return ([], result.notes)
    }
    return (server.exports, result.notes)
  }

  static let accessCases: [(String, String)] = [
    ("10.0.0.0/24", "ro ro -"),
    ("10.0.0.9/255.255.255.0(rw)", "rw rw -"),
    ("*(rw) 10.0.0.0/24(ro) build(rw)", "rw ro rw"),
    ("10.0.0.0/8(ro) 10.0.0.0/24(rw)", "ro ro -"),
    ("-rw build(ro) \\\n 10.0.0.8 # *(rw)", "ro rw -"),
    ("build (rw)", "ro rw rw"),
    ("build(ro)\n/a/ 10.0.0.7(rw) 10.0.0.8(rw)", "ro rw -"),
    ("@guests(ro) *(rw) build(rw)", "rw - -"),
    ("*.example.org(rw) *(ro)", "ro ro ro"),
    ("missing(ro) 10.0.0.0/24(rw)", "- - -"),
    ("build(sec=krb5p,rw) *(rw)", "- rw rw"),
    ("build(all_squash) 10.0.0.0/24", "- ro -"),
    ("*(sec=sys,ro,sec=krb5,rw)", "ro ro ro"),
    ("-sec=sys build(rw) 10.0.0.8(sec=sys,rw)", "- rw -"),
    ("10.0.0.0/255.0.255.0 gss/krb5(rw) build(novel)", "- - -"),
  ]

  @Test("three clients get the access that exports(5) gives them, or less", arguments: accessCases)
  func access(clients: String, expected: String) throws {
    let export = try convert("/a " + clients).exports.first
    let hosts: [HostAddress] = [[10, 0, 0, 7], [10, 0, 0, 8], [192, 0, 2, 1]]
    let found = hosts.map { export?.access(ofClient: $0)?.rawValue ?? "-" }
    #expect(found.joined(separator: " ") == expected)
  }

  @Test("no random list of ranges widens access, and every loss is reported")
  func neverWidens() throws {
    var random = SplitMix64(seed: 1)
    let extras = ["sync", "sync", "no_root_squash", "all_squash", "insecure", "sec=krb5"]
    for _ in 0..<200 {
      var rules: [(range: CIDR, access: String, extra: String)] = []
      for _ in 0..<4 {
        let text = "10.0.0.\(random.next() % 16)/\(28 + random.next() % 4)"
        let range = try #require(CIDR(masking: text))
        rules.append((range, random.next() % 2 == 0 ? "ro" : "rw", extras[Int(random.next() % 6)]))
      }
      let line = rules.map { "\($0.range)(\($0.extra),\($0.access))" }.joined(separator: " ")
      let (exports, notes) = try convert("/a " + line)
      let reportsLoss = notes.contains { $0.kind == .omitted }
      for last in UInt8(0)...16 {
        let host = HostAddress([10, 0, 0, last])
        let match = rules.first { $0.range.contains(addressBytes: host.bytes) }
        let access = exports.first?.access(ofClient: host)?.rawValue
        #expect(access == match?.access || (reportsLoss && access != "rw"), "\(line)")
        guard access != nil, let export = exports.first else { continue }
        let extra = try #require(match?.extra)
        #expect(export.defaults.flavors == [extra == "sec=krb5" ? .krb5 : .sys], "\(line)")
        #expect(export.defaults.isSecure || extra == "insecure", "\(line)")
        #expect(export.defaults.squash.rawValue != "none" || extra == "no_root_squash", "\(line)")
        #expect((export.defaults.squash == .all) == (extra == "all_squash"), "\(line)")
      }
    }
  }

  @Test("options that differ between clients take the stricter value")
  func sharedOptions() throws {
    let (exports, notes) = try convert("/a 10.0.0.1(no_root_squash) 10.0.0.2(insecure)")
    let export = try #require(exports.first)
    #expect(
      export.defaults.isSecure && export.defaults.squash == .root && export.clients.count == 2)
    #expect(notes.map { $0.kind.rawValue } == ["restricted", "restricted"])
  }

  @Test("options with an equivalent are converted without a note")
  func options() throws {
    let (exports, notes) = try convert("/a *(insecure,all_squash,anonuid=5,anongid=6,xprtsec=mtls)")
    let export = try #require(exports.first)
    #expect(!export.defaults.isSecure && export.defaults.squash == .all && notes.isEmpty)
    #expect([export.defaults.anonymousUID, export.defaults.anonymousGID] == [5, 6])
    #expect(export.defaults.transports.map { $0.rawValue } == ["mtls"])
  }

  @Test(
    "flavors are carried over in their order, and one that loses rights is reported",
    arguments: [
      ("sec=krb5p:krb5i,rw", "krb5p krb5i", true, false),
      ("sec=krb5,rw,sec=sys,ro", "krb5 sys", false, true),
      ("sec=krb5,rw,sec=sys,all_squash", "krb5", true, true),
    ])
  func flavors(options: String, expected: String, isWritable: Bool, isReported: Bool) throws {
    let (exports, notes) = try convert("/a *(\(options))")
    #expect(exports.first?.defaults.flavors.map(\.rawValue).joined(separator: " ") == expected)
    #expect(exports.first?.hasWriters == isWritable)
    #expect(notes.contains { $0.kind == .restricted } == isReported)
  }

  @Test("quoted and escaped paths are preserved")
  func paths() throws {
    let exports = try convert("\"/a: #b\" *\n/c\\040\\042d *").exports
    #expect(exports.map { $0.path } == ["/a: #b", "/c \"d"])
  }

  @Test("fsid=0 makes paths relative to that export")
  func root() throws {
    let (exports, notes) = try convert("/srv *(fsid=0)\n/srv/a *(rw)\n/srv2 *")
    #expect(exports.map { $0.pseudo } == ["/", "/a"])
    #expect(notes.map { $0.source } == ["exports:3"])
  }

  static let nestingCases: [(String, [String])] = [
    ("/a *", []), ("/a *(crossmnt)", ["/a"]), ("/a *\n/a/b build", ["/a", "/a/b"]),
    ("/a *(crossmnt)\n/a/b *(sec=none)", []), ("/a *(crossmnt)\n/a/b/c build", ["/a/b/c"]),
  ]

  @Test("an export does not expose a protected file system below it", arguments: nestingCases)
  func nesting(text: String, expected: [String]) throws {
    let exports = try convert(text, mounts: ["/", "/a/b", "/ab"]).exports
    #expect(exports.map { $0.path } == expected)
  }

  @Test("a syntax error stops the import", arguments: ["a *", "\"/a *", "/a *(rw, all_squash)"])
  func syntax(text: String) {
    #expect(throws: SetupError.self) { _ = try convert(text) }
  }
}

extension ExportSettings {
  fileprivate func access(ofClient host: HostAddress) -> ClientOptions.Access? {
    ClientList(clients).options(of: host).value?.first?.access
  }
}

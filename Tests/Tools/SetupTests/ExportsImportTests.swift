import Foundation
import Settings
import Support
import Testing

@testable import Setup

@Suite struct ExportsImportTests {
  private static let samples =
    URL(filePath: #filePath).deletingLastPathComponent().path + "/Samples"

  private func convert(_ text: String, mounts: [String] = [], settings: String = "") throws
    -> (exports: [ExportSettings], notes: [ExportsImport.Note], listen: Endpoint?)
  {
    var host = ExportsImport.Host(mountPoints: mounts, canonical: { $0 }, exists: mounts.contains)
    try host.settings.parse(settings, file: "nfs.conf")
    let result = ExportsImport(try ExportsFile.parse(text, file: "exports"), port: 2049, host: host)
    guard case .mds(let server)? = try result.configuration?.settings() else {
      return ([], result.notes, nil)
    }
    return (server.exports, result.notes, server.listen)
  }

  @Test("typical files lose no entry, and only subtree_check is refused")
  func typicalFiles() throws {
    let names = try LocalHost.names(in: Self.samples)
    #expect(names.count >= 12)
    for name in names {
      let text = try String(contentsOfFile: "\(Self.samples)/\(name)", encoding: .utf8)
      let mounts = text.split(separator: "\n").filter { $0.hasPrefix("#") && !$0.hasPrefix("# ") }
        .flatMap { $0.split(separator: " ") }.filter { $0.hasPrefix("/") }.map(String.init)
      let (exports, notes, _) = try convert(text, mounts: mounts)
      #expect(notes.filter { $0.kind != .note && !$0.text.hasPrefix("'subtree_check'") } == [])
      #expect(try exports.flatMap(\.clients).count >= ExportsFile.parse(text, file: name).count)
    }
  }

  static let entryCases: [(String, String)] = [
    ("10.0.0.9/255.255.255.0(rw)", "10.0.0.0/24 rw"),
    ("*(rw) @a b* 10.0.0.0/24 build(rw)", "build rw, 10.0.0.0/24 ro, b* ro, @a ro, * rw"),
    ("10.0.0.0/8(ro) 10.0.0.0/24(rw)", "10.0.0.0/8 ro"),
    ("-rw build(ro) \\\n other # *(rw)", "build ro, other rw"),
    ("build (rw)", "build ro, * rw"),
    ("build(ro)\n/a/ Build(rw) other(rw)", "build ro, other rw"),
    ("*(sec=sys,ro,sec=krb5,rw)", "* ro, * rw"),
    ("gss/krb5(rw) gss/krb5i", "* rw, * ro"),
    ("-sec=sys build(rw) other(sec=sys,rw)", "build ro, other rw"),
    ("10.0.0.0/24(novel) 10.0.0.0/8(rw) 192.0.2.0/24 *(rw) build", "build ro, 192.0.2.0/24 ro"),
    ("10.0.0.0/255.0.255.0 *(rw)", ""),
  ]

  @Test("entries keep their precedence, and none replaces a refused one", arguments: entryCases)
  func entries(clients: String, expected: String) throws {
    let found = try convert("/a " + clients).exports.flatMap(\.clients)
      .map { "\($0.host) \($0.options.access.rawValue)" }
    #expect(found.joined(separator: ", ") == expected)
  }

  @Test("in a random list of ranges, each address keeps the options of its first match")
  func randomRanges() throws {
    var random = SplitMix64(seed: 1)
    let extras = ["sync", "async", "no_root_squash", "all_squash", "insecure", "sec=krb5"]
    for _ in 0..<200 {
      var rules: [(range: CIDR, access: String, extra: String)] = []
      for _ in 0..<4 {
        let text = "10.0.0.\(random.next() % 16)/\(28 + random.next() % 4)"
        let range = try #require(CIDR(masking: text))
        rules.append((range, random.next() % 2 == 0 ? "ro" : "rw", extras[Int(random.next() % 6)]))
      }
      let line = rules.map { "\($0.range)(\($0.extra),\($0.access))" }.joined(separator: " ")
      let entries = try convert("/a " + line).exports.flatMap(\.clients)
        .map { (range: try #require(CIDR("\($0.host)")), options: $0.options) }
      for last in UInt8(0)...16 {
        let host = [10, 0, 0, last]
        let match = rules.first { $0.range.contains(addressBytes: host) }
        let options = entries.filter { $0.range.contains(addressBytes: host) }
          .max { $0.range.prefixLength < $1.range.prefixLength }?.options
        #expect(options?.access.rawValue == match?.access, "\(line)")
        guard let options else { continue }
        let found: [Bool] = [
          options.isAsync, options.squash == .none, options.squash == .all, !options.isSecure,
          options.flavors == [.krb5],
        ]
        #expect(found == extras.dropFirst().map { $0 == match?.extra }, "\(line)")
      }
    }
  }

  @Test("options with an equivalent are converted without a note")
  func options() throws {
    let (exports, notes, _) = try convert(
      "/a/b *(anonuid=5,anongid=6,xprtsec=mtls,mp=/a,sec=krb5p:sys)")
    let options = try #require(exports.first?.clients.first?.options)
    #expect(notes.isEmpty && exports.first?.mountPoint == "/a")
    #expect([options.anonymousUID, options.anonymousGID] == [5, 6])
    #expect(options.transports.map(\.rawValue) == ["mtls"])
    #expect(options.flavors == [.krb5p, .sys])
  }

  @Test(
    "an option without an equivalent is refused",
    arguments: [
      ("refer=/b@other", 0), ("sec=none", 0), ("mp=/b", 0), ("sec=none:sys", 1),
      ("security_label", 1),
    ])
  func refusal(option: String, exportCount: Int) throws {
    let (exports, notes, _) = try convert("/a *(\(option))")
    #expect(exports.count == exportCount)
    #expect(notes.map(\.kind) == [.refused])
  }

  @Test("manage-gids, rootdir and host are taken from nfs.conf")
  func settings() throws {
    let text = """
      [ Mountd ]
      manage-gids = Y # a comment
      # manage-gids = n
      [exports]
      rootdir="/srv"
      [nfsd]
      host=192.0.2.1, 192.0.2.2
      """
    let (exports, notes, listen) = try convert("/a *(mp)", settings: text)
    let export = try #require(exports.first)
    #expect([export.path, export.pseudo, export.mountPoint] == ["/srv/a", "/a", "/srv/a"])
    #expect(export.managesGroups && listen?.host == "192.0.2.1")
    #expect(notes.map { "\($0.source) \($0.kind)" } == ["nfs.conf:7 refused"])
  }

  @Test("a server with an IPv6 address keeps its clients there", arguments: ["*", "10.0.0.0/8"])
  func ipv6(client: String) throws {
    let result = ExportsImport(
      try ExportsFile.parse("/a " + client, file: "exports"), port: 2049,
      host: ExportsImport.Host(mountPoints: [], hasIPv6: true))
    #expect(result.configuration?.text.contains("[::]:2049") == (client == "*"))
  }

  @Test("quoted and escaped paths are preserved")
  func paths() throws {
    let exports = try convert("\"/a: #b\" *\n/c\\040\\042d *").exports
    #expect(exports.map { $0.path } == ["/a: #b", "/c \"d"])
  }

  @Test("fsid=0 makes paths relative to that export")
  func root() throws {
    let (exports, notes, _) = try convert(
      "/srv *(fsid=0)\n/srv/a *(rw)\n/srv2 *\n/a *", mounts: ["/srv/a"])
    #expect(exports.map { $0.pseudo } == ["/", "/a", "/srv2"])
    #expect(notes.map(\.kind) == [.note, .omitted])
  }

  static let nestingCases: [(String, String)] = [
    ("/a *", "/a"), ("/a *(crossmnt)", "/a+"), ("/a *\n/a/b build", "/a /a/b:inner_first"),
    ("/a *(crossmnt)\n/a/b *(sec=none)", "/a"), ("/a * build(crossmnt)", "/a /a/b+:inner_first"),
    ("/a *(crossmnt)\n/a/b/c build", "/a+ /a/b/c:outer_first"),
    ("/c *(rw,crossmnt)\n/c/d *(ro,crossmnt)", "/c /c/d+:outer_first"),
    ("/ *(rw,crossmnt)\n/a *(sec=none,crossmnt)", "/ /ab+:inner_first"),
  ]

  @Test("an export includes a mount (+) only if the kernel's does", arguments: nestingCases)
  func nesting(text: String, expected: String) throws {
    let found = try convert(text, mounts: ["/", "/a/b", "/ab"]).exports.map { export in
      let nesting = export.nesting == .exclusive ? "" : ":\(export.nesting.rawValue)"
      return export.path + (export.crossesMounts ? "+" : "") + nesting
    }
    #expect(found.joined(separator: " ") == expected)
  }

  @Test("a mount has the entries of the nearest crossmnt, also for the outer export's clients")
  func nearestCrossing() throws {
    let exports = try convert("/a *(rw,crossmnt)\n/a/b *(crossmnt)", mounts: ["/a/b/c"]).exports
    let mount = try #require(exports.first { $0.path == "/a/b/c" })
    #expect(mount.nesting == .innerFirst && !mount.hasWriters)
  }

  private func convert(_ text: String, filer source: String) throws -> ExportSettings {
    let result = try ExportsImport(
      ExportsFile.parse(text, file: "exports"), filer: #require(FilerSettings(source: source)),
      host: ExportsImport.Host(mountPoints: []))
    return try ServerFile(#require(result.configuration).text).settings.exports[0]
  }

  @Test("a filer's directory gets its own entries by either name", arguments: ["/a", "/top/a"])
  func filerEntries(path: String) throws {
    let text = "/top *(rw,fsid=0)\n/top/a 10.0.0.0/24 build(rw,no_root_squash)"
    let export = try convert(text, filer: "filer:" + path)
    #expect(export.path == "filer:" + path)
    #expect(export.clients.map(\.options.access) == [.readWrite, .readOnly])
    #expect(export.clients.map(\.options.squash) == [.none, .root])
  }

  @Test(
    "a filer's export reaches no file system that has other entries",
    arguments: [("/a *", false), ("/a *(crossmnt)", true), ("/a *(crossmnt)\n/a/b build", false)])
  func filerMounts(text: String, crosses: Bool) throws {
    #expect(try convert(text, filer: "filer:/a").crossesMounts == crosses)
  }

  @Test(
    "a filer's directory must be exactly one export",
    arguments: ["/b *", "/ *", "/a *\n/top *(fsid=0)\n/top/a build"])
  func filerPath(text: String) {
    #expect(throws: SetupError.self) { _ = try convert(text, filer: "filer:/a") }
  }

  @Test("a syntax error stops the import", arguments: ["a *", "\"/a *", "/a *(rw, all_squash)"])
  func syntax(text: String) {
    #expect(throws: ConfigurationError.self) { _ = try convert(text) }
  }
}

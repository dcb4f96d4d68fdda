import ClusterRPC
import Foundation
import Settings
import Testing

@testable import Setup

@Suite final class NodeSetupTests {
  private let folder = NSTemporaryDirectory() + "/p2pnfs-setup-\(UUID())"
  private var file: String { folder + "/node.yml" }

  deinit { try? FileManager.default.removeItem(atPath: folder) }

  private func configuration(_ clients: String) throws -> ServerConfiguration {
    try ServerConfiguration(
      directory: "/srv/50% off/", clients: [clients], isWritable: true)
  }

  @Test("a sample of a tree names the share that needs --private", arguments: [false, true])
  func sample(servesPrivate: Bool) throws {
    try LocalHost.makeDirectory(folder + "/tree")
    try LocalHost.makeDirectory(folder + "/tree/group", mode: 0o750)
    _ = try LocalHost.write("1", to: folder + "/tree/open", mode: 0o644)
    _ = try LocalHost.write("123", to: folder + "/tree/group/file", mode: 0o644)
    let text = try ServerConfiguration(
      directory: folder + "/tree", clients: ["10.0.0.0/8"], isWritable: true
    ).text
    let server = try ServerFile(text)
      .serving(export: 0, metadata: true, privateFiles: servesPrivate).settings
    let lines = TreeSample(of: server.exports[0], timeLimit: .seconds(600)).lines
    let expected = servesPrivate ? "all sampled files (2)" : "50% of the files, 75% of the bytes"
    #expect(lines.map { $0.contains(expected) } == [true])
  }

  private func server(_ clients: String) throws -> MetadataServerSettings {
    guard case .mds(let server) = try configuration(clients).settings() else {
      throw SetupError("not a metadata server")
    }
    return server
  }

  @Test("a configuration is replaced only if it differs, with force, and after a backup")
  func replacement() throws {
    let (first, second) = (try configuration("10.0.0.0/8"), try configuration("10.0.0.0/9"))
    let written = try [false, false, true].map { try first.write(to: file, force: $0) }
    #expect(written == [true, false, false])
    let path = file
    #expect(throws: SetupError.self) { _ = try second.write(to: path, force: false) }
    _ = try second.write(to: file, force: true)
    let texts = try [file + ".bak", file].map { try String(contentsOfFile: $0, encoding: .utf8) }
    #expect(texts == [first.text, second.text])
  }

  @Test("the join command names the address that is nearest to the clients")
  func address() throws {
    let addresses = ["172.17.0.1", "10.1.0.1", "fd00::1"].compactMap { IPAddress($0) }
    let hosts = try ["10.1.0.0/24", "10.2.0.5,10.2.0.6", "fd00::/64"].map {
      ServerSetup.joinHost(try server($0), addresses: addresses)
    }
    #expect(hosts == ["10.1.0.1", "10.1.0.1", "fd00::1"])
  }

  @Test("paths and addresses are quoted for the shell and for systemd")
  func quoting() throws {
    let settings = try server("fd00::/64")
    #expect(
      ServerSetup.joinCommand(settings, host: "fd00::1")
        == "p2pnfs join '[fd00::1]:2049' --export '/srv/50% off' --mount '/mnt/50% off'")
    #expect(ServerSetup.dropIn(settings).hasSuffix("ReadWritePaths=\"-/srv/50%% off\"\n"))
  }

  private func filer(_ source: String, version: FilerSettings.Version? = nil, port: Int? = nil)
    throws -> ServerConfiguration
  {
    var filer = FilerSettings(source: source)
    filer?.version = version
    filer?.port = port
    return try ServerConfiguration(
      directory: source, filer: filer, clients: ["10.0.0.0/8"], isWritable: true)
  }

  @Test(
    "the service needs no mount for a filer, and statd only for NFSv3",
    arguments: FilerSettings.Version.allCases)
  func filerService(version: FilerSettings.Version) throws {
    let text = try filer("[fd00::2]:/vol/a b/", version: version, port: 3000).text
    let settings = try ServerSetup().withOptions(ServerFile(text)).settings
    let export = settings.exports[0]
    #expect(export.path == "[fd00::2]:/vol/a b" && export.pseudo == "/vol/a b")
    #expect(export.filer?.version == version && export.filer?.port == 3000 && export.serve.metadata)
    #expect(
      ServerSetup.dropIn(settings).split(separator: "\n").dropFirst(2)
        == ["Before=nfs-server.service"] + (version == .v3 ? ["Wants=rpc-statd.service"] : []))
  }

  @Test("a URL does not name a filer called nfs")
  func filerURL() { #expect(FilerSettings(source: "nfs://filer/data") == nil) }

  @Test("only a change between NFSv3 and NFSv4 at a filer makes the nodes mount again")
  func filerVersions() throws {
    let files = try [FilerSettings.Version.v42, .v41, .v3].map {
      try ServerFile(filer("filer:/data", version: $0).text)
    }
    #expect(
      files.map { ServerSetup.steps(from: files[0].values, to: $0.settings).count } == [0, 0, 1])
  }

  @Test("a further export of a filer is added, and only --force changes one that is there")
  func furtherExport() throws {
    let first = try ServerFile(filer("filer:/projects").text + "# mine\nlog_level: debug\n")
    let second = try ServerFile(filer("filer:/sw", version: .v3).text)
    let both = try #require(try first.merging(second, force: false))
    #expect(both.settings.exports == first.settings.exports + second.settings.exports)
    #expect(both.text.hasSuffix("# mine\nlog_level: debug\n"))
    #expect(try both.merging(second, force: false)?.text == both.text)
    let changed = try ServerFile(filer("filer:/projects", port: 3000).text)
    #expect(throws: SetupError.self) { try both.merging(changed, force: false) }
    #expect(
      try both.merging(changed, force: true)?.settings.exports
        == changed.settings.exports + second.settings.exports)
    // These replace the whole file.
    #expect(try first.merging(second, force: true) == nil)
    #expect(try first.merging(changed, force: true) == nil)
  }

  @Test("joining again keeps the cache size and the operator's edits")
  func rejoin() throws {
    var setup = try PeerSetup(server: Endpoint(host: "mds", port: 2049), keys: KeyFile.newKey())
    setup.cacheBytes = 17 << 20
    let text = try setup.configuration(in: file, force: false).text ?? ""
    try LocalHost.write(text + "log_level: debug\n", to: file)
    setup.cacheBytes = nil
    let again = try setup.configuration(in: file, force: false)
    #expect(again.text == nil)
    #expect(again.peer.cache.bytes == 17 << 20)
    setup.cacheBytes = 18 << 20
    setup.advertise = AdvertisedAddress("192.0.2.7")
    let changed = try setup.configuration(in: file, force: false).text ?? ""
    #expect(["18MiB", "192.0.2.7", "log_level: debug"].allSatisfy { changed.contains($0) })
  }

  @Test("the default cache takes half of the free space, within limits")
  func cacheSize() {
    let mebibytes = [0, 1001, 9000, 900_000].map {
      CacheMedium(kind: .disk, freeBytes: $0 << 20).defaultBytes >> 20
    }
    #expect(mebibytes == [16, 500, 4096, 102_400])
  }

  @Test(
    "an fstab entry is read-only unless it shows a writable export",
    arguments: [
      ("/a", true), ("/a/b", true), ("/rw/ro", true), ("/rw/x", false), ("/", false),
      ("/ab", false),
    ])
  func readOnly(path: String, isReadOnly: Bool) {
    let exports = ["/a", "/rw", "/rw/ro"].map {
      ClientStatus.Export(path: $0, isWritable: $0 == "/rw", servesMetadata: false)
    }
    let status = ClientStatus(offersLayouts: true, dataServers: [], problems: [], exports: exports)
    var entry = MountEntry(server: Endpoint(host: "mds", port: 2049), export: path, directory: "/m")
    entry.restrict(to: status.exports(shownAt: path))
    #expect(entry.options.hasPrefix(isReadOnly ? "ro,nosuid,nodev," : "nosuid,nodev,"))
  }

  private func mount(over line: String) async throws -> MountEntry {
    try await mount(over: line, processors: 2).entry
  }

  private func mount(
    over line: String, processors: Int, connections: Int? = nil, isFar: Bool = false
  ) async throws
    -> NodeMount
  {
    let wanted = MountEntry(
      server: Endpoint(host: "mds", port: 2049), export: "/a", directory: "/m n")
    return try await NodeMount(
      wanted, table: MountEntry.parse(line), connections: connections,
      size: NodeSize(processors: processors, memoryBytes: 0), isFar: isFar
    ) { $0.host != "old" }
  }

  @Test("nconnect comes from the argument, or else the listed line, or else the machine")
  func connections() async throws {
    let small = try await mount(over: "")
    let large = try await mount(over: "", processors: 64).entry
    #expect(!small.line.contains("nconnect") && large.has("nconnect=8"))
    #expect(try await mount(over: "", processors: 64, connections: 1).entry == small)
    #expect(try await mount(over: small.line, processors: 2, connections: 8).entry == large)
    for line in [small.line, large.line, small.line.replacing("nodev", with: "nconnect=3,nodev")] {
      #expect(try await mount(over: line, processors: 64).entry.line == line)
    }
  }

  @Test("a mount gets one connection to a far server, unless the operator asks for more")
  func farServer() async throws {
    #expect(try await mount(over: "", processors: 64, isFar: true).entry.connections == 1)
    #expect(
      try await mount(over: "", processors: 64, connections: 4, isFar: true).entry.connections == 4)
  }

  @Test("join says when the site's line or an earlier mount leaves too few connections")
  func fewConnections() async throws {
    let large = try await mount(over: "", processors: 64)
    let small = try await mount(over: "")
    #expect(large.connectionAdvice(present: large.entry) == nil)
    #expect(large.connectionAdvice(present: small)?.contains("first mount") == true)
    for (options, hasAdvice) in [("ro", true), ("nconnect=1", false)] {
      let site = try await mount(over: #"mds:/a /m\040n nfs4 "# + options, processors: 64)
      #expect(site.entry.options == options)
      #expect((site.connectionAdvice(present: nil) != nil) == hasAdvice)
    }
  }

  @Test("join keeps an ro that the operator has added", arguments: ["mds:/a", "old:/b"])
  func operatorsRestriction(source: String) async throws {
    let line = try await mount(over: "").line.replacing("nosuid", with: "ro,nosuid")
    #expect(try await mount(over: line.replacing("mds:/a", with: source)).line == line)
  }

  @Test("join uses the site's line in fstab, and replaces only its own")
  func fstab() async throws {
    let own = try await mount(over: #"# old:/a /m\040n nfs4 ro"#)
    #expect(own.isAdded && MountEntry.parse(own.line) == [own])
    for (part, other) in [
      ("mds:/a", "old:/b"), ("nosuid", "ro,x-p2pnfs.ro,nosuid"), (" 0 0", ",port=1"),
    ] {
      #expect(try await mount(over: own.line.replacing(part, with: other)) == own)
    }
    for kept in [#"alias:/a/ /m\040n nfs hard 0 0"#, own.line.replacing("noatime", with: "noac")] {
      #expect(try await mount(over: kept).line == kept)
    }
  }

  @Test(
    "the site's line for another server, export or version is refused",
    arguments: ["old:/a DIR nfs4 ro", "mds:/b DIR nfs4", "mds:/a DIR nfs vers=3", "/dev/a DIR xfs"])
  func otherLine(line: String) async {
    #expect((try? await mount(over: line.replacing("DIR", with: #"/m\040n/"#))) == nil)
  }
}

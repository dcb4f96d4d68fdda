import AdminAPI
import FoundationEssentials
import Glibc
import NIOCore
import NIOPosix
import NodeIdentity
import Settings
import Support

/// Sets this machine up as a metadata server, and prints each step on standard output.
public struct ServerSetup {
  /// The file to write; nil to use the existing one, or else the kernel server's exports.
  public var configuration: ServerConfiguration?
  /// The exported directory to which `metadata` and `privateFiles` apply; nil for all.
  public var directory: String?
  /// The value of `serve.metadata`; nil to keep it.
  public var metadata: Bool?
  /// The value of `serve.private`; nil to keep it.
  public var privateFiles: Bool?
  /// The port of `listen`; nil to keep it.
  public var port: Int?
  /// The host in the printed command; nil to choose an address of this machine.
  public var address: String?

  private let kernel = KernelServer()

  /// Creates a setup that keeps the existing settings.
  public init() {}

  /// Whether this machine has exports that can be used without a `configuration`.
  public var hasExports: Bool { Self.isConfigured || kernel?.paths.isEmpty == false }

  /// Whether this machine has a metadata server's configuration file.
  public static var isConfigured: Bool { LocalHost.exists(ServiceUnit.mds.configurationFile) }

  /// The network of this machine's first interface, as a suggestion for the client range.
  public static var localNetwork: CIDR? { LocalHost.addresses().first?.network }

  /// Checks that the caller is root and that this machine is not a peer.
  /// - Throws: ``SetupError``.
  public static func checkMachine() throws { try ServiceUnit.mds.checkMachine() }

  /// Writes the missing files, starts the service and prints the command for the nodes.
  /// - Parameters:
  ///   - force: whether a file with other settings is replaced, and whether a trial imports the
  ///     kernel server's exports again. Keys are never replaced.
  ///   - starts: whether the service is started.
  /// - Throws: ``SetupError``, `ConfigurationError`, or the reason why writing a file failed.
  public func run(force: Bool, starts: Bool) async throws {
    let current = try? ServerFile.installed()
    let imports =
      configuration == nil && kernel != nil
      && (!Self.isConfigured || force && directory == nil && current?.settings.isTrial == true)
    var new = imports ? try Self.importExports() : configuration
    // Repeating the command that has made a file without that token must find no difference.
    new?.hasReadToken = current.map { $0.settings.admin.readTokenFile != nil } ?? true
    try new?.pinVersions(keeping: current?.settings.exports ?? [])
    var file = try new.map { try ServerFile($0.text) } ?? ServerFile.installed()
    let running = await Self.runningValues(of: current ?? file)
    file = try withOptions(file)
    var named: String?
    if new != nil, let merged = try current?.merging(file, force: force) {
      named = file.settings.exports.first?.pseudo
      file = merged
      new = nil
    }
    file = try withPorts(file, after: current?.settings, running: running)
    if imports { file = try Trial.beginning(file) }
    let server = file.settings
    if new != nil, try !LocalHost.needsWriting(ServerFile.path, for: .mds(server), force: force),
      let current
    {
      // The settings of a trial do not show who may write after the takeover.
      if try Trial.ending(current).settings == Trial.ending(file).settings {
        file = current
      } else if !force {
        throw SetupError("\(ServerFile.path) differs in 'access'; edit it, or add --force")
      }
    }
    if starts {
      guard !server.isTrial || kernel != nil else {
        throw SetupError(
          "this is a read-only trial on port \(server.listen.port), and the kernel's NFS server "
            + "is not running, so port 2049 is closed. Nothing was changed. Run "
            + "'p2pnfs init --take-over', or 'systemctl enable --now nfs-server'.")
      }
      try await Self.checkPort(of: server, running: running)
    }
    let timeLimit = Duration.seconds(3) / server.exports.count
    let findings = try server.exports.map { export -> [String] in
      guard export.filer == nil else { return [] }
      if new != nil, let source = MountedPath(export.path)?.source {
        throw SetupError("\(export.path) is mounted from a filer; give \(source.shellWord) instead")
      }
      // An export that has lost its directory must not hold up changes to the others.
      guard
        new != nil || server.exports.count == 1 || export.mountPoint != nil
          || LocalHost.exists(export.path)
      else { return ["\(export.path) does not exist. It is not served until it does."] }
      return try Self.examine(export, timeLimit: timeLimit)
        + Self.omittedMounts(of: export, among: LocalHost.mountPoints(), server)
    }
    try await Self.activate(file, starts: starts)

    LocalHost.report("")
    for (export, lines) in zip(server.exports, findings) {
      let clients = export.clients.map { $0.text(defaults: export.defaults) }
        .joined(separator: ", ")
      let access = export.clientsFile.map { "follows " + $0 } ?? export.defaults.access.rawValue
      LocalHost.report(
        export.filer?.isFollowed == true
          ? "All exports of \(export.path) are offered. Each node gets what the filer gives it."
          : "Export \(export.pseudo) (\(access)) admits \(clients)")
      // A filer is examined after the start, which also starts the statd that its locks need.
      for line in lines + FilerProbe.findings(of: export, timeLimit: timeLimit) {
        LocalHost.report("  " + line)
      }
    }
    for line in Self.steps(from: running ?? current?.values ?? [:], to: server) {
      LocalHost.report(line)
    }
    if server.isTrial {
      let differences = new == nil ? Trial.differences(file, kernel) : []
      for line in differences { LocalHost.report("Warning: " + line) }
      LocalHost.report(
        """

        This is a read-only trial on port \(server.listen.port), beside the kernel's NFS server.
        'p2pnfs init --force' imports \(Trial.exportsFile) again, and replaces mds.yml.
        'p2pnfs init --take-over' replaces the kernel's server.
        """)
    }
    try printJoinCommand(file, export: named)
  }

  private static func importExports() throws -> ServerConfiguration {
    let result = try ExportsImport(file: Trial.exportsFile, port: Trial.port)
    for line in result.report { LocalHost.report(line) }
    guard var configuration = result.configuration else {
      throw SetupError(
        "\(Trial.exportsFile) has no export that can be converted; give a directory and --clients")
    }
    try configuration.follow(Trial.exportsFile)
    return configuration
  }

  /// Applies `metadata` and `privateFiles`.
  func withOptions(_ original: ServerFile) throws -> ServerFile {
    var file = original
    let path = directory.map { name in
      file.settings.exports.first { $0.path == name }?.path
        ?? FilerSettings(source: name)?.source ?? name.normalizedPath
    }
    if let path, !file.settings.exports.contains(where: { $0.path == path }) {
      throw SetupError("\(path) is not exported; to export only that directory, add --clients")
    }
    for (index, export) in original.settings.exports.enumerated() {
      if export.serve.metadata, !file.choosesMetadata(export: index) {
        // The file shows the options that sites change most, unless its layout does not allow that.
        file = (try? file.serving(export: index, metadata: true, privateFiles: nil)) ?? file
      }
      guard path == nil || export.path == path else { continue }
      file = try file.serving(export: index, metadata: metadata, privateFiles: privateFiles)
    }
    return file
  }

  /// Keeps the ports on which nodes have joined, and begins a trial beside the kernel's server.
  private func withPorts(
    _ original: ServerFile, after before: MetadataServerSettings?, running: [String: String]?
  ) throws -> ServerFile {
    let file = try original.listening(
      on: port ?? (before ?? original.settings).listen.port, and: before?.secondPort,
      trial: before?.trial)
    // Clients may be writing to a running server, which only reports the problem.
    guard let kernel, file.settings.trial == nil, running == nil || running?["trial"] == "true",
      file.settings.exports.contains(where: {
        $0.filer == nil
          && kernel.shares($0.mountPoint == nil ? LocalHost.canonical($0.path) : $0.path)
      })
    else { return file }
    guard before?.replacesKernelServer != true || !KernelServer.isEnabled("p2pnfs-mds") else {
      throw SetupError(
        "the kernel's NFS server has been started, although p2pnfs had replaced it. Nothing was "
          + "changed. Run 'p2pnfs init --take-over' to stop it, or --switch-back to keep it.")
    }
    return try Trial.beginning(file)
  }

  /// The settings of the daemon; nil if it does not reply.
  private static func runningValues(of file: ServerFile) async -> [String: String]? {
    let body = (try? await AdminClient(local: file.settings.admin).get("/v1/settings"))?.body ?? []
    return try? JSONDecoder().decode([String: String].self, from: Data(body))
  }

  /// Writes the configuration and the missing secrets, and makes the service use them.
  static func activate(_ file: ServerFile, starts: Bool) async throws {
    var hasChanged = try file.install()
    if let running = await runningValues(of: file) { hasChanged = running != file.values }
    for path in [file.keyFile] + file.settings.admin.tokenFiles where !LocalHost.exists(path) {
      hasChanged = try LocalHost.write(KeyFile.newKey() + "\n", to: path, mode: 0o600)
    }
    let unit = ServiceUnit.mds
    if try await unit.activate(
      dropIn: dropIn(file.settings), hasChanged: hasChanged, starts: starts),
      let running = await runningValues(of: file), running != file.values
    {
      throw SetupError("\(unit.name) did not accept the new settings. \(unit.logHint)")
    }
  }

  /// Says what is left to do after a change of the settings, mostly on the nodes.
  static func steps(from old: [String: String], to server: MetadataServerSettings) -> [String] {
    var lines: [String] = []
    let ports = [
      old["listen"].flatMap { Endpoint($0)?.port }, old["second_port"].flatMap(Int.init),
    ]
    for case let port? in ports where port != server.listen.port && port != server.secondPort {
      guard port != 2049 || !server.isTrial else { continue }
      lines.append(
        "Port \(port) is now closed. If nodes have joined or mounted there, add "
          + "'second_port: \(port)' to \(ServerFile.path) and run 'p2pnfs init'.")
    }
    for index in 0... {
      func value(_ key: String) -> String { old["exports[\(index)].\(key)"] ?? "" }
      let pseudo = value("pseudo")
      guard !pseudo.isEmpty else { break }
      guard let export = server.exports.first(where: { $0.pseudo == pseudo }) else {
        lines.append("\(pseudo) was withdrawn. Unmount it on the nodes, and edit their /etc/fstab.")
        continue
      }
      let versions = [value("filer_version"), export.filer?.version?.rawValue ?? ""]
      guard export.path == value(export.filer == nil ? "path" : "filer"),
        versions.contains("") || versions[0].first == versions[1].first
      else {
        lines.append("\(pseudo) has new filehandles. Unmount it on the nodes, and mount it again.")
        continue
      }
      if export.hasWriters, value("access") == "ro", !value("clients").contains("access: rw") {
        lines.append(
          "\(pseudo) is now writable. Repeat 'p2pnfs join' on the nodes, or remove 'ro' from "
            + "their /etc/fstab and mount again.")
      }
      if value("serve.metadata") != "\(export.serve.metadata)" {
        lines.append(
          "serve.metadata has changed. Unmount \(pseudo) on the nodes, and mount it again.")
      }
    }
    return lines
  }

  private func printJoinCommand(_ file: ServerFile, export: String?) throws {
    let server = file.settings
    let key = Data(try KeyFile.load(file: file.keyFile).first).base64EncodedString()
    let host = address ?? Self.joinHost(server, addresses: LocalHost.addresses().map { $0.address })
    let sudo = getenv("SUDO_USER") == nil ? "" : "sudo "
    let second = server.secondPort.map { ", TCP port \($0)" } ?? ""
    LocalHost.report(
      """

      Run this as root on each node:

        \(sudo)\(Self.joinCommand(server, host: host, export: export))

      Paste this cluster key at its prompt, and keep it secret:

        \(key)

      Firewalls must allow TCP port \(server.listen.port)\(second) and UDP port \
      \(server.gossip.listen.port) to this server.
      They must allow each node's ports too, which are usually TCP 2049 and UDP 7946.
      With firewalld, add the service p2pnfs everywhere.
      Back up /etc/p2pnfs. The nodes accept a reinstalled server only if it has the directory
      mds.secrets, which the daemon creates there.
      'p2pnfs peers' lists the nodes that have joined, and 'p2pnfs init' prints this again.
      """)
  }

  static func dropIn(_ server: MetadataServerSettings) -> String {
    let local = server.exports.filter { $0.filer == nil }
    let written = local.filter { $0.hasWriters || $0.accessTimes != .noatime }
    let state = server.stateDirectory.isWithin("/var/lib/p2pnfs") ? [] : [server.stateDirectory]
    // Without the prefix, one missing directory would keep systemd from starting the MDS.
    let writable = written.map { "-" + ($0.mountPoint ?? $0.path) }
    let needsStatd = server.exports.compactMap(\.filer)
      .contains { $0.version == .v3 && !$0.hasLocalLocks }
    return ServiceUnit.dropIn(
      paths: local.filter { $0.mountPoint == nil }.map(\.path) + state,
      writable: writable + state, wants: needsStatd ? "rpc-statd.service" : nil,
      // The MDS keeps its port at boot if something enables the kernel's server again.
      precedes: server.replacesKernelServer ? "nfs-server.service" : nil)
  }

  /// Prefers an address in the clients' own network, because a server often has several.
  static func joinHost(_ server: MetadataServerSettings, addresses: [IPAddress]) -> String {
    if let advertised = server.advertise { return advertised.address.description }
    guard server.listen.isEverywhere else { return server.listen.host }
    // The nodes of a followed filer are probably in that filer's network.
    let filers = server.exports.compactMap(\.filer).filter(\.isFollowed)
      .flatMap { LocalHost.resolve($0.host) }.compactMap { CIDR("\($0)") }
    let ranges = server.exports.flatMap(\.clients).flatMap(\.host.ranges) + filers
    func distance(_ address: IPAddress) -> UInt128 {
      ranges.filter { $0.network.isIPv4 == address.isIPv4 }
        .map { $0.contains(address) ? 0 : $0.network.number ^ address.number }.min() ?? .max
    }
    let usable = addresses.filter { $0.isIPv4 || server.listen.host.contains(":") }
    return usable.min { distance($0) < distance($1) }?.description ?? localHostName
  }

  /// - Parameter export: the pseudo path to mount; nil for that of the only export.
  static func joinCommand(_ server: MetadataServerSettings, host: String, export: String? = nil)
    -> String
  {
    let port = server.advertise?.port ?? server.listen.port
    let endpoint = Endpoint(host, defaultPort: port) ?? Endpoint(host: host, port: port)
    let isPlain = endpoint.port == 2049 && !endpoint.host.contains(":")
    var words = ["p2pnfs", "join", isPlain ? endpoint.host : endpoint.description]
    if server.exports.contains(where: {
      $0.filer?.isFollowed == true && export ?? $0.pseudo == $0.pseudo
    }) {
      words.append("--adopt")
    } else if let path = export ?? (server.exports.count == 1 ? server.exports[0].pseudo : nil) {
      // During a trial, a node may have the kernel's server mounted under the export's name.
      let name = server.isTrial ? nil : path.split(separator: "/").last
      words += ["--export", path, "--mount", "/mnt/\(name ?? "p2pnfs")"]
    } else if server.isTrial {
      words += ["--mount", "/mnt/p2pnfs"]
    }
    return words.map(\.shellWord).joined(separator: " ")
  }

  /// Checks a local export and returns what peers can serve of it, without waiting for its disk.
  private static func examine(_ export: ExportSettings, timeLimit: Duration) throws -> [String] {
    let calls = TimedBlockingCalls(timeLimit: .seconds(5)) { _ in }
    let type = calls.run { () -> String? in
      var status = statvfs()
      statvfs(export.path, &status)
      let point = LocalHost.canonical(export.mountPoint ?? export.path)
      return (try? MountEntry.find(point, in: MountEntry.kernelTable))?.type
    }
    guard let type, type != nil || export.mountPoint == nil else {
      return ["\(export.path) is not mounted or does not respond. Its clients wait until it does."]
    }
    try check(export)
    return TreeSample(of: export, timeLimit: timeLimit).lines
  }

  /// Names the file systems below an export that its clients will not see.
  static func omittedMounts(
    of export: ExportSettings, among mountPoints: [String], _ server: MetadataServerSettings
  ) -> [String] {
    let others = server.exports.map(\.path).filter { $0 != export.path && $0.isWithin(export.path) }
    let omitted = Set(mountPoints).sorted().filter {
      $0 != export.path && $0.isWithin(export.path) && !others.contains(where: $0.isWithin)
    }
    guard !export.crossesMounts, !omitted.isEmpty else { return [] }
    let more = omitted.count > 10 ? " and \(omitted.count - 10) more" : ""
    return [
      "It leaves out the file systems at \(omitted.prefix(10).joined(separator: ", "))\(more). "
        + "Set 'crossmnt: true' to export them too."
    ]
  }

  private static func check(_ export: ExportSettings) throws {
    guard let mode = LocalHost.status(of: export.path)?.st_mode, mode & S_IFMT == S_IFDIR else {
      throw SetupError("\(export.path) is not a directory; create or mount it, or correct the path")
    }
    if mode & 0o111 != 0o111, !export.serve.privateFiles, !export.squashesAll {
      LocalHost.report(
        "Warning: not every user may enter \(export.path), so peers will not cache its files. "
          + "Add --private (serve.private), or run 'chmod a+rx' on it.")
    }
    let writers = export.clients.map(\.options).filter { $0.access == .readWrite }
    if let writer = writers.first, writers.allSatisfy({ $0.squash == .root }), mode & 0o002 == 0 {
      LocalHost.report(
        "Note: root on a client acts as user \(writer.anonymousUID) (squash: root). To write to "
          + "\(export.path), use an account that its permissions allow.")
    }
  }

  /// Fails if another program has the NFS port.
  /// - Parameter running: the settings of the daemon, if it replies.
  private static func checkPort(
    of server: MetadataServerSettings, running: [String: String]?
  ) async throws {
    let port = server.listen.port
    if let address = running?["listen"] {
      if address.hasSuffix(":\(port)") || running?["second_port"] == "\(port)" { return }
    } else if ServiceUnit.mds.isAvailable, try await ServiceUnit.mds.query("is-active") {
      return
    }
    do {
      let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
        .bind(host: server.listen.host, port: port).get()
      try await listener.close()
    } catch let error as IOError where error.errnoCode == EADDRINUSE {
      let cause =
        LocalHost.kernelServerListens(on: port)
        ? "the kernel's NFS server is using port \(port). To replace it, run 'p2pnfs init' "
          + "without arguments and then with --take-over, or 'systemctl disable --now nfs-server'."
        : "another program is using port \(port); 'ss -ltnp sport = :\(port)' names it."
      throw SetupError(cause + " To run both, choose another port (--port, or the key 'listen').")
    } catch {
      throw SetupError("cannot listen on \(server.listen): \(error); check the key 'listen'")
    }
  }
}

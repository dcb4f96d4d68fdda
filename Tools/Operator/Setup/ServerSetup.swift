import AdminAPI
import FoundationEssentials
import Glibc
import NIOCore
import NIOPosix
import NodeIdentity
import Settings
import Support

/// Sets this machine up as a metadata server, and prints each step on standard output.
public enum ServerSetup {
  /// Whether this machine has a metadata server's configuration file.
  public static var isConfigured: Bool { LocalHost.exists(ServiceUnit.mds.configurationFile) }

  /// The network of this machine's first interface, as a suggestion for the client range.
  public static var localNetwork: CIDR? { LocalHost.addresses().first?.network }

  /// Checks that the caller is root and that this machine is not a peer.
  /// - Throws: ``SetupError``.
  public static func checkMachine() throws { try ServiceUnit.mds.checkMachine() }

  /// Writes the missing files, starts the service and prints the command for the nodes.
  /// - Parameters:
  ///   - configuration: nil to use the existing file.
  ///   - address: the host in the printed command; nil to choose an address of this machine.
  ///   - force: whether a file with other settings is replaced. Keys are never replaced.
  ///   - starts: whether the service is started.
  /// - Throws: ``SetupError``, `ConfigurationError`, or the reason why writing a file failed.
  public static func run(
    _ configuration: ServerConfiguration?, address: String?, force: Bool, starts: Bool
  ) async throws {
    let unit = ServiceUnit.mds
    let settings = try configuration?.settings() ?? NodeSettings.load(file: unit.configurationFile)
    guard case .mds(let server) = settings, server.failover == nil, let keyFile = settings.keyFile
    else {
      throw SetupError(
        "\(unit.configurationFile) must have 'role: mds' and gossip.key_file, and no failover "
          + "section; set up other servers as described in docs/guides/deployment.md")
    }
    let admin = AdminClient(local: server.admin)
    let body = (try? await admin.get("/v1/settings"))?.body ?? []
    let running = try? JSONDecoder().decode([String: String].self, from: Data(body))
    if starts { try await checkPort(of: server, running: running) }
    if let filer = configuration?.filer {
      // A configuration that will be refused must not leave a mount behind.
      _ = try LocalHost.needsWriting(unit.configurationFile, for: settings, force: force)
      try await filer.install()
    }
    // This precedes the start, or the sample would count as the server's requests at a filer.
    let findings = try server.exports.map {
      try examine($0, timeLimit: .seconds(3) / server.exports.count)
    }

    var hasChanged = try configuration?.write(to: unit.configurationFile, force: force) ?? false
    for file in [keyFile] + server.admin.tokenFiles where !LocalHost.exists(file) {
      hasChanged = try LocalHost.write(KeyFile.newKey() + "\n", to: file, mode: 0o600)
    }
    if let running, running != settings.values { hasChanged = true }
    let key = Data(try KeyFile.load(file: keyFile).first).base64EncodedString()
    _ = try await unit.activate(dropIn: dropIn(server), hasChanged: hasChanged, starts: starts)

    LocalHost.report("")
    for (export, lines) in zip(server.exports, findings) {
      let clients = export.clients.map { $0.text(defaults: export.defaults) }.joined(
        separator: ", ")
      LocalHost.report(
        "Export \(export.pseudo) (\(export.defaults.access.rawValue)) admits \(clients)")
      for line in lines { LocalHost.report("  " + line) }
    }
    if hasChanged, running != nil, server.exports.contains(where: \.serve.metadata) {
      LocalHost.report("Mounts made before serve.metadata was set use it only after a new mount.")
    }
    let host = address ?? joinHost(server, addresses: LocalHost.addresses().map { $0.address })
    let sudo = getenv("SUDO_USER") == nil ? "" : "sudo "
    LocalHost.report(
      """

      Run this as root on each node. It contains the cluster key, so keep it secret.

        \(sudo)\(joinCommand(server, host: host, key: key))

      Firewalls must allow TCP port \(server.listen.port) and UDP port \
      \(server.gossip.listen.port) to this server.
      'p2pnfs peers' lists the nodes that have joined, and 'p2pnfs init' prints this again.
      """)
  }

  /// Switches options of `serve` on in the existing file, and keeps the rest of its text.
  /// - Parameter directory: the path of the exports to change; nil for all.
  /// - Throws: ``SetupError`` if the file is not laid out as `init` and `config import` write it.
  public static func serve(metadata: Bool, privateFiles: Bool, of directory: String?) throws {
    let file = ServiceUnit.mds.configurationFile
    guard case .mds(var server) = try NodeSettings.load(file: file) else { return }
    let path = directory.map { FilerMount($0, options: nil)?.directory ?? $0.normalizedPath }
    if let path, !server.exports.contains(where: { $0.path == path }) {
      throw SetupError("\(file) does not export \(path); to replace that file, add --clients")
    }
    var lines = (try PrivateFile.read(file) ?? "")
      .split(separator: "\n", omittingEmptySubsequences: false)
    let starts = lines.indices.filter { lines[$0].hasPrefix("  - path:") }
    for index in server.exports.indices.reversed()
    where path == nil || server.exports[index].path == path {
      var serve = server.exports[index].serve
      serve.metadata = serve.metadata || metadata
      serve.privateFiles = serve.privateFiles || privateFiles
      guard serve != server.exports[index].serve else { continue }
      server.exports[index].serve = serve
      guard index < starts.count else { continue }
      let keys = lines[(starts[index] + 1)...].prefix { $0.hasPrefix("    ") }
      let line = "    serve: {metadata: \(serve.metadata), private: \(serve.privateFiles)}"
      lines.replaceSubrange(
        keys.indices, with: keys.filter { !$0.hasPrefix("    serve:") } + [line[...]])
    }
    let text = lines.joined(separator: "\n")
    let result = try? NodeSettings.read(Array(text.utf8), file: file)
    guard result == .mds(server) else {
      throw SetupError(
        "\(file) was edited by hand, so nothing was changed. Set serve.metadata or serve.private "
          + "in it, and run 'p2pnfs init'.")
    }
    try LocalHost.write(
      text, to: file, mode: (LocalHost.status(of: file)?.st_mode ?? 0o644) & 0o777)
  }

  static func dropIn(_ server: MetadataServerSettings) -> String {
    let written = server.exports.filter { $0.hasWriters || $0.accessTimes == .relatime }
    let state = server.stateDirectory.isWithin("/var/lib/p2pnfs") ? [] : [server.stateDirectory]
    let writable = written.map { export -> String in
      if export.path.isWithin(FilerMount.parent) { return FilerMount.parent }
      // With the prefix, systemd accepts a mount point that does not exist yet.
      return export.mountPoint.map { "-" + $0 } ?? export.path
    }
    return ServiceUnit.dropIn(
      paths: server.exports.filter { $0.mountPoint == nil }.map(\.path) + state,
      writable: writable + state,
      mounts: server.exports.compactMap(\.mountPoint).filter { $0.isWithin(FilerMount.parent) })
  }

  /// Prefers an address in the clients' own network, because a server often has several.
  static func joinHost(_ server: MetadataServerSettings, addresses: [IPAddress]) -> String {
    if let advertised = server.advertise { return advertised.address.description }
    guard server.listen.isEverywhere else { return server.listen.host }
    let ranges = server.exports.flatMap(\.clients).flatMap(\.host.ranges)
    func distance(_ address: IPAddress) -> UInt128 {
      ranges.filter { $0.network.isIPv4 == address.isIPv4 }
        .map { $0.contains(address) ? 0 : $0.network.number ^ address.number }.min() ?? .max
    }
    let usable = addresses.filter { $0.isIPv4 || server.listen.host.contains(":") }
    return usable.min { distance($0) < distance($1) }?.description ?? localHostName
  }

  static func joinCommand(_ server: MetadataServerSettings, host: String, key: String) -> String {
    let port = server.advertise?.port ?? server.listen.port
    let endpoint = Endpoint(host, defaultPort: port) ?? Endpoint(host: host, port: port)
    let isPlain = endpoint.port == 2049 && !endpoint.host.contains(":")
    var words = ["p2pnfs", "join", isPlain ? endpoint.host : endpoint.description, "--key", key]
    if server.exports.count == 1, let path = server.exports.first?.pseudo {
      words += ["--export", path, "--mount", "/mnt/\(path.split(separator: "/").last ?? "p2pnfs")"]
    }
    return words.map(\.shellWord).joined(separator: " ")
  }

  /// Checks an export and returns what peers can serve of it, without waiting for a filer.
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
    let isFiler = type?.hasPrefix("nfs") == true
    return TreeSample(of: export, isFiler: isFiler, timeLimit: timeLimit).lines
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
      if address.hasSuffix(":\(port)") { return }
    } else if ServiceUnit.mds.isAvailable, try await ServiceUnit.mds.query("is-active") {
      return
    }
    do {
      let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
        .bind(host: server.listen.host, port: port).get()
      try await listener.close()
    } catch let error as IOError where error.errnoCode == EADDRINUSE {
      let kernelPorts = (try? PrivateFile.read("/proc/fs/nfsd/portlist")) ?? ""
      let cause =
        kernelPorts.contains(" \(port)\n")
        ? "the kernel's NFS server is using port \(port). To replace it, convert its exports with "
          + "'p2pnfs config import' and run 'systemctl disable --now nfs-server'."
        : "another program is using port \(port); 'ss -ltnp sport = :\(port)' names it."
      throw SetupError(cause + " To run both, choose another port (--port, or the key 'listen').")
    } catch {
      throw SetupError("cannot listen on \(server.listen): \(error); check the key 'listen'")
    }
  }
}

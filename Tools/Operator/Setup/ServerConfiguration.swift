import Exports
import Glibc
import Settings

/// A minimal configuration file for a metadata server.
public struct ServerConfiguration: Sendable {
  struct Client: Hashable, Sendable {
    var host: String
    /// The values that are not at their defaults, in YAML.
    var options: [String: String]
  }

  struct Export: Sendable {
    var path: String
    var clients: [Client]
    /// Further `key: value` lines.
    var options: [String] = []
    /// The server that has `path`; nil if it is local.
    var filer: FilerSettings?

    /// The lines that say where the files are, without indentation.
    fileprivate var location: [String] {
      guard let filer else { return ["path: \(path.yamlScalar)"] }
      let lines: [String] = FilerKeys.lines(
        source: filer.source.yamlScalar, version: filer.version?.rawValue,
        port: filer.port.map { "\($0)" })
      // Linux follows no referral at the root of the namespace.
      return filer.path == "/" && !filer.isFollowed ? lines + ["pseudo: /filer"] : lines
    }
  }

  var exports: [Export]
  var port: Int
  /// The only address to listen on; nil for all.
  var address: IPAddress?
  /// The exports file that all exports follow instead of listing their clients.
  public var clientsFile: String?
  /// Whether there is a read-only token for the dashboard.
  var hasReadToken = false

  /// The contents of the file.
  public var text: String {
    var lines = ["# 'p2pnfs config example mds --all' describes every key.", "role: mds"]
    let hosts = exports.flatMap(\.clients).map(\.host)
    let ipv6 = hosts.compactMap { CIDR($0) }.filter { !$0.network.isIPv4 }
    let followsIPv6 = exports.compactMap(\.filer).filter(\.isFollowed)
      .contains { LocalHost.resolve($0.host).contains { !$0.isIPv4 } }
    if let address {
      lines.append("listen: \(Endpoint(host: "\(address)", port: port).description.yamlScalar)")
    } else if !hosts.isEmpty && ipv6.count == hosts.count || followsIPv6
      || ipv6.contains(where: { $0.prefixLength > 0 })
    {
      lines.append("listen: \"[::]:\(port)\"")
    } else if port != 2049 {
      lines.append("listen: 0.0.0.0:\(port)")
    }
    lines += ["state_dir: /var/lib/p2pnfs", "exports:"]
    for export in exports {
      lines.append("  - " + export.location.joined(separator: "\n    "))
      defer { lines += export.options.map { "    " + $0 } }
      if export.filer?.isFollowed == true { continue }
      if let clientsFile {
        lines.append("    clients_from: \(clientsFile.yamlScalar)")
        continue
      }
      let common = (export.clients.first?.options ?? [:]).filter { key, value in
        export.clients.allSatisfy { $0.options[key] == value }
      }
      let clients = export.clients.map { client -> String in
        let own = client.options.filter { common[$0.key] == nil }.map { ", \($0): \($1)" }.sorted()
        let host = client.host.yamlScalar
        return own.isEmpty ? host : "{host: \(host)\(own.joined())}"
      }
      lines += common.merging(["access": "ro"]) { own, _ in own }.map { "    \($0): \($1)" }
        .sorted()
      lines +=
        clients.contains { $0.hasPrefix("{") }
        ? ["    clients:"] + clients.map { "      - " + $0 }
        : ["    clients: [\(clients.joined(separator: ", "))]"]
    }
    lines += ["gossip:", "  key_file: \(LocalHost.keyFile)"]
    lines += ["admin:", "  token_file: /etc/p2pnfs/admin-token"]
    if hasReadToken { lines.append("  read_token_file: /etc/p2pnfs/read-token") }
    return lines.joined(separator: "\n") + "\n"
  }

  /// Makes all exports follow the file from which they were imported.
  /// - Throws: if the MDS would not accept that file.
  public mutating func follow(_ file: String) throws {
    let path = file.hasPrefix("/") ? file : LocalHost.canonical(file)
    var status = stat()
    guard !path.hasPrefix("/dev/"), stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG
    else {
      throw SetupError("the MDS follows \(file), so it must be a regular file; save it first")
    }
    _ = try ExportsFile.followed(path)
    clientsFile = path
  }

  /// Parses `text` as the daemon would.
  /// - Throws: `ConfigurationError`.
  public func settings() throws -> NodeSettings {
    try NodeSettings.read(Array(text.utf8), file: "the new configuration")
  }

  /// Connects to the filers, and pins each to a version of NFS, because filehandles differ between
  /// versions. A version that `current` has pinned is kept, unless another one is asked for.
  /// - Throws: ``SetupError`` if a filer cannot be served.
  mutating func pinVersions(keeping current: [ExportSettings]) throws {
    for index in exports.indices {
      guard var filer = exports[index].filer else { continue }
      filer.version = filer.version ?? current.first { $0.path == filer.source }?.filer?.version
      do {
        exports[index].filer?.version = try FilerProbe.bestVersion(for: filer)
      } catch {
        throw SetupError("cannot serve \(filer.source): \(error). Nothing was changed.")
      }
    }
  }

  /// Writes the file, unless it already has these settings.
  /// - Parameter force: whether a file with other settings is replaced, after saving `PATH.bak`.
  /// - Returns: whether the file was written.
  /// - Throws: ``SetupError`` with the differences, or the reason why writing failed.
  public func write(to path: String, force: Bool) throws -> Bool {
    if let status = LocalHost.status(of: path), status.st_mode & S_IFMT != S_IFREG {
      throw SetupError("\(path) is not a regular file; choose another path")
    }
    guard try LocalHost.needsWriting(path, for: settings(), force: force) else { return false }
    return try LocalHost.write(text, to: path)
  }
}

extension ServerConfiguration {
  /// Creates a configuration with all exports of a filer.
  public init(following filer: FilerSettings) {
    self.init(exports: [Export(path: "/", clients: [], filer: filer)], port: 2049)
  }

  /// Creates a configuration with one export.
  /// - Parameter directory: a local directory; it is ignored if there is a `filer`.
  /// - Parameter flavors: the values of `sec`, separated by commas or colons.
  /// - Parameter clients: addresses or ranges. Each element may be a comma-separated list.
  /// - Throws: ``SetupError`` if a relative path does not exist or a range is malformed.
  public init(
    directory: String, filer: FilerSettings? = nil, clients: [String], isWritable: Bool,
    flavors: String? = nil
  ) throws {
    let path =
      filer?.path ?? (directory.hasPrefix("/") ? directory : LocalHost.canonical(directory))
    guard path.hasPrefix("/") else {
      throw SetupError("'\(path)' does not exist; create it first, or name a filer as HOST:/PATH")
    }
    var export = Export(path: path.normalizedPath, clients: [], filer: filer)
    for word in clients.joined(separator: ",").split(whereSeparator: { ", ".contains($0) }) {
      guard let range = CIDR(String(word)) else {
        let example = CIDR(masking: String(word))?.description ?? "10.0.0.0/24"
        throw SetupError("'\(word)' is not an address or a range such as \(example)")
      }
      export.clients.append(Client(host: "\(range)", options: isWritable ? ["access": "rw"] : [:]))
    }
    if let names = flavors?.split(whereSeparator: { ",:".contains($0) }) {
      let list = names.map { String($0).yamlScalar }.joined(separator: ", ")
      export.options.append("sec: [\(list)]")
    }
    self.init(exports: [export], port: 2049)
  }
}

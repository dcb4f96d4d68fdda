import Glibc
import Settings

/// A minimal configuration file for a metadata server.
public struct ServerConfiguration: Sendable {
  struct Export: Sendable {
    var path: String
    var clients: [(range: CIDR, isWritable: Bool)]
    /// Further `key: value` lines.
    var options: [String] = []
  }

  var exports: [Export]
  var port: Int
  /// The filer to mount at the export's path.
  var filer: FilerMount?

  /// The contents of the file.
  public var text: String {
    var lines = ["# 'p2pnfs config example mds --all' describes every key.", "role: mds"]
    // The client '*' is imported with ::/0, which does not mean that the site uses IPv6.
    let ranges = exports.flatMap { $0.clients }.map { $0.range }
    let ipv6 = ranges.filter { !$0.network.isIPv4 }
    if ipv6.count == ranges.count || ipv6.contains(where: { $0.prefixLength > 0 }) {
      lines.append("listen: \"[::]:\(port)\"")
    } else if port != 2049 {
      lines.append("listen: 0.0.0.0:\(port)")
    }
    lines += ["state_dir: /var/lib/p2pnfs", "exports:"]
    for export in exports {
      let allWrite = export.clients.allSatisfy { $0.isWritable }
      let clients = export.clients.map { client -> String in
        let range = client.range.description.yamlScalar
        return client.isWritable && !allWrite ? "{cidr: \(range), access: rw}" : range
      }
      lines.append("  - path: \(export.path.yamlScalar)")
      lines.append("    access: \(allWrite ? "rw" : "ro")")
      lines.append("    clients: [\(clients.joined(separator: ", "))]")
      lines += export.options.map { "    " + $0 }
    }
    lines += ["gossip:", "  key_file: \(LocalHost.keyFile)"]
    lines += ["admin:", "  token_file: /etc/p2pnfs/admin-token"]
    return lines.joined(separator: "\n") + "\n"
  }

  /// Parses `text` as the daemon would.
  /// - Throws: `ConfigurationError`.
  public func settings() throws -> NodeSettings {
    try NodeSettings.read(Array(text.utf8), file: "the new configuration")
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
  /// Creates a configuration with one export.
  /// - Parameter directory: a local directory, or a filer's export as `HOST:/PATH`.
  /// - Parameter flavors: the values of `sec`, separated by commas or colons.
  /// - Parameter mountOptions: further options for the mount of a filer, separated by commas.
  /// - Parameter clients: addresses or ranges. Each element may be a comma-separated list.
  /// - Throws: ``SetupError`` if a relative path does not exist or a range is malformed.
  public init(
    directory: String, clients: [String], isWritable: Bool, flavors: String? = nil,
    mountOptions: String? = nil
  ) throws {
    let filer = FilerMount(directory, options: mountOptions)
    guard filer != nil || mountOptions == nil else {
      throw SetupError("--mount-options needs a filer's export, such as filer:/data")
    }
    let directory = filer?.directory ?? directory
    let path = directory.hasPrefix("/") ? directory : LocalHost.canonical(directory)
    guard path.hasPrefix("/") else {
      throw SetupError("'\(path)' does not exist; create it first, or name a filer as HOST:/PATH")
    }
    var export = Export(path: path.normalizedPath, clients: [])
    if let filer {
      export.options = ["pseudo: \(filer.pseudo.yamlScalar)", "mountpoint: \(path.yamlScalar)"]
    }
    for word in clients.joined(separator: ",").split(whereSeparator: { ", ".contains($0) }) {
      guard let range = CIDR(String(word)) else {
        let example = CIDR(masking: String(word))?.description ?? "10.0.0.0/24"
        throw SetupError("'\(word)' is not an address or a range such as \(example)")
      }
      export.clients.append((range, isWritable))
    }
    if let names = flavors?.split(whereSeparator: { ",:".contains($0) }) {
      let list = names.map { String($0).yamlScalar }.joined(separator: ", ")
      export.options.append("sec: [\(list)]")
    }
    self.init(exports: [export], port: 2049, filer: filer)
  }
}

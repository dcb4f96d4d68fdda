import ClusterRPC
import Glibc
import NodeIdentity
import Settings
import Support

/// A line of fstab(5).
struct MountEntry: Equatable, Codable {
  var source: String
  var directory: String
  var options: String
  var type = "nfs4"

  static func parse(_ table: String) -> [MountEntry] {
    // libmount skips a line if anything but numbers follows the options, such as a comment. systemd
    // mounts such a line, so libmount gets only the first four fields.
    let lines: [String] = table.lines.map { line in
      let fields = line.utf8.split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") }
      return fields.prefix(4).map { String(Substring($0)) }.joined(separator: " ") + "\n"
    }
    return MountTableRow.parse(lines.joined()).map { row in
      MountEntry(
        source: row.source, directory: row.target.normalizedPath,
        options: row.options ?? "defaults", type: row.type)
    }
  }
}

extension MountEntry {
  static let table = "/etc/fstab"
  static let kernelTable = "/proc/self/mounts"
  static let ordering = "x-systemd.after=p2pnfs-peer.service"
  /// Marks the lines that `join` has added. mount(8) ignores options that begin with `x-`.
  static let marker = "x-p2pnfs.added"

  /// Marks an `ro` that `join` has added, and may therefore remove.
  static let readOnlyMarker = "x-p2pnfs.ro"

  static var hasHelper: Bool {
    ["/sbin", "/usr/sbin"].contains { LocalHost.exists($0 + "/mount.nfs4") }
  }

  static func all(in file: String = table) throws -> [MountEntry] {
    parse(try PrivateFile.read(file) ?? "")
  }

  /// Returns the last entry for a mount point in a file.
  static func find(_ directory: String, in file: String) throws -> MountEntry? {
    try all(in: file).last { $0.directory == directory }
  }

  /// The entry that docs/deploy/mounting.md recommends.
  init(server: Endpoint, export: String, directory: String) {
    let host = server.host.contains(":") ? "[\(server.host)]" : server.host
    self.init(
      source: "\(host):\(export.normalizedPath)", directory: directory.normalizedPath,
      options: "nosuid,nodev,noatime," + Self.ordering
        + (server.port == 2049 ? "" : ",port=\(server.port)"))
  }

  /// Adds `ro` if this host may not write to any export that the mount shows.
  mutating func restrict(to exports: [ClientStatus.Export]) {
    if !exports.isEmpty, !exports.contains(where: \.isWritable) {
      options = "ro,\(options),\(Self.readOnlyMarker)"
    }
  }

  func option(_ name: String) -> String? {
    options.split(separator: ",").last { $0.hasPrefix(name + "=") }
      .map { String($0.dropFirst(name.count + 1)) }
  }

  /// The option `nconnect`.
  var connections: Int {
    get { option("nconnect").flatMap { Int($0) } ?? 1 }
    set {
      guard newValue != connections else { return }
      options = options(without: "nconnect") + (newValue > 1 ? ",nconnect=\(newValue)" : "")
    }
  }

  private var port: Int { option("port").flatMap { $0 == "0" ? nil : Int($0) } ?? 2049 }

  /// The server of an NFS mount; nil for other types.
  var server: Endpoint? {
    guard type == "nfs" || type == "nfs4" else { return nil }
    return Endpoint(host: option("addr") ?? host, port: port)
  }

  /// The host in the source, without brackets.
  var host: String { String(source.prefix { $0 != "/" }.dropLast().filter { !"[]".contains($0) }) }

  /// The path at the server.
  var export: String { String(source.drop { $0 != "/" }) }

  /// The entry that makes a mount of the kernel's table again, from another server.
  func moved(to server: Endpoint) -> MountEntry {
    var entry = MountEntry(server: server, export: export, directory: directory)
    entry.options = options(without: "addr", "clientaddr", "port", "proto") + ",port=\(server.port)"
    return entry
  }

  /// A line that `join` has added, with another server.
  func redirected(to server: Endpoint?) -> MountEntry {
    guard let server, server != self.server else { return self }
    var entry = self
    entry.source = MountEntry(server: server, export: export, directory: directory).source
    entry.options = options(without: "port")
    if server.port != 2049 {
      entry.options.replace(Self.marker, with: "port=\(server.port)," + Self.marker)
    }
    return entry
  }

  func options(without names: String...) -> String {
    let kept = options.split(separator: ",").filter { option in
      !names.contains { option == $0 || option.hasPrefix($0 + "=") }
    }
    return kept.isEmpty ? "defaults" : kept.joined(separator: ",")
  }

  func has(_ option: String) -> Bool { options.split(separator: ",").contains { $0 == option } }

  /// Whether the source is the loopback address of a peer.
  var namesPeer: Bool { source.hasPrefix("127.80.") }

  var isAdded: Bool { has(Self.marker) }

  /// Whether the entry demands a version of NFS that p2pnfs does not serve.
  var hasOldVersion: Bool {
    ["2", "3", "4.0"].contains(option("vers") ?? option("nfsvers")) || option("minorversion") == "0"
  }

  var versionAdvice: String {
    "the line for \(directory) in \(Self.table) asks for a version of NFS that p2pnfs does not "
      + "serve; change it to vers=4.2"
  }

  var line: String { "\(source.fstabField) \(directory.fstabField) \(type) \(options) 0 0" }

  /// What is mounted on the directory.
  var present: MountEntry? {
    let mounts = KernelMount.all(of: "self").map(\.entry)
    func top(_ path: String) -> MountEntry? { mounts.last { $0.directory == path } }
    // Resolving a mount point blocks if its server is down.
    return (top(directory) ?? top(LocalHost.canonical(directory)))
      .flatMap { $0.type == "autofs" ? nil : $0 }
  }

  /// Whether the server does not know this mount's filehandles, or does not reply.
  var isStale: Bool {
    get async {
      let script = #"exec timeout -s KILL 10 stat --file-system "$0" >/dev/null 2>&1"#
      return (try? await LocalHost.run("sh", ["-c", script, directory])) != true
    }
  }

  /// - Returns: whether it succeeded.
  func mount() async throws -> Bool {
    // Looking at the directory triggers an automount.
    if has("x-systemd.automount"), await !isStale, present != nil { return true }
    guard try await LocalHost.run("mount", ["-t", type, "-o", options, source, directory]) else {
      return false
    }
    LocalHost.report("Mounted \(source) on \(directory)")
    return true
  }

  /// Removes the topmost mount from the directory.
  /// - Returns: false if it is busy.
  func unmount() async throws -> Bool {
    func mounts() -> [String] {
      KernelMount.all(of: "self")
        .filter { $0.entry.directory == directory && $0.entry.type != "autofs" }.map(\.id)
    }
    guard let id = mounts().last else { return true }
    // The kernel detaches the mount first, and then waits for a server that may never reply.
    let command = ["-s", "KILL", "10", "umount", "--no-canonicalize", "-i", directory]
    _ = try await LocalHost.run("timeout", command)
    guard !mounts().contains(id) else { return false }
    LocalHost.report("Unmounted \(directory)")
    return true
  }

  func addToTable() async throws {
    try await Self.editTable { $0 + ($0.lines.last?.isEmpty == true ? "" : "\n") + line + "\n" }
    LocalHost.report("Added \(directory) to \(Self.table)")
  }

  /// Replaces each line that `join` has added, or removes it if `change` returns nil.
  static func changeTable(_ change: (MountEntry) -> MountEntry?) async throws {
    try await editTable { text in
      // The other lines keep their line breaks.
      text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        .map { String(Substring($0)) }
        .compactMap { line -> String? in
          guard let entry = parse(line + "\n").first, entry.isAdded else { return line }
          let changed = change(entry)
          return changed == entry ? line : changed?.line
        }.joined(separator: "\n")
    }
  }

  private static func editTable(_ change: (String) -> String) async throws {
    guard try await LocalHost.edit(table, change), ServiceUnit.peer.isAvailable else { return }
    try await ServiceUnit.systemctl("daemon-reload")
  }
}

import ClusterRPC
import Glibc
import NodeIdentity
import Settings

/// A line of fstab(5).
struct MountEntry: Equatable {
  var source: String
  var directory: String
  var options: String
  var type = "nfs4"

  static func parse(_ table: String) -> [MountEntry] {
    table.split(separator: "\n").compactMap { line in
      let fields = line.split(whereSeparator: \.isWhitespace).map { String($0).octalUnescaped }
      guard fields.count >= 3, !fields[0].hasPrefix("#") else { return nil }
      return MountEntry(
        source: fields[0], directory: fields[1].normalizedPath,
        options: fields.count > 3 ? fields[3] : "defaults", type: fields[2])
    }
  }
}

extension MountEntry {
  static let table = "/etc/fstab"
  static let kernelTable = "/proc/self/mounts"
  static let ordering = "x-systemd.after=p2pnfs-peer.service"

  static var hasHelper: Bool {
    ["/sbin", "/usr/sbin"].contains { LocalHost.exists($0 + "/mount.nfs4") }
  }

  /// Returns the last entry for a mount point in a file.
  static func find(_ directory: String, in file: String) throws -> MountEntry? {
    parse(try PrivateFile.read(file) ?? "").last { $0.directory == directory }
  }

  /// The entry that docs/guides/mounting.md recommends.
  init(server: Endpoint, export: String, directory: String) {
    let host = server.host.contains(":") ? "[\(server.host)]" : server.host
    self.init(
      source: "\(host):\(export.normalizedPath)", directory: directory.normalizedPath,
      options: "nosuid,nodev,noatime," + Self.ordering
        + (server.port == 2049 ? "" : ",port=\(server.port)"))
  }

  /// Adds `ro` if this host may not write to any export that the mount shows.
  mutating func restrict(to exports: [ClientStatus.Export]) {
    if !exports.isEmpty, !exports.contains(where: \.isWritable) { options = "ro," + options }
  }

  private func option(_ name: String) -> String? {
    options.split(separator: ",").last { $0.hasPrefix(name + "=") }
      .map { String($0.dropFirst(name.count + 1)) }
  }

  private var port: Int { option("port").flatMap { $0 == "0" ? nil : Int($0) } ?? 2049 }

  /// The server of an NFS mount; nil for other types.
  var server: Endpoint? {
    guard type == "nfs" || type == "nfs4" else { return nil }
    let host = source.prefix { $0 != "/" }.dropLast().filter { !"[]".contains($0) }
    return Endpoint(host: option("addr") ?? String(host), port: port)
  }

  /// The path at the server.
  var export: String { String(source.drop { $0 != "/" }) }

  /// The entry that makes a mount of the kernel's table again, from another server.
  func moved(to server: Endpoint) -> MountEntry {
    var entry = MountEntry(server: server, export: export, directory: directory)
    let kept = options.split(separator: ",").filter { option in
      !["addr=", "clientaddr=", "port=", "proto="].contains { option.hasPrefix($0) }
    }
    entry.options = kept.joined(separator: ",") + ",port=\(server.port)"
    return entry
  }

  /// The text to append to a table; nil if it has this mount, possibly with other options.
  /// - Throws: if the table mounts something else on the directory.
  func addition(to text: String) throws -> String? {
    guard let existing = Self.parse(text).first(where: { $0.directory == directory }) else {
      let separator = text.isEmpty || text.hasSuffix("\n") ? "" : "\n"
      return "\(separator)\(source.fstabField) \(directory.fstabField) \(type) \(options) 0 0\n"
    }
    guard existing.source == source, existing.port == port else {
      throw SetupError(
        "\(Self.table) already mounts \(existing.source) on \(directory); unmount it and remove "
          + "that line, or choose another --mount")
    }
    return nil
  }

  /// Checks that the mount is possible and would hide nothing.
  func check() throws {
    guard Self.hasHelper else {
      throw SetupError("--mount needs mount.nfs4; install nfs-common (Debian) or nfs-utils (RHEL)")
    }
    guard try addition(to: PrivateFile.read(Self.table) ?? "") != nil else { return }
    guard try !isMounted(), try LocalHost.names(in: directory).isEmpty else {
      throw SetupError("\(directory) is a mount point or is not empty; choose another --mount")
    }
  }

  private func isMounted() throws -> Bool {
    let points = try LocalHost.mountPoints()
    return points.contains(directory) || points.contains(LocalHost.canonical(directory))
  }

  /// Mounts the export and then adds it to the table, so that a failed mount leaves no entry.
  func install(mountsNow: Bool) async throws {
    let text = try addition(to: PrivateFile.read(Self.table) ?? "")
    if try !isMounted() {
      let isNew = !LocalHost.exists(directory)
      try LocalHost.makeDirectory(directory)
      let words = text == nil ? [directory] : ["-t", "nfs4", "-o", options, source, directory]
      if !mountsNow {
        LocalHost.report("When the peer is running: mount \(directory.shellWord)")
      } else if try await LocalHost.run("mount", words) {
        LocalHost.report("Mounted \(source) on \(directory)")
      } else {
        if isNew { rmdir(directory) }
        throw SetupError(
          "the peer is running, but \(source) cannot be mounted. Check --export against the output "
            + "of 'p2pnfs init' on the server, and run 'p2pnfs doctor' to check the NFS client.")
      }
    }
    try await addToTable()
  }

  func addToTable() async throws {
    guard let text = try addition(to: PrivateFile.read(Self.table) ?? "") else { return }
    // Appending preserves the file's owner, mode and security label.
    guard let file = fopen(Self.table, "ae") else { throw SetupError.system("open", Self.table) }
    defer { fclose(file) }
    guard fputs(text, file) >= 0, fflush(file) == 0, fsync(fileno(file)) == 0 else {
      throw SetupError.system("write", Self.table)
    }
    LocalHost.report("Added \(directory) to \(Self.table)")
    if ServiceUnit.peer.isAvailable { try await ServiceUnit.systemctl("daemon-reload") }
  }
}

import AdminAPI
import Settings

/// Moves the exports between the kernel's NFS server and the MDS on the same machine.
///
///                        port 2049              port 2051
///     trial              the kernel's server    the MDS, read-only
///     after takeOver     the MDS                the MDS
///
/// The MDS keeps the trial's port in both states, so the peers that joined there need no change.
public enum Trial {
  static let port = 2051
  /// The file in which the site goes on listing its clients.
  public static let exportsFile = "/etc/exports"
  private static let kernelUnit = "nfs-server"

  /// Whether a path leads to `exportsFile`.
  public static func isExportsFile(_ path: String) -> Bool {
    LocalHost.canonical(path) == LocalHost.canonical(exportsFile)
  }

  /// Replaces the kernel's server. If the MDS does not start, it restores the trial.
  /// - Parameter force: whether to proceed although clients are mounted or the exports differ.
  /// - Throws: ``SetupError``, `ConfigurationError`, or the reason why writing a file failed.
  public static func takeOver(force: Bool) async throws {
    let current = try installed()
    let kernel = KernelServer()
    let next = try ending(current)
    if kernel == nil, next.settings == current.settings {
      try await ServerSetup.activate(next, starts: true)
      return LocalHost.report("p2pnfs has already taken over.")
    }
    try check(clients: kernel?.clients ?? [], differences(next, kernel), force: force)
    if try await hasKernelUnit {
      try await ServiceUnit.systemctl("disable", "--quiet", "--now", kernelUnit)
      LocalHost.report("Stopped and disabled \(kernelUnit). \(exportsFile) is unchanged.")
    }
    do {
      try await ServerSetup.activate(next, starts: true)
    } catch {
      LocalHost.report("The takeover has failed, so it is being undone.")
      try await restore(current, startsKernel: kernel != nil)
      throw error
    }
    LocalHost.report(
      """

      p2pnfs now serves port 2049. Run 'mount -a' on the clients.
      Nodes that have joined need no other change. Their trial mounts stay read-only.
      From now on, change the exports in \(ServerFile.path). Those with 'clients_from' take \
      their clients from that file, without exportfs.
      If configuration management enables \(kernelUnit), change that too.
      'p2pnfs init --switch-back' returns to the kernel's server.
      """)
  }

  /// Returns port 2049 to the kernel's server, and makes the MDS a trial again.
  /// - Parameter force: whether to proceed although clients are mounted or the exports differ.
  /// - Throws: ``SetupError``, `ConfigurationError`, or the reason why writing a file failed.
  public static func switchBack(force: Bool) async throws {
    let current = try installed()
    let before = current.settings
    if before.isTrial, KernelServer() != nil {
      return LocalHost.report("The kernel's server is already running.")
    }
    guard try await hasKernelUnit else {
      throw SetupError("install nfs-kernel-server (Debian) or nfs-utils (RHEL) first")
    }
    let body = (try? await AdminClient(local: before.admin).get("/v1/clients"))?.body ?? []
    let clients = (try? ClientDocument.list(json: body)) ?? []
    if !before.isTrial {
      let mounted = clients.filter { !$0.isPeer && $0.sessions > 0 && $0.leaseSecondsLeft > 0 }
      try check(clients: Set(mounted.map(\.address)), differences(current, nil), force: force)
    }
    let next = try beginning(current)
    try await restore(next, startsKernel: true)
    LocalHost.report(
      """

      The kernel's server serves port 2049 again. Run 'mount -a' on the clients.
      p2pnfs is a read-only trial on port \(next.settings.listen.port), and the nodes that joined \
      on that port need no other change.
      On nodes that joined on port 2049, run 'p2pnfs leave --keep-mounts'.
      """)
  }

  /// Returns a configuration as a trial.
  static func beginning(_ file: ServerFile) throws -> ServerFile {
    let ports = [file.settings.listen.port, file.settings.secondPort ?? port]
    return try file.listening(on: ports.first { $0 != 2049 } ?? port, and: nil, trial: true)
  }

  /// Returns a configuration as it is after the takeover.
  static func ending(_ file: ServerFile) throws -> ServerFile {
    let port = file.settings.listen.port
    return try file.listening(
      on: 2049, and: port == 2049 ? file.settings.secondPort : port, trial: nil)
  }

  /// Describes what clients would gain or lose by a switch between the two servers.
  static func differences(_ file: ServerFile, _ kernel: KernelServer?) -> [String] {
    do {
      let result = try ExportsImport(file: exportsFile, port: 2049)
      // A trial follows the kernel, so it has not noticed a file that the MDS cannot use.
      for path in Set(file.settings.exports.compactMap(\.clientsFile)) where file.settings.isTrial {
        _ = try ExportsFile.followed(path)
      }
      var imported = result.configuration
      imported?.clientsFile = file.settings.exports.compactMap(\.clientsFile).first
      let theirs = try imported.map { try ServerFile($0.text).exportOptions } ?? [:]
      let ours = try ending(file).exportOptions
      var lines = result.notes.filter { $0.kind != .note }.map(\.description)
      // exportfs(8) can add exports that are in no file.
      for path in Set(ours.keys).union(theirs.keys).union(kernel?.paths ?? []).sorted() {
        guard let new = ours[path], let old = theirs[path] else {
          lines.append("\(path) is missing from \(ours[path] == nil ? "mds.yml" : exportsFile)")
          continue
        }
        for key in Set(old.keys).union(new.keys).sorted() where old[key] != new[key] {
          lines.append(
            "\(path): \(key) is \(old[key] ?? "unset") in \(exportsFile), but "
              + "\(new[key] ?? "unset") in mds.yml")
        }
      }
      return lines
    } catch {
      return ["\(error)"]
    }
  }

  private static var hasKernelUnit: Bool {
    get async throws {
      try await LocalHost.run("sh", ["-c", "systemctl cat \(kernelUnit) >/dev/null 2>&1"])
    }
  }

  private static func installed() throws -> ServerFile {
    guard ServiceUnit.mds.isAvailable else {
      throw SetupError("this needs systemd; otherwise set 'listen' and 'trial' in mds.yml yourself")
    }
    return try ServerFile.installed()
  }

  private static func check(clients: Set<String>, _ differences: [String], force: Bool) throws {
    var lines: [String] = []
    if !clients.isEmpty {
      lines.append(
        "these clients must unmount, because the two servers have different filehandles. A mount "
          + "that stays loses its open files and unwritten data. p2pnfs needs NFSv4.1 or 4.2; "
          + "'p2pnfs doctor' on a client lists what does not use them.")
      lines += clients.sorted().map { "  " + $0 }
    }
    if !differences.isEmpty {
      lines.append("the two servers' exports differ. Edit \(exportsFile) or \(ServerFile.path):")
      lines += differences.map { "  " + $0 }
    }
    guard !lines.isEmpty else { return }
    let text = lines.joined(separator: "\n")
    guard force else { throw SetupError(text + "\nNothing was changed. --force switches anyway.") }
    LocalHost.report("Warning: " + text)
  }

  /// Starts the kernel's server before the MDS, so that it does not depend on the MDS's start.
  private static func restore(_ file: ServerFile, startsKernel: Bool) async throws {
    try await ServiceUnit.systemctl("stop", ServiceUnit.mds.name)
    if startsKernel {
      try await ServiceUnit.systemctl("enable", "--quiet", kernelUnit)
      _ = try await LocalHost.run("systemctl", ["restart", kernelUnit])
    }
    try await ServerSetup.activate(file, starts: true)
    guard !startsKernel || KernelServer() != nil else {
      throw SetupError(
        "\(kernelUnit) did not start, so port 2049 is closed. See 'journalctl -u \(kernelUnit)', "
          + "or run 'p2pnfs init --take-over'.")
    }
  }
}

extension ServerFile {
  /// The options of each exported directory, except those that concern only peers.
  fileprivate var exportOptions: [String: [String: String]] {
    var options: [String: [String: String]] = [:]
    for (name, value) in values.sorted(by: <) where name.hasPrefix("exports[") {
      let parts = name.dropFirst("exports[".count).split(separator: "].", maxSplits: 1)
      guard let index = Int(parts[0]), !parts[1].hasPrefix("serve.") else { continue }
      options[settings.exports[index].path, default: [:]][String(parts[1])] = value
    }
    return options
  }
}

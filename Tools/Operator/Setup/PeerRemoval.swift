import AdminAPI
import ClusterRPC
import Glibc
import NIOPosix
import NodeIdentity
import Settings
import Support

/// Undoes ``PeerSetup``, and prints each step on standard output.
///
/// The configuration is removed last, so that a run that was interrupted can be repeated.
public struct PeerRemoval: Sendable {
  /// Lists the mounts to make again, from the first unmount until the node has left.
  static let progressFile = "/run/p2pnfs-leave"
  private static let restrictions = ["ro", "noexec", "nosuid", "nodev"]

  private let unit = ServiceUnit.peer
  private let mounts: ClusterMounts
  private let peer: PeerSettings
  private let keepsMounts: Bool

  /// Returns nil if this machine has no peer's configuration.
  /// - Parameter keepsMounts: whether the mounts that `join` has added stay, as the site's own do.
  /// - Throws: ``SetupError`` or `ConfigurationError`.
  public init?(keepsMounts: Bool) async throws {
    guard PeerSetup.hasJoined else { return nil }
    try PeerSetup.checkMachine()
    guard case .peer(let peer) = try PeerSetup.settingsInUse() else {
      throw SetupError("\(PeerSetup.configurationFile) must have 'role: peer'")
    }
    self.peer = peer
    self.keepsMounts = keepsMounts
    // The caller's PATH may have a directory on a mount that does not respond.
    setenv("PATH", "/usr/sbin:/usr/bin:/sbin:/bin", 1)
    mounts = await ClusterMounts(includesMDS: true).withoutOtherServers()
  }

  /// - Parameter force: whether to unmount even if a daemon is down, which loses unwritten data.
  /// - Throws: ``SetupError``, or the reason why writing a file failed.
  public func run(force: Bool) async throws {
    let busy = mounts.describe(onlyBusy: true).map { "  \($0)\n" }.joined()
    guard busy.isEmpty else {
      throw SetupError(
        "these mounts are busy:\n\(busy)Nothing was changed. Stop their users, and try again.")
    }
    if !force, let remote = await ClusterMounts.describeRemote() {
      throw SetupError("the peer serves \(remote). Nothing was changed. Unmount, or add --force.")
    }
    let table = try MountEntry.all()
    let directories = keepsMounts ? [] : table.filter(\.isAdded).map(\.directory)
    if let dependent = table.first(where: {
      $0.source.hasPrefix("/") && directories.contains(where: $0.source.isWithin)
    }) {
      throw SetupError(
        "\(MountEntry.table) mounts \(dependent.directory) from \(dependent.source), which would "
          + "no longer exist. Nothing was changed. Remove that line, or add --keep-mounts.")
    }
    if !unit.isAvailable, (try? await AdminClient(local: peer.admin).get("/readyz")) != nil {
      throw SetupError("systemd does not run this peer. Unmount, stop p2pnfsd, and try again.")
    }
    var servers: [ServerKind: Endpoint] = [:]
    for server in peer.mds where servers[.mds] == nil {
      servers[await ServerKind(at: server)] = server
    }
    let server = servers[.mds]
    let replacement = server == nil ? servers[.other] : nil
    guard server != nil || replacement != nil || !keepsMounts || force else {
      throw SetupError(
        "the metadata server does not reply, so nothing can be mounted from it. Nothing was "
          + "changed. Start it, or add --force.")
    }

    if let replacement {
      LocalHost.report("Another NFS server has replaced p2pnfs at \(replacement).")
    }
    // Waiting saves no data if the MDS is gone for good, or if nothing can have been written.
    let isReadOnly = mounts.local.allSatisfy { $0.entry.has("ro") }
    let force = force || replacement != nil || server == nil && isReadOnly
    if !force, !mounts.devices.isEmpty {
      // Only a running peer lets the kernel write its data, and return its state to the MDS.
      var canWrite = server != nil
      if canWrite, unit.isAvailable, !ClusterMounts(includesMDS: false).devices.isEmpty {
        // A start would wait behind a stop, which waits for these mounts.
        let interrupt = "systemctl kill --kill-who main --signal INT \(unit.name) 2>/dev/null"
        let script = "[ $(systemctl is-active \(unit.name)) != deactivating ] || " + interrupt
        _ = try await LocalHost.run("sh", ["-c", script])
        canWrite = try await LocalHost.run("systemctl", ["start", unit.name])
      }
      guard canWrite else {
        throw SetupError(
          "the \(server == nil ? "metadata server" : "peer") is down, so any data that the mounts "
            + "have not written would be lost. Nothing was changed. Start it, or add --force.")
      }
    }

    try await Adoption.remove(force: force)
    let successor = server ?? replacement ?? peer.mds[0]
    var entries = try mountsToRestore(from: successor)
    // Until the lease of an abandoned mount ends, the MDS would refer the new one to the peer.
    let referred = force ? ClusterMounts(includesMDS: false).local.map(\.entry.directory) : []
    for index in entries.indices where referred.contains(entries[index].directory) {
      // An export at the root is never referred.
      if entries[index].namesPeer || entries[index].export == "/" { continue }
      guard let source = entries[index].server, await ServerKind(at: source) == .mds else {
        continue
      }
      entries[index].source.replace(":/", with: ":/.direct/", maxReplacements: 1)
    }
    let interrupted = try MountEntry.all(in: Self.progressFile)
    entries = interrupted + entries.filter { !interrupted.map(\.directory).contains($0.directory) }
    let kept = entries.filter { !directories.contains(where: $0.directory.isWithin) }
      .map { $0.namesPeer ? $0.redirected(to: successor) : $0 }
    try PrivateFile.write(kept.map { $0.line + "\n" }.joined(), to: Self.progressFile)
    do {
      try await unmount(force: force)
    } catch {
      _ = try await mount(entries)
      unlink(Self.progressFile)
      throw error
    }
    try await updateTable(for: successor)
    if unit.isAvailable {
      try await ServiceUnit.systemctl("disable", "--quiet", "--now", unit.name)
      try await ServiceUnit.systemctl("stop", "p2pnfs-port", "p2pnfs-watchdog")
      if try await unit.query("is-failed") {
        try await ServiceUnit.systemctl("reset-failed", unit.name)
      }
      LocalHost.report("Stopped and disabled \(unit.name)")
    }
    await endIdentity(at: server)
    try await removeRules()
    let failed = try await mount(kept)
    try await removeFiles()
    unlink(Self.progressFile)
    LocalHost.report("This node has left the cluster.")
    guard failed.isEmpty else {
      throw SetupError("cannot mount \(failed.joined(separator: ", ")); see the messages above")
    }
  }

  /// The present mounts, except those that the kernel or an automounter makes again by itself.
  private func mountsToRestore(from server: Endpoint) throws -> [MountEntry] {
    let table = KernelMount.all(of: "self")
    return try mounts.local.compactMap { mount in
      let parent = table.first { $0.id == mount.parent }?.entry
      if parent?.type == "autofs" { return nil }
      let listed = try MountEntry.find(mount.entry.directory, in: MountEntry.table)
      // The line may name another address or port of the server, or be a bind mount.
      if var listed,
        listed.has("bind") || mounts.contains(listed)
          || listed.server != nil && listed.export.normalizedPath == mount.entry.export
      {
        for option in Self.restrictions where mount.entry.has(option) {
          listed.options += ",\(option)"
        }
        return listed
      }
      // The kernel's own submounts have no more restrictions than their parents.
      if let parent, mounts.contains(parent),
        Self.restrictions.filter(mount.entry.has).allSatisfy(parent.has)
      {
        let below = mount.entry.directory.dropFirst(parent.directory.count)
        if (parent.export + below).normalizedPath == mount.entry.export { return nil }
      }
      return mount.entry.moved(to: server)
    }
  }

  private func unmount(force: Bool) async throws {
    for mount in mounts.local.reversed() {
      let directory = mount.entry.directory
      guard try await mount.entry.unmount() else {
        throw SetupError("\(directory) is busy, so this node stays in the cluster")
      }
    }
    let deadline = ContinuousClock.now + .seconds(10)
    while !force, !mounts.devices.isEmpty {
      guard .now < deadline else {
        let users = mounts.describe().joined(separator: "\n  ")
        throw SetupError(
          "this node stays in the cluster unless you add --force, because of:\n  \(users)")
      }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// Makes the mounts that do not exist, and returns the directories of those that failed.
  private func mount(_ entries: [MountEntry]) async throws -> [String] {
    var failed: [String] = []
    let files = entries.filter { $0.present == nil && LocalHost.isFile($0.directory) }
    let binds = entries.filter { $0.has("bind") || files.contains($0) }
    for var entry in entries.filter({ !binds.contains($0) }) + binds where entry.present == nil {
      if let server = entry.server, await ServerKind(at: server) == .unavailable {
        LocalHost.report("Warning: \(server) is down. Mount this when it is back: \(entry.line)")
        continue
      }
      // NFS mounts only directories, so a single file comes from a mount that contains it.
      if files.contains(entry), !entry.has("bind"),
        let whole = entries.first(where: { !binds.contains($0) && entry.export.isWithin($0.export) }
        )
      {
        entry.source = whole.directory + "/" + entry.export.dropFirst(whole.export.count)
        entry.type = "none"
        entry.options = (["bind"] + Self.restrictions.filter(entry.has)).joined(separator: ",")
      }
      if try await !entry.mount() { failed.append(entry.directory) }
    }
    return failed
  }

  private func updateTable(for server: Endpoint) async throws {
    for entry in try MountEntry.all() where entry.isAdded && !keepsMounts {
      LocalHost.report("Removing from \(MountEntry.table): \(entry.line)")
      if unit.isAvailable, entry.has("x-systemd.automount") {
        let automount = entry.directory.unitInstance + ".automount"
        _ = try await LocalHost.run("systemctl", ["stop", automount])
      }
    }
    try await MountEntry.changeTable { entry in
      var kept = entry.namesPeer ? entry.redirected(to: server) : entry
      kept.options = kept.options(
        without: MountEntry.ordering, MountEntry.marker, MountEntry.readOnlyMarker)
      return keepsMounts ? kept : nil
    }
  }

  /// A node must be able to leave a cluster that is gone, so a failure is only reported.
  private func endIdentity(at server: Endpoint?) async {
    guard let identity = PeerSetup.identity(of: peer),
      let member = identity.issued?.certificate.member
    else { return }
    do {
      guard let server else { throw SetupError("it does not reply") }
      try await JoinClient(
        host: server.host, port: server.port, keys: [], group: MultiThreadedEventLoopGroup.singleton
      ).leave(as: identity)
      LocalHost.report("The metadata server has forgotten \(member.name).")
    } catch {
      LocalHost.report(
        "The metadata server could not be told: \(error). Run this on it later:\n"
          + "  p2pnfs peers forget \(member.id)")
    }
  }

  private func removeRules() async throws {
    if mounts.devices.isEmpty {
      _ = try await LocalHost.run(
        "sh", ["-c", "/usr/sbin/nft delete table inet p2pnfs 2>/dev/null"])
    } else {
      LocalHost.report(
        "Warning: the kernel could not finish unmounting, and any data that it has not written "
          + "is lost. Port 2049 stays protected until the next reboot.")
    }
    try Self.remove("/etc/udev/rules.d/99-p2pnfs-read-ahead.rules")
    _ = try await LocalHost.run("sh", ["-c", "udevadm control --reload 2>/dev/null"])
  }

  /// Deletes the peer's files from one of its directories.
  static func empty(_ path: String) async throws {
    // A directory of another owner may hold other files too.
    guard let owner = getpwnam("p2pnfs")?.pointee.pw_uid,
      LocalHost.status(of: path)?.st_uid == owner
    else { return }
    let words = [path + "/", "-xdev", "-mindepth", "1", "-user", "p2pnfs", "-delete"]
    if try await LocalHost.run("find", words) { LocalHost.report("Emptied \(path)") }
  }

  private func removeFiles() async throws {
    for path in [peer.cache.path, PeerSetup.runtimeDirectory] { try await Self.empty(path) }
    try LocalHost.backUp(unit.configurationFile)
    var files = [peer.cache.path + "/identity", unit.dropInFile, unit.configurationFile + ".bak"]
    files.append(MachineKeytab.path)
    if !ServerSetup.isConfigured { files += [LocalHost.keyFile, LocalHost.keyFile + ".bak"] }
    for file in files + [unit.configurationFile] { try Self.remove(file) }
    rmdir(unit.dropInFile.parentPath)
    if unit.isAvailable { try await ServiceUnit.systemctl("daemon-reload") }
  }

  private static func remove(_ path: String) throws {
    if unlink(path) == 0 { return LocalHost.report("Removed \(path)") }
    guard errno == ENOENT || errno == ENOTDIR else { throw SetupError.system("remove", path) }
  }
}

import FilerClients
import Glibc
import NodeIdentity
import Settings
import Terminal

/// Serves a node's own mounts of a filer through p2pnfs, at the same paths, and takes them back.
public enum Adoption {
  static let unit = "p2pnfs-adopt"

  /// The most lines of a plan that have the same origin and result.
  private static let repeatLimit = 5

  static var isActive: Bool { MountHelper.isInstalled || LocalHost.exists(AdoptionFiles.directory) }

  /// Prints what becomes of each NFS mount of this node. It changes nothing here.
  /// - Throws: ``SetupError`` if the MDS follows no filer.
  static func printPlan(server: Endpoint, keys: [[UInt8]]) async throws {
    let link = MDSLink(server: server, keys: keys)
    var reply: RightsCall.Reply?
    for _ in 0..<30 where reply?.isSurveyed != true {
      if reply != nil { try await Task.sleep(for: .seconds(1)) }
      do {
        reply = try await link.report(nil)
      } catch {
        throw SetupError(
          "\(server) cannot adopt mounts (\(error)); upgrade it. Nothing was changed.")
      }
    }
    let rights: RightsFinder.Result = await RightsFinder().find(in: await link.areas)
    guard !rights.areas.isEmpty else {
      throw SetupError(
        "\(server) follows no filer, or has not reached it. Run 'p2pnfs init FILER' there, with "
          + "the filer's name alone. Nothing was changed.")
    }
    var policy = RoutePolicy(
      hosts: rights.hosts, offers: rights.offers(admitting: nil), absence: nil)
    policy.hasKerberos = LocalHost.exists("/etc/krb5.keytab")
    for line in plan(try await SiteMounts.all(), policy) { LocalHost.report(line) }
  }

  static func plan(_ found: [SiteMounts.Found], _ policy: RoutePolicy) -> [String] {
    var filers: [String: String?] = [:]
    let mounts: [AdoptedMount] = found.compactMap { line, _, _ in
      let host: String? = filers[line.host] ?? policy.filer(of: line)
      filers[line.host] = host
      return host.map { AdoptedMount(line: line, host: $0, route: .filer) }
    }
    var reasons: [String: String] = [:]
    for group in AdoptedMount.groups(of: mounts) {
      reasons.merge(policy.reasonsForFiler(in: group)) { $1 }
    }
    var rows: [[String]] = []
    var counts: [[String]: Int] = [:]
    for (line, origin, shown) in found {
      let reason: String? =
        filers[line.host] == .some(nil)
        ? "the MDS does not follow \(line.host)" : reasons[line.directory]
      let result: String = reason.map { "left alone: " + $0 } ?? "adopted"
      counts[[origin, result], default: 0] += 1
      if reason != nil || counts[[origin, result]] ?? 0 <= repeatLimit {
        rows.append([line.directory, shown, origin, result])
      }
    }
    let rest: [String] = counts.filter { $0.key[1] == "adopted" && $0.value > repeatLimit }
      .map {
        "\($0.value - repeatLimit) more mounts in \(TextTable.printable($0.key[0])) are adopted."
      }
      .sorted()
    guard !rows.isEmpty else { return ["This node has no NFS mount yet. Later ones are adopted."] }
    return TextTable.lines([["PATH", "SOURCE", "FROM", "PLAN"]] + rows, alignedRight: []) + rest
  }

  static func check() throws {
    guard MountEntry.hasHelper else {
      throw SetupError("--adopt needs mount.nfs; install nfs-common (Debian) or nfs-utils (RHEL)")
    }
    guard ServiceUnit.peer.isAvailable else {
      throw SetupError("--adopt needs systemd and the package's units. Nothing was changed.")
    }
  }

  /// - Parameter starts: whether the service also starts now.
  static func enable(starts: Bool) async throws {
    try await ServiceUnit.systemctl("enable", "--quiet", unit)
    if starts { try await ServiceUnit.systemctl("restart", unit) }
  }

  /// Waits until each mount has its route or a reason to wait, and prints them.
  /// - Parameter isReady: whether the service has seen what the caller has changed.
  static func printOutcome(when isReady: (AdoptionStatus) -> Bool) async throws {
    for _ in 0..<150 {
      if let status = AdoptionStatus.load(), isReady(status),
        !LocalHost.exists(AdoptionFiles.haste),
        status.paths.allSatisfy({ $0.next == nil || $0.reason != nil })
      {
        break
      }
      try await Task.sleep(for: .milliseconds(200))
    }
    guard let status = AdoptionStatus.load() else {
      throw SetupError("\(unit) is not running. Its log is shown by: journalctl -u \(unit) -n 20")
    }
    for line in status.lines { LocalHost.report(line) }
    if status.paths.contains(where: { $0.next != nil }) {
      LocalHost.report("A waiting path changes when its last program ends; see 'p2pnfs status'.")
    }
  }

  /// Sends this node to the filer or, on an MDS, all nodes. The MDS need not be running.
  /// - Parameters:
  ///   - isOn: false to end a bypass.
  ///   - now: whether this node's busy mounts are exchanged too.
  /// - Throws: ``SetupError`` or `ConfigurationError`.
  public static func bypass(_ isOn: Bool, now: Bool) async throws {
    guard geteuid() == 0 else { throw SetupError("this command must run as root; use sudo") }
    func mark(_ file: String) throws {
      if isOn { return try PrivateFile.write("", to: file) }
      guard unlink(file) == 0 || errno == ENOENT else { throw SetupError.system("remove", file) }
    }
    if ServerSetup.isConfigured, !isActive {
      guard case .mds(let server) = try NodeSettings.load(file: ServerFile.path),
        server.exports.contains(where: { $0.filer?.isFollowed == true })
      else { throw SetupError("this MDS follows no filer, so its nodes have no other way to it") }
      guard !now else { throw SetupError("--now applies to one node; run it there") }
      try mark(RightsCall.bypassFile(in: server.stateDirectory))
      LocalHost.report(
        "All nodes \(isOn ? "go back to the filer" : "return to p2pnfs"), each mount as soon as it "
          + "is idle. 'p2pnfs status' on a node lists those that wait.")
      if server.failover != nil { LocalHost.report("Run this command on the other servers too.") }
      return
    }
    guard isActive else {
      throw SetupError("this node has adopted no mounts; see 'p2pnfs join --help'")
    }
    try mark(AdoptionFiles.bypass)
    try await ServiceUnit.systemctl("start", unit)
    if now {
      LocalHost.report(
        "Warning: a running program keeps its open files and locks on the old mount. It can read "
          + "old data, or wait for its own lock, if it opens the same files again.")
      try PrivateFile.write("", to: AdoptionFiles.haste)
    }
    try await printOutcome { ($0.bypassed == RoutePolicy.nodeBypass) == isOn }
  }

  /// Whether this machine is an MDS on which `bypass` has sent all nodes back to the filer.
  public static var isServerBypassed: Bool {
    guard case .mds(let server) = try? NodeSettings.load(file: ServerFile.path) else {
      return false
    }
    return access(RightsCall.bypassFile(in: server.stateDirectory), F_OK) == 0
  }

  /// The adopted mounts that `remove` must change.
  private static func leftovers(_ policy: RoutePolicy) -> [Exchange] {
    let stacks: [String: MountStack] = MountStack.visible()
    let present = AdoptedMount.load().updated(to: stacks, policy).values.filter {
      $0.endedAt == nil
    }
    return AdoptedMount.groups(of: present).compactMap { group in
      let changes: [AdoptedMount] = group.filter {
        $0.route == .peer || stacks[$0.line.directory]?.ownLayers.count ?? 0 > 1
      }.map { AdoptedMount(line: $0.line, host: $0.host, route: .filer) }
      return changes.isEmpty ? nil : Exchange(group: group, changes: changes, policy: policy)
    }
  }

  /// Restores the system's helper and the direct mounts.
  /// - Parameter force: whether data that the MDS has not taken may be lost.
  static func remove(force: Bool) async throws {
    guard isActive else { return }
    let policy: RoutePolicy = RoutePolicy.load() ?? RoutePolicy()
    func requireIdle() throws {
      for exchange in leftovers(policy) {
        let users: [String] = exchange.users()
        guard users.isEmpty else {
          let line = TextTable.printable(
            "\(exchange.changes[0].line.directory): \(MountUsers.describe(users))")
          throw SetupError(
            "this mount is busy:\n  \(line)\nNothing was changed. Stop its users, and try again.")
        }
        do {
          try exchange.requireNoTriggers(MountStack.visible())
        } catch {
          throw SetupError(
            "\(exchange.changes[0].line.directory): \(error). Nothing was changed. Stop that "
              + "automounter, and try again.")
        }
        do {
          try exchange.flush(MountStack.visible())
        } catch  where !force {
          throw SetupError(
            "\(exchange.changes[0].line.directory): \(error). Nothing was changed. Start the MDS, "
              + "or add --force.")
        } catch {}
      }
    }
    try requireIdle()
    try await ServiceUnit.systemctl("stop", unit)
    do {
      try await AdoptionFiles.exclusively {
        try requireIdle()
        for exchange in leftovers(policy) {
          try await exchange.flatten()
          for mount in exchange.changes {
            LocalHost.report(TextTable.printable("\(mount.line.directory) uses the filer again"))
          }
        }
        try await MountHelper.uninstall()
      }
    } catch {
      try await ServiceUnit.systemctl("start", unit)
      throw error
    }
    try await ServiceUnit.systemctl("disable", "--quiet", unit)
    unlink(AdoptionFiles.bypass)
    Stage.clear()
    rmdir(AdoptionFiles.directory + "/stage")
    for name in try LocalHost.names(in: AdoptionFiles.directory) {
      unlink("\(AdoptionFiles.directory)/\(name)")
    }
    rmdir(AdoptionFiles.directory)
  }
}

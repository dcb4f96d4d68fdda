import ClusterRPC
import NIOPosix
import Telemetry

/// Checks whether the mounts of this machine use pNFS and can reach their data servers. It needs
/// neither a configuration nor the cluster key.
public enum MountCheck {
  /// Maximum number of servers of one kind that are contacted.
  private static let serverLimit = 32

  /// Asks each mounted server about this host and connects to the data servers.
  public static func findings(_ machine: Machine) async -> [Finding] {
    let prober = Prober(group: MultiThreadedEventLoopGroup.singleton)
    let mounts = NFSMount.all(machine)
    let servers = Array(mounts.map(\.server).uniqued().prefix(serverLimit))
    let statuses = await servers.concurrentMap { server -> Result<ClientStatus, ConnectionFault> in
      do throws(ConnectionFault) {
        return .success(try await prober.clientStatus(at: server))
      } catch {
        // A peer that listens everywhere closes the connections to other clusters' mount addresses.
        let isPeer = mounts.contains { $0.server == server && $0.isAtMountAddress }
        if isPeer, error == .notMember, (try? await prober.ping(server)) == nil {
          return .failure(.refused)
        }
        return .failure(error)
      }
    }
    var findings: [Finding] = []
    var offered: [HostPort] = []
    var preferred: Set<HostPort> = []
    for (server, status) in zip(servers, statuses) {
      findings += mounts.filter { $0.server == server }.map { finding(for: $0, status) }
      guard let status = try? status.get() else { continue }
      findings += status.problems.map { finding(for: $0, at: server) }
      findings += mounts.filter { $0.server == server }.compactMap { unreferred($0, status) }
      offered += status.dataServers
      preferred.formUnion(status.dataServers.prefix(1))
    }
    guard mounts.contains(where: { $0.layoutType != nil }) else { return findings }
    let mounted = Set(servers)
    let used = NFSMount.connectedServers(machine).filter { !mounted.contains($0) }.uniqued()
      .prefix(serverLimit)
    let targets = (used + offered).uniqued()
    let faults = await targets.concurrentMap { address -> ConnectionFault? in
      do throws(ConnectionFault) {
        try await prober.ping(address)
        return nil
      } catch {
        return error
      }
    }
    return findings + dataServers(Array(zip(targets, faults)), inUse: preferred.union(used))
  }

  static func finding(for mount: NFSMount, _ status: Result<ClientStatus, ConnectionFault>)
    -> Finding
  {
    switch (status, mount.layoutType) {
    case (.failure(.notMember), _) where mount.isAtMountAddress:
      Finding(.good, "\(mount.name) is served by this node's peer")
    case (.failure(let fault), _) where mount.isAtMountAddress:
      Finding(
        .bad, "\(mount.name) waits for this node's peer, which does not reply: \(fault.text)",
        remedy: "systemctl start p2pnfs-peer; if it has joined a new cluster since, run "
          + "'umount -f -l' and mount again, or reboot")
    case (.failure(.notMember), _):
      Finding(.good, "\(mount.name): \(mount.server) is not a p2pnfs metadata server")
    case (.failure(.wrongKey), _):
      Finding(
        .bad, "\(mount.name): no export of \(mount.server) admits this host",
        remedy: "add this host's address to 'clients' of the export")
    case (.failure(let fault), _):
      Finding(
        .bad, "\(mount.name): the server \(mount.server) does not reply: \(fault.text)",
        remedy: fault.remedy
          ?? "check that the server is running and that firewalls allow TCP to this port")
    case (.success, let layoutType?):
      Finding(.good, "\(mount.name) uses pNFS (\(layoutType))")
    case (.success(let status), nil) where status.offersLayouts:
      Finding(
        .bad, "\(mount.name) does not use pNFS, so all reads go to the metadata server",
        remedy: "modprobe \(KernelCheck.layoutModule), then unmount and mount again")
    case (.success, nil):
      Finding(
        .advice, "\(mount.name) does not use pNFS, because the server offers no layouts",
        remedy: "to read from peers, set 'layouts: files' and gossip.key_file on the server")
    }
  }

  /// The server forgets such mounts when it restarts, so this does not rely on its problems.
  static func unreferred(_ mount: NFSMount, _ status: ClientStatus) -> Finding? {
    let parts = mount.path.split(separator: "/").drop { $0 == ".direct" }
    let export = status.exports(shownAt: parts.joined(separator: "/")).first {
      $0.servesMetadata && parts.starts(with: $0.path.split(separator: "/"))
    }
    guard let export, !mount.usesKerberos else { return nil }
    return Finding(
      .advice, "\(mount.name) sends all lookups and opens to the metadata server, not to a peer",
      remedy: export.path == "/"
        ? "mount it with 'p2pnfs join --mount', because Linux follows no referral at the root"
        : "start this node's peer, then unmount and mount again")
  }

  /// The server lists a wrong key for some seconds after it was corrected. That is no fault here,
  /// because `IdentityCheck` tests the current key.
  private static func finding(for problem: Problem, at server: HostPort) -> Finding {
    guard problem.kind == "wrong_cluster_key" else {
      return Finding(problem, reportedBy: "the server \(server)")
    }
    return Finding(
      .advice, "the server \(server) has recently refused a cluster key from this host",
      remedy: "if the key has been corrected, this notice ends within seconds")
  }

  /// - Parameter inUse: the data servers that this client was sent to, or would be sent to first.
  static func dataServers(
    _ results: [(address: HostPort, fault: ConnectionFault?)], inUse: Set<HostPort>
  ) -> [Finding] {
    let failures = results.compactMap { address, fault -> Finding? in
      guard let fault else { return nil }
      return Finding(
        inUse.contains(address) ? .bad : .advice,
        "the data server \(address) cannot be reached from this client: \(fault.text)",
        remedy: fault.remedy
          ?? "allow TCP from this host to that port, or keep this client away from remote peers "
          + "with 'localities' or placement.max_distance on the metadata server")
    }
    let reached = results.count - failures.count
    return failures + (reached > 0 ? [Finding(.good, "\(reached) data server(s) reply")] : [])
  }
}

extension Finding {
  /// A problem that a daemon lists.
  public init(_ problem: Problem, reportedBy reporter: String) {
    self.init(.bad, "\(reporter) reports: \(problem.headline)", remedy: problem.remedy)
  }
}

extension Sequence where Element: Hashable {
  /// The elements in their order, without repetitions.
  func uniqued() -> [Element] {
    var seen: Set<Element> = []
    return filter { seen.insert($0).inserted }
  }
}

extension Array where Element: Sendable {
  /// Transforms all elements at the same time, so that their timeouts overlap.
  func concurrentMap<Value: Sendable>(
    _ transform: @escaping @Sendable (Element) async -> Value
  ) async -> [Value] {
    let tasks = map { element in Task { await transform(element) } }
    var values: [Value] = []
    for task in tasks { values.append(await task.value) }
    return values
  }
}

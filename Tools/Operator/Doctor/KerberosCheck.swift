import ClusterRPC
import Glibc
import Kerberos
import NIOCore
import NIOPosix
import Settings
import Support
import Telemetry

/// Checks a host's Kerberos set-up. It has no findings at a site that does not use Kerberos.
public enum KerberosCheck {
  /// Whether this host is in Active Directory, and its account there has an `nfs/` principal.
  public static var isServiceOfComputer: Bool {
    let entries = (try? Keytab(path: nil).entries()) ?? []
    return entries.contains(where: \.isComputer)
      && entries.contains { $0.principal.hasPrefix("nfs/") }
  }

  /// Checks the keytab of an MDS. The daemon may be stopped.
  public static func findings(_ server: MetadataServerSettings) -> [Finding] {
    guard server.usesKerberos else { return [] }
    let domain =
      IDMap.domain.map { Finding(.good, "the ID domain is \($0)") }
      ?? Finding(
        .bad, "libnfsidmap cannot be initialized, so no Kerberos user has access",
        remedy: "check the methods under [Translation] in /etc/idmapd.conf")
    let keytab = Keytab(path: server.kerberos.keytab)
    return [serviceKey(in: keytab, host: nil), domain, mapping(keytab)].compactMap { $0 }
  }

  /// Tests the mapping of users with the computer's account, the only one whose name is known.
  /// A failure is only advice, because a domain may give IDs to users but not to computers.
  private static func mapping(_ keytab: Keytab) -> Finding? {
    guard let name = (try? keytab.entries())?.last(where: \.isComputer)?.principal else {
      return nil
    }
    guard let user = try? IDMap.user(ofPrincipal: Array(name.utf8), keytab: keytab) else {
      return Finding(
        .advice, "\(name) maps to no account, so the domain's users may be anonymous too",
        remedy: Problem.Kind.kerberosUserUnknown.remedy)
    }
    return Finding(.good, "the domain's accounts are known: \(name) is user \(user.uid)")
  }

  /// Checks this host as a client, and the keytab of its peer.
  /// - Parameter servers: servers to ask in addition to those that are mounted and the peer's.
  public static func findings(_ machine: Machine, peer: PeerSettings?, servers: [Endpoint]) async
    -> [Finding]
  {
    let mounted = NFSMount.all(machine).map(\.server)
    // One server may be known both by its name and by its address.
    func resolved(_ server: Endpoint) -> HostPort {
      let address = try? SocketAddress.makeAddressResolvingHost(server.host, port: server.port)
      let numeric = HostPort(host: address?.ipAddress ?? server.host, port: server.port)
      return mounted.contains(numeric) ? numeric : HostPort(host: server.host, port: server.port)
    }
    let named = servers.map(resolved)
    let all = Array((named + (peer?.mds ?? []).map(resolved) + mounted).uniqued().prefix(32))
    let statuses = await all.concurrentMap { server in
      try? await Prober(group: MultiThreadedEventLoopGroup.singleton).clientStatus(at: server)
    }
    var findings: [Finding] = []
    for (server, status) in zip(all, statuses) {
      // `MountCheck` lists the problems of the mounted servers.
      if named.contains(server), !mounted.contains(server) {
        findings +=
          status?.problems.map { Finding($0, reportedBy: "the server \(server)") } ?? [
            Finding(
              .bad, "\(server) is unreachable, is not an MDS, or exports nothing to this host",
              remedy: "check the address, the firewall and the export's 'clients'")
          ]
      }
      guard let status, let kerberos = status.kerberos else { continue }
      findings += compare(kerberos, of: server, domain: IDMap.domain, time: EventLog.wallClock())
      if let address = status.dataServers.first?.host, Keytab.hostName(of: address) == nil {
        findings.append(Finding(Problem(.kerberosNoReverseDNS, subject: address)))
      }
    }
    let isOffered = statuses.contains { $0?.kerberos != nil }
    if let peer, isOffered || peer.kerberos.keytab != nil {
      let address = peer.advertise.first.map { "\($0.address)" } ?? peer.listen.host
      findings.append(
        serviceKey(in: Keytab(path: peer.kerberos.keytab), host: Keytab.hostName(of: address)))
    }
    let isMounted = hasKerberosMount(machine)
    guard isOffered || isMounted else { return findings }
    findings += [gssDaemon(machine), machineKey()].compactMap { $0 }
    // Report faults as advice, because this host might need only the exports with `sec=sys`.
    guard !isMounted, servers.isEmpty, !mounted.isEmpty else { return findings }
    return findings.map {
      Finding($0.level == .bad ? .advice : $0.level, $0.text, remedy: $0.remedy)
    }
  }

  static func hasKerberosMount(_ machine: Machine) -> Bool {
    ["/proc/self/mounts", "/etc/fstab"].flatMap { (machine.read($0) ?? "").lines }
      .map { $0.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace) }
      .contains { $0.count > 3 && $0[2].hasPrefix("nfs") && $0[3].contains("sec=krb5") }
  }

  static func gssDaemon(_ machine: Machine) -> Finding {
    let isRunning = machine.list("/proc").contains {
      machine.line("/proc/\($0)/comm") == "rpc.gssd" && machine.line("/proc/\($0)/cmdline") != nil
    }
    guard !isRunning else { return Finding(.good, "rpc.gssd is running") }
    return Finding(
      .bad, "rpc.gssd is not running, so this host cannot authenticate with Kerberos",
      remedy: "systemctl start rpc-gssd; that unit starts only if /etc/krb5.keytab exists")
  }

  static func compare(
    _ server: ClientStatus.Kerberos, of name: HostPort, domain: String?, time: Double
  ) -> [Finding] {
    var problems = server.problems.map { Finding($0, reportedBy: "the server \(name)") }
    if let theirs = server.domain, theirs.lowercased() != domain?.lowercased() {
      let detail = "it has \(domain ?? "none"), and \(name) has \(theirs)"
      problems.append(Finding(Problem(.idDomainMismatch, subject: "this host", detail: detail)))
    }
    if case let skew = abs(server.time - time).rounded(), skew > Double(Keytab.skewLimitSeconds) {
      let detail = "its clock differs from that of \(name) by \(Int(min(skew, 1e15))) s"
      problems.append(Finding(Problem(.kerberosClockSkew, subject: "this host", detail: detail)))
    }
    return problems.isEmpty ? [Finding(.good, "\(name) has the same ID domain and time")] : problems
  }

  private static func serviceKey(in keytab: Keytab, host: String?) -> Finding {
    do throws(Problem) {
      return verify(try keytab.serviceKey(host: host), in: keytab)
    } catch {
      return Finding(error)
    }
  }

  /// - Returns: nil if the keytab exists but only root can read it.
  private static func machineKey() -> Finding? {
    let keytab = Keytab(path: nil)
    let entries = try? keytab.entries()
    if entries == nil, access("\(keytab)", R_OK) != 0, errno == EACCES { return nil }
    // This is the order in which rpc.gssd looks for a key.
    for part in ["$@", "root/", "nfs/", "host/"] {
      let keys = (entries ?? []).filter { $0.principal.contains(part) }
      if let key = keys.max(by: { $0.version < $1.version }) { return verify(key, in: keytab) }
    }
    return Finding(
      .bad,
      "the keytab \(keytab) is missing or has no machine principal, which a Kerberos mount needs",
      remedy: "in kadmin, run 'addprinc -randkey host/HOST' and 'ktadd host/HOST'")
  }

  private static func verify(_ key: Keytab.Entry, in keytab: Keytab) -> Finding {
    let name = "\(keytab): version \(key.version) of \(key.principal)"
    return switch keytab.verify(key) {
    case .current: Finding(.good, "\(name) is accepted by the KDC")
    case .faulty(let problem): Finding(problem)
    case .unreachable(let reason), .unknown(let reason):
      Finding(
        .advice, "\(name) could not be tested: \(reason)",
        remedy: "check that the KDC is reachable and has the principal: kvno \(key.principal)")
    }
  }
}

extension Finding {
  fileprivate init(_ problem: Problem) { self.init(.bad, problem.headline, remedy: problem.remedy) }
}

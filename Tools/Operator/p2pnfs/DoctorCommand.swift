import AdminAPI
import ArgumentParser
import Commands
import Doctor
import FoundationEssentials
import Glibc
import Settings
import Setup
import Telemetry

/// `p2pnfs doctor`
struct DoctorCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "doctor",
    abstract: "Diagnose this machine's client and node setup, and suggest fixes.",
    discussion: """
      On any machine it checks the kernel's NFS client, the layout module and its timeouts, the \
      host name, interfaces and the clock. For each mount it checks the pNFS state, asks the \
      server what it knows about this client, and connects to the data servers.

      On a node it also checks ports, files and capabilities, authenticates to the metadata \
      server, tests TCP and UDP to other members, and has them connect back to this node's \
      advertised addresses. If the daemon is running, its current problems are listed too.

      Where an export uses Kerberos, it checks rpc.gssd, the keytabs, reverse DNS, the ID domain \
      and the clock skew. If a Kerberos mount fails, name its server with --server.

      Faults are marked BAD and printed last. The exit status is 1 if there is one.
      """)

  @Option(
    help: ArgumentHelp(
      "The node's configuration. (default: /etc/p2pnfs/mds.yml and peer.yml, or else the settings "
        + "of the running daemon)", valueName: "FILE"), completion: .file())
  var config: String?

  @OptionGroup var node: NodeOption

  @Option(
    help: ArgumentHelp(
      "Also check this machine against this MDS, even if it is not mounted: its Kerberos set-up, "
        + "and mounts that need NFSv3 or 4.0.",
      valueName: "HOST[:PORT]"))
  var server: String?

  @Flag(help: "With --config, skip the 64 MiB write test of the cache disk.")
  var noDisk = false

  @Flag(help: "Print the findings as JSON.")
  var json = false

  private func loadConfigurations() throws -> [NodeSettings] {
    let usual: [String] = ["/etc/p2pnfs/mds.yml", "/etc/p2pnfs/peer.yml"]
    let installed = usual.filter { access($0, R_OK) == 0 }
    let files = config.map { [$0] } ?? (node.isGiven ? [] : installed)
    do throws(ConfigurationError) {
      return try files.map { file throws(ConfigurationError) in try NodeSettings.load(file: file) }
    } catch {
      printError("\(error)")
      throw Exit.configuration
    }
  }

  /// Tests one node and its network, and lists the problems of its daemon.
  /// - Parameter settings: nil to use those of the daemon, if one is running.
  private func examineNode(_ settings: NodeSettings?) async -> [Finding] {
    let admin = node.address(of: settings)
    let client = node.client(of: admin)
    var values = settings?.values
    var status: StatusDocument?
    var refusal: String?
    do throws(AdminClient.Failure) {
      status = try await client.status()
    } catch {
      if case .refused(let reason) = error { refusal = reason }
    }
    // Another daemon on this machine may have the admin port.
    let running = status?.role == "standby" ? "mds" : status?.role
    if let role = values?["role"], running != role { status = nil }
    if values == nil, status != nil, let reply = try? await client.get("/v1/settings") {
      values = try? JSONText.decoded([String: String].self, from: reply.body)
    }
    // With port 0 in the configuration, only the daemon knows the actual port.
    if let status, values?["listen"]?.hasSuffix(":0") == true { values?["listen"] = status.nfs }
    var findings: [Finding] = []
    if let settings {
      findings += NodeCheck.findings(
        settings, writesToDisk: config != nil && !noDisk,
        daemonIsRunning: status != nil || refusal != nil)
    }
    if case .mds(let server)? = settings {
      findings += await FailoverCheck.findings(server) + KerberosCheck.findings(server)
    }
    // A standby's NFS port is closed.
    if status?.role != "standby" {
      findings += await values.flatMap { ClusterCheck(values: $0) }?.findings() ?? []
    }
    if let refusal {
      return findings + [Finding(.advice, "the daemon's problems are not listed", remedy: refusal)]
    }
    guard let status else {
      guard settings != nil || node.isGiven else { return findings }
      // With --config, the node is often checked before its first start.
      let unit = "p2pnfs-" + (settings?.values["role"] ?? "peer")
      return findings + [
        Finding(
          config == nil ? .bad : .advice, "no daemon replies at \(admin)",
          remedy: "systemctl start \(unit); if it fails, see journalctl -e -u \(unit); if the "
            + "daemon has another admin address, pass it with --admin")
      ]
    }
    let name = "the daemon at \(admin)"
    return findings + status.problems.map { Finding($0, reportedBy: name) }
      + (status.problems.isEmpty ? [Finding(.good, "\(name) lists no problems")] : [])
  }

  func run() async throws {
    let configurations = try loadConfigurations()
    var findings: [Finding] = []
    // A metadata server needs no client.
    if configurations.isEmpty || server != nil
      || configurations.contains(where: { $0.values["role"] != "mds" })
    {
      findings += KernelCheck.findings(.this) + ClientCheck.findings(.this)
      let peer = configurations.lazy.compactMap {
        if case .peer(let peer) = $0 { peer } else { nil }
      }.first
      let servers = server.map { [Endpoint($0) ?? Endpoint(host: $0, port: 2049)] } ?? []
      findings += await KerberosCheck.findings(.this, peer: peer, servers: servers)
      let resolve = PeerSetup.addresses(of:)
      let addresses = Set((servers + (peer?.mds ?? [])).flatMap { resolve($0.host) })
      if !addresses.isEmpty {
        findings += VersionCheck.findings(.this) { !addresses.isDisjoint(with: resolve($0)) }
      }
    }
    findings += await MountCheck.findings(.this)
    findings += NetworkCheck.findings(.this) + ClockCheck.findings()
    for settings in configurations {
      findings += await examineNode(settings)
    }
    if configurations.isEmpty { findings += await examineNode(nil) }
    if json {
      print(String(decoding: try JSONText.encoded(findings, isPretty: true), as: UTF8.self))
    } else {
      print(Finding.report(findings))
    }
    if findings.contains(where: { $0.level == .bad }) { throw Exit.failed }
  }
}

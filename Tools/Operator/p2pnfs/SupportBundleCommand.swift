import AdminAPI
import ArgumentParser
import Commands
import Doctor
import FoundationEssentials
import Settings
import Support
import Telemetry

/// `p2pnfs support-bundle`
struct SupportBundleCommand: AsyncParsableCommand {
  private typealias Item = SupportBundle.Item

  static let configuration = CommandConfiguration(
    commandName: "support-bundle",
    abstract: "Collect this machine's configuration, logs and diagnostics in one archive.",
    discussion: """
      Run it as root. It also works if the daemon is down, the configuration is invalid or a mount \
      hangs: what cannot be collected is listed in missing.txt. Each file is limited to 8 MiB.

      Key files and token files are never included. Comments are removed from the configuration, \
      and keys and tokens are replaced wherever else they appear. The archive does contain host \
      names, addresses and file names. It is written with mode 0600 and is not sent anywhere.
      """)

  @Option(
    name: .shortAndLong,
    help: ArgumentHelp(
      "The archive, which must not exist. (default: p2pnfs-support-HOST-TIME.tar.gz)",
      valueName: "FILE"), completion: .file())
  var output: String?

  @Option(
    help: ArgumentHelp(
      "The node's configuration. (default: /etc/p2pnfs/mds.yml and peer.yml)", valueName: "FILE"),
    completion: .file())
  var config: String?

  @Option(
    help: ArgumentHelp("The daemon's log, if it is not in the journal.", valueName: "FILE"),
    completion: .file())
  var log: String?

  @Option(help: ArgumentHelp("How far back to read the journal.", valueName: "DURATION"))
  var since = "24h"

  @Option(help: ArgumentHelp("The time limit for each item.", valueName: "SECONDS"))
  var timeout = 30

  @OptionGroup var node: NodeOption

  func validate() throws {
    try check("timeout", timeout, 1...3600)
  }

  func run() async throws {
    let host = localHostName.prefix { $0.isLetter || $0.isNumber || $0 == "-" }
    let folder = "p2pnfs-support-\(host)-\(Int(Date().timeIntervalSince1970))"
    let path = output ?? folder + ".tar.gz"
    try OutputFile.check(path)
    let usual: [String] = ["/etc/p2pnfs/mds.yml", "/etc/p2pnfs/peer.yml"]
    let files = config.map { [$0] } ?? usual.filter { FileManager.default.fileExists(atPath: $0) }
    let nodes = files.compactMap { try? NodeSettings.load(file: $0) }
    var daemons: [(prefix: String, admin: Endpoint)] = [("", node.address(of: nodes.first))]
    if nodes.count > 1, !node.isGiven {
      daemons = nodes.map { ("\($0.role.rawValue)-", node.address(of: $0)) }
    }
    var tasks = try runPrograms(daemons: daemons, settings: nodes.map(\.values))
    for daemon in daemons { tasks += await query(daemon.admin, prefix: daemon.prefix) }
    var items: [Item] = []
    for task in tasks { items.append(await task.value) }

    // The running daemon may use other files than the configuration names now.
    let running = items.filter { $0.name.hasSuffix("settings.json") }
      .compactMap { try? JSONText.decoded([String: String].self, from: $0.bytes) }
    var redactor = makeRedactor(settings: nodes.map(\.values) + running)
    for file in files {
      let name = "config-" + String(file.split(separator: "/").last ?? "")
      guard let text = Machine.this.read(file).map(Redactor.removingComments) else {
        items.append(Item(name, failure: "cannot read \(file)"))
        continue
      }
      redactor.learn(configuration: text, on: .this)
      items.append(Item(name, Array(text.utf8)))
    }
    if files.isEmpty { items.append(Item("config", failure: "none in /etc/p2pnfs; use --config")) }
    let bundle = SupportBundle(items, redactor: redactor)
    try await bundle.write(to: path, folder: folder)
    if !bundle.missing.isEmpty { printError("Missing or incomplete:\n" + bundle.missing) }
    printError("Review the archive before you share it: it names hosts, addresses and files.")
    print(path)
  }

  /// Returns a redactor that knows the secrets in the usual files and in those of `settings`.
  private func makeRedactor(settings: [[String: String]]) -> Redactor {
    var files: Set<String> = [
      "/etc/p2pnfs/key", "/etc/p2pnfs/admin-token", "/etc/p2pnfs/read-token",
    ]
    for (key, value) in settings.joined() {
      if key.hasSuffix("key_file") || key.hasSuffix("token_file") { files.insert(value) }
    }
    var redactor = Redactor()
    redactor.learn(node.client.token ?? "")
    for file in files { redactor.learn(Machine.this.read(file) ?? "") }
    return redactor
  }

  /// Starts all programs at once. `doctor` is among them, because it can block on a hung mount.
  private func runPrograms(
    daemons: [(prefix: String, admin: Endpoint)], settings: [[String: String]]
  ) throws -> [Task<Item, Never>] {
    let program = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
    var tasks: [Task<Item, Never>] = []
    let limit = Duration.seconds(timeout)
    func start(_ name: String, _ command: [String], accepted: Set<Int32> = [0]) {
      tasks.append(Task { await Item.output(name, of: command, within: limit, accepted: accepted) })
    }
    var doctor: [String] = [program, "doctor", "--no-disk"] + node.credentialArguments
    if let config { doctor += ["--config", config] }
    if node.isGiven { doctor += ["--admin", "\(node.node)"] }
    start("doctor.txt", doctor, accepted: [0, 1])
    for daemon in daemons {
      let status: [String] = [program, "status", "--counters", "--admin", "\(daemon.admin)"]
      start(daemon.prefix + "status.txt", status + node.credentialArguments)
    }
    let journal: [String] = ["journalctl", "--output=short-iso-precise", "--since=-" + since]
    let units: [String] = ["p2pnfs-mds.service", "p2pnfs-peer.service", "p2pnfs-readyz.service"]
    let selection: [String] = units.map { "--unit=" + $0 }
    start("journal.txt", journal + selection + ["--lines=20000"])
    start("kernel.txt", journal + ["--dmesg", "--lines=2000"])
    start(
      "units.txt", ["systemctl", "status", "--full", "--lines=0"] + units, accepted: [0, 3, 4])
    if let log { start("log.txt", ["tail", "-n", "20000", "--", log]) }
    start("version.txt", [program, "--version"])
    start(
      "system.txt", ["cat", "/proc/version", "/etc/os-release", "/proc/loadavg", "/proc/meminfo"])
    start("mounts.txt", ["cat", "/proc/self/mounts"])
    start("mountstats.txt", ["cat", "/proc/self/mountstats"])
    start("addresses.txt", ["ip", "address"])
    start("routes.txt", ["ip", "route"])
    start("ports.txt", ["ss", "-lntu"])
    let directories: [String] = settings.compactMap { $0["cache.path"] ?? $0["state_dir"] }
    if !directories.isEmpty { start("disks.txt", ["df", "-k"] + directories) }
    return tasks
  }

  /// Starts the requests to a daemon's admin API.
  private func query(_ admin: Endpoint, prefix: String) async -> [Task<Item, Never>] {
    let client = node.client(of: admin, timeout: .seconds(timeout))
    var documents = ["status", "settings", "events", "traffic"]
    if let status = try? await client.status(), status.role == "mds" {
      documents += ["cluster", "clients", "jobs", "identities"]
    }
    var paths = ["metrics.txt": "/metrics"]
    for name in documents { paths[name + ".json"] = "/v1/" + name }
    return paths.map { name, path in Task { await Self.fetch(path, as: prefix + name, client) } }
  }

  private static func fetch(_ path: String, as name: String, _ client: AdminClient) async -> Item {
    do {
      let reply = try await client.get(path)
      let failure: String? = reply.status == 200 ? nil : "HTTP status \(reply.status)"
      return Item(name, reply.body, failure: failure)
    } catch {
      return Item(name, failure: "\(error)")
    }
  }
}

import Foundation

/// keepalived on a ``Node``, with the files in `Configs/keepalived`. The node has the service
/// address while its MDS is ready. The processes are killed when this object is released.
public final class Keepalived: Sendable {
  private let node: Node
  private let serviceAddress: String
  private let logPath: String
  private let processes: [ChildProcess]

  /// Starts keepalived and the script that polls `/readyz`. The MDS need not be running yet.
  /// - Parameters:
  ///   - serviceAddress: an address from ``Network/reserveAddress()``.
  ///   - admin: the `HOST:PORT` at which the node's MDS serves `/readyz` over plain HTTP.
  /// - Throws: ``LabError`` if keepalived is not installed or rejects the configuration.
  public static func start(on node: Node, serviceAddress: String, admin: String) async throws
    -> Keepalived
  {
    let examples = try examplesDirectory()
    try node.requireNamespace()
    let base = "\(node.network.directory)/keepalived-\(node.name)"
    try String(contentsOfFile: examples + "/keepalived.conf", encoding: .utf8)
      .replacingOccurrences(of: "=eth0", with: "=br0")
      .replacingOccurrences(of: "192.0.2.10", with: serviceAddress)
      .replacingOccurrences(of: "/run/p2pnfs-not-ready", with: base + ".state")
      .write(toFile: base + ".conf", atomically: true, encoding: .utf8)
    try "1\n".write(toFile: base + ".state", atomically: true, encoding: .utf8)
    let keepalived = [
      Command.locate("keepalived") ?? "keepalived", "--use-file=\(base).conf", "--vrrp",
      "--dont-fork", "--log-console", "--no-syslog", "--pid=\(base).pid",
      "--vrrp_pid=\(base).vrrp.pid",
    ]
    try await node.run(keepalived + ["--config-test"])
    let poller = ["bash", examples + "/p2pnfs-readyz", admin, base + ".state"]
    let processes = [
      try await ChildProcess(Command(keepalived, in: node.namespace), log: base + ".log"),
      try await ChildProcess(Command(poller, in: node.namespace), log: base + ".log"),
    ]
    return Keepalived(node, serviceAddress, logPath: base + ".log", processes)
  }

  private init(_ node: Node, _ address: String, logPath: String, _ processes: [ChildProcess]) {
    self.node = node
    serviceAddress = address
    self.logPath = logPath
    self.processes = processes
  }

  /// Finds the files in the source tree or in the installed package.
  private static func examplesDirectory() throws -> String {
    var root = URL(filePath: #filePath)
    for _ in 0..<3 { root.deleteLastPathComponent() }
    let paths = [root.path + "/Configs/keepalived", "/usr/share/doc/p2pnfs/examples/keepalived"]
    guard let path = paths.first(where: { FileManager.default.fileExists(atPath: $0) }) else {
      throw LabError("no keepalived configuration in \(paths.joined(separator: " or "))")
    }
    return path
  }

  /// Returns whether the node has the service address now.
  /// - Throws: ``LabError`` if ip(8) fails.
  public func hasAddress() async throws -> Bool {
    try await node.run(["ip", "-o", "address", "show"]).contains(" \(serviceAddress)/")
  }

  /// The last lines that keepalived and the script have logged.
  public var logTail: String { Log.tail(of: logPath) }

  /// Stops keepalived, which removes the address.
  public func stop() async {
    for process in processes { await process.end() }
  }
}

import Benchmarks
import Foundation
import Lab
import Terminal

/// The servers under comparison. They run on one node of a private network and serve the same
/// files.
struct CompareTestBed {
  /// The path at which clients see the export.
  static let exportPath = "export"

  let node: Node
  let mds: Daemon
  let peer: Daemon
  /// Nil if nfs-ganesha is not available.
  let ganesha: Daemon?

  private static let settlingSeconds = 4

  var root: String { Self.root(node) }
  private static func root(_ node: Node) -> String { node.network.directory + "/export" }

  /// Creates the files and starts the servers.
  /// - Parameters:
  ///   - megabytes: the size of the file that is read, in MiB.
  ///   - memory: the value of the peer's `cache.memory_bytes`.
  static func prepare(
    on network: Network, megabytes: Int, memory: String, _ progress: ProgressLine
  ) async throws -> CompareTestBed {
    let node = try await network.node("bench")
    let root = root(node)
    progress.note("Creating files")
    try makeFiles(root, megabytes: megabytes)
    let settled = ContinuousClock.now + .seconds(settlingSeconds)
    progress.note("Starting servers")
    let key = try network.makeKey()
    let mds = try await Daemon.start("mds", on: node, configuration: mds(node, key: key).yaml)
    let peer = try await Daemon.start(
      "peer", on: node,
      configuration: peer(node, key: key, megabytes: megabytes, memory: memory).yaml)
    let testBed = CompareTestBed(
      node: node, mds: mds, peer: peer, ganesha: try await startGanesha(node))
    try await testBed.untilRegistered()
    try await Task.sleep(until: settled)
    return testBed
  }

  private static func makeFiles(_ root: String, megabytes: Int) throws {
    let files = FileManager.default
    try files.createDirectory(atPath: root + "/small", withIntermediateDirectories: true)
    try RandomFiles.make([megabytes << 20], seed: 1, in: root)
    try files.moveItem(atPath: root + "/d0/f0", toPath: root + "/big")
    for number in 0..<1024 {
      // Avoid Foundation, which syncs each file to disk.
      let path = "\(root)/small/file-\(number)"
      guard let file = fopen(path, "w") else { throw LabError("\(path) cannot be written") }
      fputs("file \(number)\n", file)
      fclose(file)
    }
  }

  /// - Parameter allowsAnyPort: false omits `secure`, a key that older builds reject.
  static func mds(_ node: Node, key: String, allowsAnyPort: Bool = true) -> ConfigurationTree {
    var tree = ConfigurationTree()
    tree.set("role", "mds")
    tree.set("listen", "\(node.address):2049")
    // Some cases open more connections than there are reserved ports.
    tree.set(
      "exports",
      "[{path: \"\(root(node))\", pseudo: /\(exportPath), access: rw, "
        + (allowsAnyPort ? "secure: false, " : "") + "clients: [0.0.0.0/0, '::/0']}]")
    tree.set("state_dir", "\"\(node.network.directory)/mds-state\"")
    tree.set("gossip.listen", "\(node.address):7946")
    tree.set("gossip.key_file", "\"\(key)\"")
    tree.set("admin.listen", "127.0.0.1:0")
    return tree
  }

  /// - Parameter mds: the node of the MDS, or nil if it is the peer's node.
  static func peer(
    _ node: Node, key: String, megabytes: Int, memory: String, mds: Node? = nil
  ) -> ConfigurationTree {
    var tree = ConfigurationTree()
    tree.set("role", "peer")
    tree.set("mds", "\((mds ?? node).address):2049")
    tree.set("listen", "\(node.address):2050")
    tree.set("cache.path", "\"\(node.network.directory)/cache\"")
    tree.set("cache.bytes", "\(4 * megabytes + 64)MiB")
    tree.set("cache.memory_bytes", memory)
    tree.set("cache.free_space_floor", "64MiB")
    tree.set("gossip.listen", "\(node.address):7947")
    tree.set("gossip.key_file", "\"\(key)\"")
    tree.set("admin.listen", "127.0.0.1:0")
    return tree
  }

  private static func startGanesha(_ node: Node) async throws -> Daemon? {
    guard let package = ProcessInfo.processInfo.environment["P2PNFS_GANESHA"] else { return nil }
    let program = package + "/usr/bin/ganesha.nfsd"
    let folder = node.network.directory + "/ganesha"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    let configuration = """
      NFS_CORE_PARAM { Protocols = 4; NFS_Port = 2051; Bind_addr = \(node.address);
        Enable_NLM = false; Enable_RQUOTA = false; Plugins_Dir = "\(package)/plugins";
        Allow_Set_Io_Flusher_Fail = true; }
      NFSV4 { Graceless = true; Minor_Versions = 1, 2; Delegations = false;
        RecoveryBackend = fs; RecoveryRoot = "\(folder)"; Only_Numeric_Owners = true; }
      DIRECTORY_SERVICES { Idmapping_Active = false; }
      EXPORT { Export_Id = 1; Path = "\(root(node))"; Pseudo = "/\(exportPath)";
        Access_Type = RW; Squash = None; SecType = sys; FSAL { Name = VFS; } }
      LOG { Default_Log_Level = WARN; }

      """
    try configuration.write(
      toFile: folder + "/ganesha.conf", atomically: true, encoding: .utf8)
    // nfs-ganesha prints no ready line, so poll until it accepts a connection.
    let ganesha = try await Daemon.start(
      "ganesha", on: node,
      command: [
        "sh", "-c",
        "echo ready role=ganesha nfs=\(node.address):2051; exec '\(program)' -F"
          + " -L \(folder)/log -f \(folder)/ganesha.conf -p \(folder)/pid",
      ])
    for _ in 0..<100 {
      if let descriptor = try? await node.connect(to: node.address, port: 2051) {
        close(descriptor)
        return ganesha
      }
      try await Task.sleep(for: .milliseconds(100))
    }
    throw LabError("nfs-ganesha does not accept connections", logTail: ganesha.logTail)
  }

  private struct Registration: Decodable, Sendable {
    struct Peer: Decodable, Sendable { var state: String }
    var peers: [Peer]?
  }

  private func untilRegistered() async throws { try await Self.untilRegistered(peer, at: mds) }

  /// - Parameter count: the number of running peers, including `peer`.
  static func untilRegistered(_ peer: Daemon, at mds: Daemon, count: Int = 1) async throws {
    for _ in 0..<300 {
      let status = try await mds.status(as: Registration.self)
      if (status.peers ?? []).count(where: { $0.state == "registered" }) >= count { return }
      try await Task.sleep(for: .milliseconds(100))
    }
    throw LabError("the peer has not registered", logTail: peer.logTail)
  }
}

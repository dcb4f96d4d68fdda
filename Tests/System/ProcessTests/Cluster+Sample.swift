import Foundation
import Glibc
import Lab
import Testing

/// The cluster from which the tests start: sample files exported as `/`, no localities, and a last
/// node from which clients and attackers connect.
extension Cluster {
  /// The cluster key.
  static let key = [UInt8](repeating: 7, count: 32)
  /// A key that no daemon has at first.
  static let otherKey = [UInt8](repeating: 8, count: 32)
  /// The size of the exported file `large`, in bytes.
  static let largeBytes = 4 << 20
  /// The contents of `large`, computed once for all clusters.
  static let large = Data((0..<largeBytes).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 12) })

  var peer: Server<PeerConfiguration> { peers[0] }
  var mdsNode: Node { mds.node }
  var peerNode: Node { peer.node }
  /// The last node.
  var stranger: Node { nodes[nodes.count - 1] }
  /// The peer on the last node, which only some tests start.
  var strangerPeer: Server<PeerConfiguration> { peers[peers.count - 1] }
  var directory: String { network.directory }
  var statePath: String { mds.configuration.stateDirectory }
  var cachePath: String { peer.configuration.cache.path }

  /// Creates a cluster in which nothing runs yet. It is removed when the test ends.
  static func create(peerCount: Int = 1) async throws -> Cluster {
    Descriptors.raiseLimit()
    let network = try await Network.create()
    let cluster = try await Cluster(on: network, nodeCount: peerCount + 1)
    try CleanupTrait.add { await cluster.network.close() }
    // The daemons listen on all addresses, as they do by default.
    cluster.mds.configuration.listen = "0.0.0.0:2049"
    cluster.mds.configuration.merge("gossip.listen: null")
    cluster.mds.configuration.localities = [:]
    cluster.mds.configuration.export.pseudo = "/"
    for peer in cluster.peers {
      var settings = peer.configuration
      settings.listen = "0.0.0.0:2049"
      settings.admin.listen = "127.0.0.1:9702"
      settings.merge("gossip.listen: null")
      settings.locality = .init()
      settings.cache.bytes = 64 << 20
      settings.cache.memoryBytes = 16 << 20
      settings.cache.freeSpaceFloor = 0
      peer.configuration = settings
    }
    let export = cluster.exportPath
    try FileManager.default.createDirectory(
      at: URL(filePath: export + "/dir"), withIntermediateDirectories: true)
    for number in 0..<50 { try cluster.write("\(number)", to: export + "/dir/\(number)") }
    try cluster.write("small", to: export + "/small")
    try large.write(to: URL(filePath: export + "/large"))
    try cluster.writeKeys(key, to: cluster.keyFile)
    return cluster
  }

  /// Creates a cluster and starts its MDS.
  static func startMDS(
    _ change: (inout MDSConfiguration) -> Void = { _ in }
  ) async throws -> (cluster: Cluster, mds: Daemon) {
    let cluster = try await create()
    return (cluster, try await cluster.mds.start(change))
  }

  /// Creates a cluster and starts its MDS and its first peer.
  static func start(
    _ change: (inout MDSConfiguration) -> Void = { _ in }
  ) async throws -> (cluster: Cluster, mds: Daemon, peer: Daemon) {
    let (cluster, mds) = try await startMDS(change)
    return (cluster, mds, try await cluster.peer.start())
  }

  /// Starts an MDS and a peer in rack a/r1 that accept the admin token.
  static func startWithToken() async throws -> Cluster {
    let cluster = try await create()
    try await cluster.mds.start { $0.admin.tokenFile = cluster.tokenFile }
    try await cluster.peer.start {
      $0.admin.tokenFile = cluster.tokenFile
      $0.locality = .init(zone: "a", rack: "r1", node: "n1")
    }
    return cluster
  }

  /// Starts etcd on the last node, and configures the MDS and a second one on a new node to elect a
  /// leader. The first peer gets the addresses of both, the second one's first.
  func prepareFailover(
    etcdArguments: [String] = []
  ) async throws -> (etcd: EtcdCluster, second: Server<MDSConfiguration>) {
    let etcd = try await EtcdCluster.start(on: [stranger], arguments: etcdArguments)
    let second = makeMDS("second", on: try await network.node("second"))
    try CleanupTrait.add {
      await second.kill()
      etcd.stop()
    }
    mds.configuration.merge(etcd.failoverSection())
    let state = second.configuration.stateDirectory
    second.configuration = mds.configuration
    second.configuration.stateDirectory = state
    peer.configuration.mds = [second.node.address, mdsNode.address]
    return (etcd, second)
  }

  /// Stops the first peer and the MDS, which must exit with status 0.
  func expectCleanExit() async throws {
    #expect(try await peer.daemon.terminate() == .code(0))
    #expect(try await mds.daemon.terminate() == .code(0))
  }

  func write(_ text: String, to path: String) throws {
    try text.write(toFile: path, atomically: false, encoding: .utf8)
  }

  /// Writes a key file and returns its path.
  @discardableResult
  func writeKeys(_ keys: [UInt8]..., to path: String, mode: mode_t = 0o600) throws -> String {
    try write(keys.map { Data($0).base64EncodedString() + "\n" }.joined(), to: path)
    guard chmod(path, mode) == 0 else { throw LabError("cannot change the mode of \(path)") }
    return path
  }

  /// Flips bits throughout the first peer's cache files.
  /// - Returns: the cache files, open for writing.
  func corruptCacheFiles() throws -> [FileHandle] {
    let files = try FileManager.default.subpathsOfDirectory(atPath: cachePath)
      .map { URL(filePath: cachePath + "/" + $0) }
      .filter { (try? Data(contentsOf: $0).count) ?? 0 > 8192 }
    #expect(!files.isEmpty)
    return try files.map { url in
      let file = try FileHandle(forUpdating: url)
      let size = try file.seekToEnd()
      for offset in stride(from: size / 9, to: size, by: Int(size) / 7) {
        try file.seek(toOffset: offset)
        let byte = try file.read(upToCount: 1)?.first ?? 0
        try file.seek(toOffset: offset)
        try file.write(contentsOf: [byte ^ 0x10])
      }
      return file
    }
  }
}

extension MDSConfiguration {
  /// The first export.
  var export: Export {
    get { exports[0] }
    set { exports[0] = newValue }
  }

  /// Exports the sample files as `/env`, which clients may mount from a peer.
  mutating func serveMetadata() {
    export.pseudo = "/env"
    export.servesMetadata = true
  }
}

extension Cluster.Server {
  /// Runs a daemon that is expected never to serve. The change applies only to this run.
  /// - Parameter text: if given, the daemon must log it, and then gets SIGTERM.
  func run(
    _ options: [String] = [], until text: String? = nil,
    _ change: (inout Configuration) -> Void = { _ in }
  ) async throws -> CommandOutput {
    let original = configuration
    defer { configuration = original }
    change(&configuration)
    let path = try writeConfiguration()
    let command = try launcher + [Daemon.program("p2pnfsd"), "--config", path] + options
    guard let text else { return try await node.attempt(command) }
    let script = #"""
      log=$1; text=$2; shift 2
      : >"$log"; "$@" >"$log" 2>&1 & p=$!
      until grep -q -e "$text" "$log" || ! kill -0 $p 2>/dev/null; do sleep 0.05; done
      kill -TERM $p 2>/dev/null
      wait $p; status=$?; cat "$log"; exit $status
      """#
    let result = try await node.attempt(["sh", "-c", script, "sh", path + ".out", text] + command)
    try #require(result.text.contains(text))
    return result
  }
}

import Foundation
import Glibc
import Lab
import Synchronization

/// One machine for the server, and nodes whose Linux client and peer share an address.
final class TestBed: Sendable {
  /// The path that clients mount.
  static let exportPath: String = "/env"
  /// How long a job or a script may take.
  static let limit: Duration = .seconds(3600)

  enum Links: Sendable {
    /// Nothing is in the links, so RPCs are not counted there.
    case plain
    /// A relay on the server's link counts the RPCs. It costs CPU time.
    case observed
    /// All pairs of machines have this round-trip time after ``TestBed/delayLinks()``.
    case delayed(milliseconds: Double)
  }

  struct Configuration: Sendable {
    var nodeCount: Int
    var links: Links = .observed
    /// The size of each peer's cache.
    var cacheBytes: Int = 4 << 30
    /// The memory of each Linux client, or nil if the nodes have none.
    var guestMemoryMiB: Int? = 768
    /// The kernel modules that the clients need for images and for FS-Cache.
    var modules: [String] = []
  }

  /// The processes that serve a workload. There are none with the kernel's server.
  struct Daemons: Sendable {
    var mds: Daemon?
    var peers: [Daemon] = []
    var floors: [Daemon] = []
  }

  let cluster: Cluster
  /// The client on each node.
  let guests: [Guest]
  /// The RPCs that the relay on the server's link has seen.
  let originLog: RPCLog
  private let originLink: Wiretap?
  private let delays: DelayedLinks?
  /// Where the guests have each directory that has been copied to them.
  private let copies: Mutex<[String: [String]]> = Mutex([:])

  /// The node of the server.
  var origin: Node { cluster.mds.node }
  var nodes: [Node] { cluster.nodes }

  /// Calls `body` with new machines, and then removes them.
  /// - Throws: `LabError` if a machine cannot be set up, or the error of `body`.
  static func temporary<Value>(
    _ configuration: Configuration, _ body: (TestBed) async throws -> Value
  ) async throws -> Value {
    try await Network.temporary { try await body(TestBed(configuration, on: $0)) }
  }

  private init(_ configuration: Configuration, on network: Network) async throws {
    let cluster: Cluster = try await Cluster(on: network, nodeCount: configuration.nodeCount)
    let log: RPCLog = RPCLog()
    for peer in cluster.peers {
      peer.configuration.cache.bytes = configuration.cacheBytes
      peer.configuration.cache.memoryBytes = min(128 << 20, configuration.cacheBytes / 8)
    }
    switch configuration.links {
    case .plain:
      originLink = nil
      delays = nil
    case .observed:
      originLink = try await Wiretap(on: cluster.mds.node) { log.observe($0) }
      delays = nil
    case .delayed(let milliseconds):
      originLink = nil
      delays = try await DelayedLinks(
        on: [cluster.mds.node] + cluster.nodes, milliseconds: milliseconds)
    }
    self.cluster = cluster
    originLog = log
    guests = try await Self.boot(on: cluster.nodes, configuration)
  }

  private static func boot(on nodes: [Node], _ configuration: Configuration) async throws -> [Guest]
  {
    guard let memoryMiB = configuration.guestMemoryMiB else { return [] }
    let modules: [String] = configuration.modules.isEmpty ? [] : ["loop"] + configuration.modules
    return try await nodes.concurrentMap { node in
      try await Guest.boot(
        "client" + node.name, on: node, userland: .whole, sharesNodeAddress: true,
        memoryMiB: memoryMiB, modules: modules)
    }
  }

  /// Copies a directory to the guests, unless they have it, and returns its path in each.
  func copyToGuests(_ directory: String?) throws -> [String?] {
    guard let directory else { return guests.map { _ in nil } }
    let known: [String: [String]] = copies.withLock { $0 }
    let paths: [String] =
      try known[directory]
      ?? guests.map { try $0.put(copyOf: directory, as: "local\(known.count)") }
    copies.withLock { $0[directory] = paths }
    return paths
  }

  /// Starts the delay of the links, if they have one.
  /// - Returns: the time that ping then measures for each pair of machines, in milliseconds.
  func delayLinks() async throws -> [Double]? { try await delays?.calibrate() }

  /// Waits for the revocations that follow an unmount, if the server's link is observed. The wait
  /// is bounded, because periodic reports may keep the link busy.
  func waitUntilQuiet() async throws {
    guard originLink != nil else { return }
    for _ in 0..<10 {
      let count: Int = originLog.segmentCount
      try await Task.sleep(for: .milliseconds(200))
      if originLog.segmentCount == count { return }
    }
  }

  /// Whether a client still has a mount. If its server is gone, it would hang further runs.
  func hasMounts() async throws -> Bool {
    try await guests.concurrentMap { try await $0.check("cat /proc/mounts") }
      .contains { $0.contains(" nfs4 ") }
  }

  /// Calls `body` while a new MDS exports a directory to peers that were empty at first. In a mode
  /// without an MDS, it starts nothing.
  /// - Throws: `LabError` if a daemon does not start or become ready, or the error of `body`.
  func serve(
    _ root: String, from server: Server, options: Set<Workload.Option>,
    _ body: (Daemons) async throws -> Void
  ) async throws {
    var daemons: Daemons = Daemons()
    guard server.mode.hasMDS else { return try await body(daemons) }
    do {
      try await start(&daemons, of: server, root: root, options: options)
      try await body(daemons)
    } catch {
      await remove(daemons)
      throw error
    }
    await remove(daemons)
  }

  private func start(
    _ daemons: inout Daemons, of server: Server, root: String, options: Set<Workload.Option>
  ) async throws {
    let mode: Mode = server.mode
    cluster.mds.program = server.program
    daemons.mds = try await cluster.mds.start {
      $0.exports = [Export(path: root, pseudo: Self.exportPath, servesMetadata: mode == .metadata)]
      $0.exports[0].isWritable = options.contains(.writable)
      $0.exports[0].servesPrivate = options.contains(.private) && mode != .plain
      $0.grantsLayouts = mode != .plain
    }
    if let floor = server.floor {
      let source: String = floor == .relay ? origin.address : root
      for node in nodes { daemons.floors.append(try await floor.start(on: node, from: source)) }
    }
    guard mode != .plain else { return }
    for peer in cluster.peers { peer.program = server.program }
    try await cluster.startPeers()
    daemons.peers = try cluster.peers.map { try $0.daemon }
    // The MDS serves recently changed files itself, and the directory may just have been filled.
    var details: stat = stat()
    let age: Int = stat(root, &details) == 0 ? time(nil) - details.st_ctim.tv_sec : 0
    try await Task.sleep(for: .seconds(min(5, max(1, 5 - age))))
  }

  /// Kills the daemons and deletes their state and caches.
  private func remove(_ daemons: Daemons) async {
    for floor in daemons.floors { await floor.kill() }
    await cluster.mds.kill()
    try? FileManager.default.removeItem(atPath: cluster.mds.configuration.stateDirectory)
    for peer in cluster.peers {
      await peer.kill()
      try? FileManager.default.removeItem(atPath: peer.configuration.cache.path)
    }
  }
}

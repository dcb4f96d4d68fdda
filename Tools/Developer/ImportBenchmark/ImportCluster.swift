import Foundation
import Glibc
import Lab
import NFSv4

/// How clients access the files.
public enum ImportMode: String, CaseIterable, Codable, Sendable {
  /// The ``KernelServer``, without p2pnfs.
  case kernel
  /// The same, with FS-Cache on the clients.
  case fscache
  /// The MDS alone, with `layouts: none`.
  case plain
  /// Peers serve READs.
  case layouts
  /// Peers serve metadata too.
  case metadata
  /// The files are in an image, which clients read through layouts.
  case squashfs, erofs

  /// Whether clients loop-mount an image.
  public var isImage: Bool { self == .squashfs || self == .erofs }
  /// Whether p2pnfs serves the files.
  public var hasMDS: Bool { self != .kernel && self != .fscache }
  /// Whether a node keeps anything between mounts.
  var hasCache: Bool { self != .kernel && self != .plain }
}

/// One machine for the MDS, and nodes whose client and peer share an address.
public struct ImportCluster: Sendable {
  /// The path that clients mount.
  public static let exportPath = "/env"

  /// The node of the MDS.
  public var origin: Node { cluster.mds.node }
  /// The nodes that have a client and a peer.
  public var nodes: [Node] { cluster.nodes }

  private let cluster: Cluster
  private let originLog = RPCLog()
  private let originLink: Wiretap?

  /// Creates the machines. `measure` needs at least 2 nodes.
  /// - Parameter hasRelay: whether the MDS's link has a relay. The relay costs CPU time, but
  ///   without it the clients' RPCs are not counted and no latency is added.
  /// - Throws: `LabError` if a machine, the key or the relay cannot be created.
  public init(on network: Network, nodeCount: Int, hasRelay: Bool = true, cacheBytes: Int = 4 << 30)
    async throws
  {
    let cluster = try await Cluster(on: network, nodeCount: nodeCount)
    self.cluster = cluster
    for peer in cluster.peers {
      peer.configuration.cache.bytes = cacheBytes
      peer.configuration.cache.memoryBytes = min(128 << 20, cacheBytes / 8)
    }
    originLink =
      hasRelay
      ? try await Wiretap(on: cluster.mds.node) { [originLog] in originLog.observe($0, at: $1) }
      : nil
  }

  /// Starts an MDS and empty peers, measures the stages in order, and stops the daemons. In a mode
  /// without an MDS, the caller runs the server on ``origin``.
  /// - Parameters:
  ///   - root: the directory to export.
  ///   - options: those of the workload, which decide how it is exported.
  ///   - client: mounts, works and unmounts on the node with an index, and returns the time until
  ///     the work was done. All nodes but the first run it concurrently.
  /// - Throws: `LabError` if a daemon does not start or become ready, or the error of `client` or
  ///   `report`.
  public func measure(
    _ stages: [ImportRun.Stage], of workload: String, _ mode: ImportMode, root: String,
    options: Set<ImportWorkload.Option> = [], roundTrip: Duration,
    client: @escaping @Sendable (Int) async throws -> Duration,
    report: (ImportRun, [ObservedCall]) async throws -> Void
  ) async throws {
    let firstCount = options.contains(.crowd) ? nodes.count - 1 : 1
    func measureStages(at mds: Daemon?, peers: [Daemon]) async throws {
      for stage in stages {
        if stage == .distant {
          originLink?.conditions.roundTripMilliseconds = roundTrip / .milliseconds(1)
        }
        defer { originLink?.conditions = Wiretap.Conditions() }
        var run = ImportRun(workload: workload, mode: mode, stage: stage)
        let calls = try await measure(&run, at: mds, peers: peers, firstCount: firstCount, client)
        try await report(run, calls)
      }
    }
    guard mode.hasMDS else { return try await measureStages(at: nil, peers: []) }
    try await serving(root, mode, options: options, measureStages)
  }

  /// Selects the `p2pnfsd` for later starts: that of another build, or nil for this build's.
  func use(program: String?) {
    cluster.mds.program = program
    for peer in cluster.peers { peer.program = program }
  }

  func useRuntimeDirectories() { cluster.useRuntimeDirectories() }

  /// Calls `body` while an MDS exports a directory to peers that were empty at first.
  /// - Throws: `LabError` if a daemon does not start or become ready, or the error of `body`.
  public func serving(
    _ root: String, _ mode: ImportMode, options: Set<ImportWorkload.Option> = [],
    _ body: (_ mds: Daemon, _ peers: [Daemon]) async throws -> Void
  ) async throws {
    do {
      let mds = try await cluster.mds.start {
        $0.exports = [
          Export(path: root, pseudo: Self.exportPath, servesMetadata: mode == .metadata)
        ]
        $0.exports[0].isWritable = options.contains(.writable)
        $0.exports[0].servesPrivate = options.contains(.private) && mode != .plain
        $0.grantsLayouts = mode != .plain
      }
      try await body(mds, mode == .plain ? [] : startPeers(root: root))
    } catch {
      await reset()
      throw error
    }
    await reset()
  }

  private func measure(
    _ run: inout ImportRun, at mds: Daemon?, peers: [Daemon], firstCount: Int,
    _ client: @escaping @Sendable (Int) async throws -> Duration
  ) async throws -> [ObservedCall] {
    let indices = run.stage.nodes(of: nodes.count, firstCount: firstCount)
    let memberCalls = try await Self.memberCalls(of: mds)
    let peer = indices.lowerBound == 0 ? peers.first : peers.last
    let peerRequests = try await Self.requestCount(of: peer)
    let peerTraffic = try await PeerTraffic(of: peer)
    let node = nodes[indices.upperBound - 1]
    let nodeCounters = try await node.counters()
    try originLog.take()
    let counters = try await origin.counters()
    let cpuSeconds = try mds?.cpuSeconds() ?? 0
    let peerCPUSeconds = try peer?.cpuSeconds() ?? 0
    run.seconds = try await withThrowingTaskGroup(of: Duration.self) { group in
      for index in indices { group.addTask { try await client(index) } }
      return try await group.reduce(.zero, max) / .seconds(1)
    }
    run.peerCPUSeconds = try peer.map { try $0.cpuSeconds() - peerCPUSeconds }
    // Wait for the revocations that follow the unmount. The wait is bounded, because periodic
    // reports may keep the link busy.
    for _ in 0..<10 {
      let count = originLog.segmentCount
      try await Task.sleep(for: .milliseconds(200))
      if originLog.segmentCount == count { break }
    }
    let share = 1 / Double(indices.count)
    run.cpuSeconds = try mds.map { (try $0.cpuSeconds() - cpuSeconds) * share }
    let bytes = try await origin.counters() - counters
    run.sentBytes = Int(bytes.sentBytes) / indices.count
    run.receivedBytes = Int(bytes.receivedBytes) / indices.count
    run.drawnBytes = Int((try await node.counters() - nodeCounters).receivedBytes)
    run.peakBytes = try mds?.residentBytes(atPeak: true)
    run.peerPeakBytes = try peer?.residentBytes(atPeak: true)
    let traffic = try originLog.take()
    run.datagrams = Double(traffic.datagramCount) * share
    var files: Set<NfsFh4> = []
    for call in traffic.calls {
      let name = call.name
      run.operations[name, default: 0] += 1
      guard name == "READ" || name == "READ_PLUS", let file = call.handle else { continue }
      files.insert(file)
      let count = call.arguments(of: READ.self)?.count ?? call.arguments(of: READ_PLUS.self)?.count
      run.readBytes += Int(count ?? 0)
    }
    for (name, total) in try await Self.memberCalls(of: mds) where total != memberCalls[name] {
      run.operations["member " + name, default: 0] += total - (memberCalls[name] ?? 0)
    }
    run.operations = run.operations.mapValues { $0 * share }
    run.rpcs = run.operations.values.reduce(0, +)
    run.filesRead = files.count
    run.readBytes /= indices.count
    run.peer = try await PeerTraffic(of: peer, since: peerTraffic)
    if indices.lowerBound > 0 {
      run.peerRequests = try await Self.requestCount(of: peer) - peerRequests
    }
    return traffic.calls
  }

  /// Returns a daemon's own count of the calls on its member connections, by procedure.
  private static func memberCalls(
    of daemon: Daemon?, directions: Set<Substring> = ["sent", "received"]
  ) async throws -> [String: Double] {
    guard let daemon else { return [:] }
    let metrics = String(decoding: try await daemon.get("/metrics"), as: UTF8.self)
    var counts: [String: Double] = [:]
    for match in metrics.matches(of: #/p2pnfs_member_calls_(\w+)_total\{procedure="(\w+)"\} (\S+)/#)
    where directions.contains(match.1) {
      counts[String(match.2), default: 0] += Double(match.3) ?? 0
    }
    return counts
  }

  private static func requestCount(of peer: Daemon?) async throws -> Int {
    Int(try await memberCalls(of: peer, directions: ["sent"]).values.reduce(0, +))
  }

  /// Kills the daemons and deletes their state and caches.
  private func reset() async {
    await cluster.mds.kill()
    try? FileManager.default.removeItem(atPath: cluster.mds.configuration.stateDirectory)
    for peer in cluster.peers {
      await peer.kill()
      try? FileManager.default.removeItem(atPath: peer.configuration.cache.path)
    }
  }

  /// Starts the peers, and waits until they can serve the files below `root`.
  private func startPeers(root: String) async throws -> [Daemon] {
    try await cluster.startPeers()
    // The MDS serves recently changed files itself, and the directory may just have been filled.
    var details = stat()
    let age = stat(root, &details) == 0 ? time(nil) - details.st_ctim.tv_sec : 0
    try await Task.sleep(for: .seconds(min(5, max(1, 5 - age))))
    return try cluster.peers.map { try $0.daemon }
  }
}

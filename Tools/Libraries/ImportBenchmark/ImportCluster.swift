import Foundation
import Glibc
import Lab
import NFSv4

/// How clients access the files.
public enum ImportMode: String, CaseIterable, Codable, Sendable {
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
}

/// One machine for the MDS, and nodes whose client and peer share an address.
public struct ImportCluster: Sendable {
  /// The path that clients mount.
  public static let exportPath = "/env"

  public let origin: Node
  public let nodes: [Node]
  private let originLog = RPCLog()
  private let originLink: Wiretap?

  /// Creates the machines. `nodeCount` must be at least 2.
  /// - Parameter hasRelay: whether the MDS's link has a relay. The relay limits throughput, but
  ///   without it the clients' RPCs are not counted and no latency is added.
  public init(on network: Network, nodeCount: Int, hasRelay: Bool = true) async throws {
    try network.makeKey()
    origin = try await network.node("mds")
    var nodes: [Node] = []
    for number in 1...nodeCount { nodes.append(try await network.node("node\(number)")) }
    self.nodes = nodes
    originLink =
      hasRelay ? try await Wiretap(on: origin) { [originLog] in originLog.observe($0) } : nil
  }

  /// Starts an MDS and empty peers, measures the stages in order, and stops the daemons.
  /// - Parameters:
  ///   - root: the directory to export.
  ///   - client: mounts, works and unmounts on the node with an index, and returns the time until
  ///     the work was done. All nodes but the first run it concurrently.
  public func measure(
    _ stages: [ImportRun.Stage], of workload: String, _ mode: ImportMode, root: String,
    roundTrip: Duration, client: @escaping @Sendable (Int) async throws -> Duration,
    report: (ImportRun, [ObservedCall]) async throws -> Void
  ) async throws {
    let scratch = origin.network.directory + "/daemons"
    defer { try? FileManager.default.removeItem(atPath: scratch) }
    var daemons: [Daemon] = []
    do {
      let mds = try await startMDS(mode, root: root, scratch: scratch)
      daemons.append(mds)
      for node in nodes where mode != .plain {
        daemons.append(try await startPeer(on: node, scratch: scratch))
      }
      try await waitUntilReady(mds, peerCount: daemons.count - 1, root: root)
      for stage in stages {
        originLink?.setRoundTrip(stage == .distant ? roundTrip : .zero)
        defer { originLink?.setRoundTrip(.zero) }
        var run = ImportRun(workload: workload, mode: mode, stage: stage)
        let calls = try await measure(&run, at: mds, peers: daemons.dropFirst(), client)
        try await report(run, calls)
      }
    } catch {
      for daemon in daemons { await daemon.kill() }
      throw error
    }
    for daemon in daemons { await daemon.kill() }
  }

  private func measure(
    _ run: inout ImportRun, at mds: Daemon, peers: ArraySlice<Daemon>,
    _ client: @escaping @Sendable (Int) async throws -> Duration
  ) async throws -> [ObservedCall] {
    let indices = run.stage == .first || run.stage == .again ? 0..<1 : 1..<nodes.count
    let memberCalls = try await Self.memberCalls(of: mds)
    let peer = indices.lowerBound == 0 ? peers.first : peers.last
    let peerRequests = try await Self.requestCount(of: peer)
    let peerTraffic = try await PeerTraffic(of: peer)
    try originLog.take()
    let (counters, cpuSeconds) = (try await origin.counters(), try mds.cpuSeconds())
    run.seconds = try await withThrowingTaskGroup(of: Duration.self) { group in
      for index in indices { group.addTask { try await client(index) } }
      return try await group.reduce(.zero, max) / .seconds(1)
    }
    // Wait for the revocations that follow the unmount. The wait is bounded, because periodic
    // reports may keep the link busy.
    for _ in 0..<10 {
      let count = originLog.segmentCount
      try await Task.sleep(for: .milliseconds(200))
      if originLog.segmentCount == count { break }
    }
    let share = 1 / Double(indices.count)
    run.cpuSeconds = (try mds.cpuSeconds() - cpuSeconds) * share
    let bytes = try await origin.counters() - counters
    run.sentBytes = Int(bytes.sentBytes) / indices.count
    run.receivedBytes = Int(bytes.receivedBytes) / indices.count
    let traffic = try originLog.take()
    run.datagrams = Double(traffic.datagramCount) * share
    var files: Set<NfsFh4> = []
    for call in traffic.calls {
      let name = call.name
      run.operations[name, default: 0] += 1
      if name == "READ" || name == "READ_PLUS", let file = call.handle { files.insert(file) }
    }
    for (name, total) in try await Self.memberCalls(of: mds) where total != memberCalls[name] {
      run.operations["member " + name, default: 0] += total - (memberCalls[name] ?? 0)
    }
    run.operations = run.operations.mapValues { $0 * share }
    run.rpcs = run.operations.values.reduce(0, +)
    run.filesRead = files.count
    run.peer = try await PeerTraffic(of: peer, since: peerTraffic)
    if indices.lowerBound > 0 {
      run.peerRequests = try await Self.requestCount(of: peer) - peerRequests
    }
    return traffic.calls
  }

  /// Returns a daemon's own count of the calls on its member connections, by procedure.
  private static func memberCalls(
    of daemon: Daemon, directions: Set<Substring> = ["sent", "received"]
  ) async throws -> [String: Double] {
    let metrics = String(decoding: try await daemon.get("/metrics"), as: UTF8.self)
    var counts: [String: Double] = [:]
    for match in metrics.matches(of: #/p2pnfs_member_calls_(\w+)_total\{procedure="(\w+)"\} (\S+)/#)
    where directions.contains(match.1) {
      counts[String(match.2), default: 0] += Double(match.3) ?? 0
    }
    return counts
  }

  private static func requestCount(of peer: Daemon?) async throws -> Int {
    guard let peer else { return 0 }
    return Int(try await memberCalls(of: peer, directions: ["sent"]).values.reduce(0, +))
  }

  private func startMDS(_ mode: ImportMode, root: String, scratch: String) async throws -> Daemon {
    try FileManager.default.createDirectory(
      atPath: scratch + "/mds", withIntermediateDirectories: true)
    return try await Daemon.start(
      "mds", on: origin,
      configuration: """
        role: mds
        listen: \(origin.address):2049
        exports:
          - path: '\(root.replacing("'", with: "''"))'
            pseudo: \(Self.exportPath)
            access: ro
            clients: [0.0.0.0/0]
            \(mode == .metadata ? "serve: {metadata: true}" : "")
        layouts: \(mode == .plain ? "none" : "files")
        state_dir: \(scratch)/mds
        gossip: {listen: "\(origin.address):7946", key_file: \(origin.network.directory)/key}
        """)
  }

  private func startPeer(on node: Node, scratch: String) async throws -> Daemon {
    let cache = scratch + "/" + node.name
    try FileManager.default.createDirectory(atPath: cache, withIntermediateDirectories: true)
    return try await Daemon.start(
      "peer-\(node.name)", on: node,
      configuration: """
        role: peer
        mds: \(origin.address):2049
        listen: \(node.address):2049
        cache: {path: \(cache), bytes: 4GiB, memory_bytes: 128MiB, free_space_floor: 64MiB}
        gossip: {listen: "\(node.address):7946", key_file: \(node.network.directory)/key}
        """)
  }

  private struct Status: Decodable {
    struct Peer: Decodable { var state: String }
    var peers: [Peer]?
  }

  private func waitUntilReady(_ mds: Daemon, peerCount: Int, root: String) async throws {
    guard peerCount > 0 else { return }
    try await eventually("the peers register at the MDS", within: .seconds(60)) {
      try await Task.sleep(for: .milliseconds(100))
      let peers = try await mds.status(as: Status.self).peers ?? []
      return peers.count { $0.state == "registered" } == peerCount
    }
    // The MDS serves recently changed files itself, and the directory may just have been filled.
    var details = stat()
    let age = stat(root, &details) == 0 ? time(nil) - details.st_ctim.tv_sec : 0
    try await Task.sleep(for: .seconds(min(5, max(1, 5 - age))))
  }
}

import Benchmarks
import Foundation
import Lab
import LoadGenerator

/// A new MDS and empty peers, each on its own node, without rate limits.
///
/// The origin of the data is checked with the kernel's counters, which every build shares.
struct PathTestBed {
  private typealias Pass = ComparePaths.Pass
  private typealias Peer = Cluster.Server<PeerConfiguration>

  private let paths: ComparePaths
  private let build: ComparePaths.Build
  /// Whether the stages that are measured are locks and queues, instead of threads.
  private let timesLocks: Bool
  private let cluster: Cluster

  init(_ paths: ComparePaths, _ build: ComparePaths.Build, timesLocks: Bool, on network: Network)
    async throws
  {
    self.paths = paths
    self.build = build
    self.timesLocks = timesLocks
    cluster = try await Cluster(on: network, nodeCount: 3)
    try Data().write(to: URL(filePath: cluster.exportPath + "/file"))
    chmod(cluster.exportPath + "/file", 0o666)
    cluster.mds.program = build.probe.program
    cluster.mds.prefix = try build.probe.prefix(timingLocks: timesLocks, on: network)
    cluster.mds.configuration.exports = [
      Export(path: paths.root, servesMetadata: paths.options.mount),
      Export(path: cluster.exportPath, pseudo: "/scratch", isWritable: true, servesMetadata: true),
    ]
    // Otherwise a peer's mount would relay the first reader's READs without filling its cache.
    try await cluster.mds.start { $0.merge("placement.direct_load: 0") }
    for peer in cluster.peers {
      peer.program = cluster.mds.program
      peer.prefix = cluster.mds.prefix
      // With less free space, the first peer would hand part of the files off to the second.
      peer.configuration.cache.bytes = 16 * paths.byteCount + (64 << 20)
      let memory = paths.options.memory.map { "\($0.bytes)" } ?? "null"
      peer.configuration.merge("cache.memory_bytes: \(memory)")
    }
    try await start(cluster.peers[..<2])
  }

  private func start(_ peers: ArraySlice<Peer>) async throws {
    for peer in peers { try await peer.start() }
    // The peers learn of each other by gossip.
    try await Task.sleep(until: max(paths.settled, .now + .seconds(1)))
  }

  /// Returns one result for each path that is wanted.
  func measure() async throws -> [ComparePaths.Pass] {
    var passes: [Pass] = []
    for path in paths.wanted { passes.append(try await measure(path)) }
    return passes
  }

  private func measure(_ path: DataPath) async throws -> Pass {
    let peers = cluster.peers
    guard let files = path.files.flatMap({ paths.files[$0] }) else { return try await write() }
    switch path {
    case .origin, .shardsOrigin: return try await fill(peers[0], files, from: cluster.mds.node)
    case .peer, .shardsPeer: return try await fill(peers[1], files, from: peers[0].node)
    case .disk: return try await readFromDisk(files)
    case .forward: return try await forward(files)
    case .direct, .write: return try await observe { try await read(files, at: peers[0], .direct) }
    }
  }

  private func fill(_ peer: Peer, _ files: PathFiles, from source: Node) async throws -> Pass {
    let process = ServerProcess(pid: try peer.daemon.pid)
    let written = process.diskBytes.written
    let sent = try await source.counters().sentBytes
    var pass = try await observe { try await read(files, at: peer) }
    pass.strayShare = shortfall(Int(try await source.counters().sentBytes - sent), of: files)
    let unwritten = { shortfall(process.diskBytes.written - written, of: files) }
    pass.unwrittenShare = unwritten()
    // A peer skips cache writes when its disk falls behind, but the next path needs them.
    for _ in 0..<3 where unwritten() > 0.01 {
      _ = try await observe { try await read(files, at: peer) }
    }
    try evictFromPageCache(peer.configuration.cache.path)
    return pass
  }

  private func readFromDisk(_ files: PathFiles) async throws -> Pass {
    // A restart empties the peer's memory cache.
    try await start(cluster.peers[1...1])
    try await cluster.waitUntilRegistered(cluster.peers[1])
    try evictFromPageCache(cluster.peers[1].configuration.cache.path)
    let process = ServerProcess(pid: try cluster.peers[1].daemon.pid)
    let before = process.diskBytes.read
    var pass = try await observe { try await read(files, at: cluster.peers[1]) }
    pass.strayShare = shortfall(process.diskBytes.read - before, of: files)
    return pass
  }

  private func forward(_ files: PathFiles) async throws -> Pass {
    try await start(cluster.peers[2...])
    var before: [Double] = []
    for node in cluster.nodes { before.append(Double(try await node.counters().sentBytes)) }
    var pass = try await observe {
      try await withThrowingTaskGroup(of: Duration.self) { tasks in
        for peer in cluster.peers { tasks.addTask { try await read(files, at: peer) } }
        return try await tasks.max() ?? .zero
      }
    }
    for (node, before) in zip(cluster.nodes, before) {
      let sent = Double(try await node.counters().sentBytes) - before
      pass.forwardedShare = max(pass.forwardedShare ?? 0, sent / Double(files.storedBytes))
    }
    return pass
  }

  private func write() async throws -> Pass {
    let node = cluster.nodes[0]
    let load = TransferLoad(paths: ["/scratch/file"], connectionCount: build.connectionCount)
    let pass = try await observe {
      try await node.inside { try load.write(with: client(of: node), byteCount: paths.byteCount) }
    }
    var status = stat()
    guard stat(cluster.exportPath + "/file", &status) == 0, status.st_size == paths.byteCount else {
      throw LabError("the written file has \(status.st_size) bytes instead of \(paths.byteCount)")
    }
    return pass
  }

  private func shortfall(_ byteCount: Int, of files: PathFiles) -> Double {
    max(0, 1 - Double(byteCount) / Double(files.storedBytes))
  }

  private func client(of server: Node) -> SessionFactory {
    SessionFactory(
      ServerAddress(host: server.address), as: ClientIdentity(name: UUID().uuidString, verifier: 1))
  }

  /// Reads the files once, with a new client on a peer's node.
  private func read(_ files: PathFiles, at peer: Peer, _ route: ReadLoad.Route = .layout)
    async throws -> Duration
  {
    let isMount = paths.options.mount && route == .layout
    let export = paths.options.mount && !isMount ? "/.direct/export/" : "/export/"
    let load = TransferLoad(
      paths: files.names.map { export + $0 }, connectionCount: build.connectionCount)
    let (server, duration) = try await peer.node.inside {
      try load.read(
        with: client(of: isMount ? peer.node : cluster.mds.node), route: isMount ? .direct : route,
        copy: FileCopy(path: files.copy))
    }
    guard route == .direct || server.host == peer.node.address else {
      throw LabError("the layout does not name \(peer.name)", logTail: try peer.daemon.logTail)
    }
    return duration
  }

  /// Measures what a transfer costs the daemons.
  private func observe(_ transfer: () async throws -> Duration) async throws -> Pass {
    let daemons = try [cluster.mds.daemon] + cluster.peers.filter(\.isRunning).map { try $0.daemon }
    let totals = { try daemons.map(timesLocks ? build.probe.locks : build.probe.threads) }
    let cpuSeconds = { try daemons.map { try $0.cpuSeconds() }.reduce(0, +) }
    try await build.probe.switchClocks(on: cluster.network)
    let before = try (totals: totals(), cpuSeconds: cpuSeconds())
    let pids = daemons.map(\.pid)
    let seconds = try await transfer() / Duration.seconds(1)
    try await build.probe.switchClocks(on: cluster.network)
    // The CPU time includes the cache writes that follow the last reply.
    let written = { daemons.dropFirst().map { ServerProcess(pid: $0.pid).diskBytes.written } }
    for _ in 0..<120 {
      let earlier = written()
      try await Task.sleep(for: .milliseconds(500))
      if zip(written(), earlier).allSatisfy({ $0 - $1 < 16 << 20 }) { break }
    }
    for (daemon, pid) in zip(daemons, pids) where daemon.pid != pid {
      throw LabError("\(daemon.name) restarted during a transfer", logTail: daemon.logTail)
    }
    var pass = Pass(seconds: seconds, cpuSeconds: try cpuSeconds() - before.cpuSeconds, stages: [])
    for (index, after) in try totals().enumerated() {
      for kind: SerialStages.Kind in timesLocks ? [.queue, .lock] : [.thread] {
        let times = after.filter { $1.kind == kind }.map { id, total in
          (total.name, (total.seconds - (before.totals[index][id]?.seconds ?? 0)) / paths.gibibytes)
        }
        pass.stages.append(SerialStages(daemon: daemons[index].name, kind: kind, times: times))
      }
    }
    return pass
  }

  private func evictFromPageCache(_ directory: String) throws {
    for name in try FileManager.default.subpathsOfDirectory(atPath: directory) {
      let descriptor = open(directory + "/" + name, O_RDONLY | O_CLOEXEC)
      guard descriptor >= 0 else { continue }
      fdatasync(descriptor)
      posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
      close(descriptor)
    }
  }
}

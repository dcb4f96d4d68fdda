import Benchmarks
import Foundation
import Lab
import LoadGenerator
import Terminal

/// A way in which a file reaches a client. Each fills the cache that the next one reads.
enum DataPath: String, CaseIterable {
  case direct, origin, peer, disk

  var title: String {
    switch self {
    case .direct: "Straight from the MDS"
    case .origin: "Cold peer, from the MDS"
    case .peer: "Cold peer, from another peer"
    case .disk: "Peer, from its own disk"
    }
  }
}

/// Reads one file once along each ``DataPath``, with this build and another.
struct ComparePaths {
  /// The result of one path in one round.
  struct Pass {
    var seconds: Double
    var cpuSeconds: Double
    /// The fraction of the file that did not come from the path's source.
    var strayShare: Double?
    /// The fraction of the file that a cold peer did not write to its disk.
    var unwrittenShare: Double?
    /// The largest share that one thread has of the CPU time of the reader's peer.
    var threadShare: Double?
  }

  let root: String
  let byteCount: Int
  /// The size of the file after compression.
  let storedBytes: Int
  /// Whether the clients mount their peer instead of using layouts.
  var isMount = false
  /// The value of this build's `limits.threads`, if it is set.
  var threads: Int?
  private let rounds: Int
  /// When the file is old enough for the MDS to grant layouts.
  let settled: ContinuousClock.Instant
  private let progress: ProgressLine

  var file: String { root + "/d0/f0" }

  /// Creates the file in `root`. Its first half consists of this machine's libraries, as far as
  /// they suffice, and the rest is random.
  init(root: String, megabytes: Int, rounds: Int, _ progress: ProgressLine) throws {
    self.root = root
    self.rounds = rounds
    self.progress = progress
    byteCount = megabytes << 20
    try RandomFiles.make([byteCount], seed: 3, in: root)
    let handle = try FileHandle(forWritingTo: URL(filePath: root + "/d0/f0"))
    let libraries = try FileChoice(below: "/usr/lib", order: .name, limitBytes: byteCount / 2)
    for path in libraries.paths {
      try handle.write(contentsOf: Data(contentsOf: URL(filePath: libraries.root + "/" + path)))
    }
    // Otherwise the file would be written back during a measurement.
    try handle.synchronize()
    settled = .now + Cluster.settlingTime
    storedBytes = try Manifest(
      root: root, paths: ["d0/f0"], readBytes: 1 << 20, blockBytes: 256 << 10
    ).storedBytes
  }

  /// - Parameters:
  ///   - other: the `p2pnfsd` of another build.
  ///   - memoryBytes: the value of the peers' `cache.memory_bytes`.
  func measure(other: String?, memoryBytes: Int, into report: inout ComparisonReport) async throws {
    let names = other == nil ? ["p2pnfs"] : ["p2pnfs", "other build"]
    var results: [String: [[Pass]]] = [:]
    for round in 1...rounds {
      for name in round % 2 == 1 ? names : names.reversed() {
        progress.note("Data paths, round \(round) of \(rounds): \(name)")
        let passes = try await Network.temporary {
          try await PathTestBed(
            self, on: $0, program: name == "p2pnfs" ? nil : other, memoryBytes: memoryBytes
          ).measure()
        }
        results[name, default: []].append(passes)
      }
    }
    for (index, path) in DataPath.allCases.enumerated() {
      var metric = ComparedMetric("paths-\(path)", path.title, .bytesPerSecond, servers: [])
      for name in names {
        let passes = results[name, default: []].map { $0[index] }
        let runs = passes.map {
          ComparedRun(byteCount: byteCount, seconds: $0.seconds, serverCPUSeconds: $0.cpuSeconds)
        }
        metric.servers.append(ComparedMetric.Server(name: name, runs: runs))
        report.details += Metric.medians(passes.map { details($0, path, name) })
      }
      report.metrics.append(metric)
    }
  }

  private func details(_ pass: Pass, _ path: DataPath, _ name: String) -> [Metric] {
    let key = "\(path)_\(name.lowercased().replacing(" ", with: "_"))"
    let title = "\(path.title), \(name)"
    let gibibytes = Double(byteCount) / 1_073_741_824
    return [
      Metric("\(key)_cpu", "\(title): CPU seconds per GiB", pass.cpuSeconds / gibibytes, .ratio),
      Metric("\(key)_stray", "\(title): from other sources", pass.strayShare, .share),
      Metric("\(key)_unwritten", "\(title): not written to disk", pass.unwrittenShare, .share),
      Metric("\(key)_thread", "\(title): the busiest thread's share", pass.threadShare, .share),
    ].filter { $0.value != nil }
  }
}

/// A new MDS and two empty peers, each on its own node, without rate limits.
///
/// The origin of the data is checked with the kernel's counters, which every build shares.
private struct PathTestBed {
  private let paths: ComparePaths
  private let cluster: Cluster
  private let mds: Daemon
  private let peers: [Daemon]

  init(_ paths: ComparePaths, on network: Network, program: String?, memoryBytes: Int) async throws
  {
    self.paths = paths
    cluster = try await Cluster(on: network, nodeCount: 2)
    cluster.mds.program = program
    mds = try await cluster.mds.start {
      $0.exports[0].path = paths.root
      $0.exports[0].servesMetadata = paths.isMount
    }
    for peer in cluster.peers {
      peer.program = program
      // With less free space, the first peer would hand part of the file off to the second.
      peer.configuration.cache.bytes = 8 * paths.byteCount + (64 << 20)
      if let threads = paths.threads, program == nil {
        peer.configuration.overrides = ["limits: {threads: \(threads)}"]
      }
      peer.configuration.cache.memoryBytes = memoryBytes
    }
    try await cluster.startPeers()
    peers = try cluster.peers.map { try $0.daemon }
    // The peers learn of each other by gossip.
    try await Task.sleep(until: max(paths.settled, .now + .seconds(1)))
  }

  /// Returns one result for each ``DataPath``.
  func measure() async throws -> [ComparePaths.Pass] {
    var passes = [try await read(at: peers[0], .direct)]
    for (index, source) in [mds, peers[0]].enumerated() {
      let peer = peers[index]
      let before = try await source.node.counters().sentBytes
      var pass = try await read(at: peer, .layout)
      pass.strayShare = shortfall(Int(try await source.node.counters().sentBytes - before))
      let unwritten = { shortfall(ServerProcess(pid: peer.pid).diskBytes.written) }
      pass.unwrittenShare = unwritten()
      passes.append(pass)
      // A peer skips cache writes when its disk falls behind, but the next path needs them.
      for _ in 0..<3 where unwritten() > 0.01 { _ = try await read(at: peer, .layout) }
      try evictFromPageCache(cluster.peers[index].configuration.cache.path)
    }
    let process = ServerProcess(pid: peers[1].pid)
    let before = process.diskBytes.read
    var pass = try await read(at: peers[1], .layout)
    pass.strayShare = shortfall(process.diskBytes.read - before)
    return passes + [pass]
  }

  private func shortfall(_ byteCount: Int) -> Double {
    max(0, 1 - Double(byteCount) / Double(paths.storedBytes))
  }

  /// Reads the file once, with a new client on a peer's node.
  private func read(at peer: Daemon, _ route: ReadLoad.Route) async throws -> ComparePaths.Pass {
    let file = paths.file
    let isMount = paths.isMount && route == .layout
    let server = ServerAddress(host: (isMount ? peer : mds).node.address)
    let export = paths.isMount && !isMount ? "/.direct/export" : "/export"
    let process = ServerProcess(pid: peer.pid)
    let cpuSeconds = { try (peers + [mds]).map { try $0.cpuSeconds() }.reduce(0, +) }
    let before = try cpuSeconds()
    let threadsBefore = process.threads()
    let seconds: Double = try await peer.node.inside {
      let load = try ReadLoad(
        path: export + "/d0/f0", route: isMount ? .direct : route, readBytes: 1 << 20,
        access: .sequential, connectionCount: 1, slotCount: 8, seconds: 86_400
      ).prepare(
        server, as: ClientIdentity(name: UUID().uuidString, verifier: 1), copy: FileCopy(path: file)
      )
      guard route == .direct || isMount || load.dataServer?.host == peer.node.address else {
        throw LabError("the layout does not name \(peer.name)", logTail: peer.logTail)
      }
      load.plan.turnLimit = load.plan.fileBytes >> 20
      return try ContinuousClock().measure { _ = try load.run() } / Duration.seconds(1)
    }
    // The CPU time includes the cache writes that follow the last reply.
    try await Task.sleep(for: .milliseconds(500))
    var pass = ComparePaths.Pass(seconds: seconds, cpuSeconds: try cpuSeconds() - before)
    let threads = process.threads().map { $1.seconds - (threadsBefore[$0]?.seconds ?? 0) }
    if route == .layout { pass.threadShare = threads.max().map { $0 / threads.reduce(0, +) } }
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

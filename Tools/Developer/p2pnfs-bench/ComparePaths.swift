import Benchmarks
import Foundation
import Lab
import LoadGenerator
import Terminal

/// A way in which data travels between a client and an export.
enum DataPath: String, CaseIterable {
  case direct, origin, peer, disk
  case shardsOrigin = "shards-origin"
  case shardsPeer = "shards-peer"
  case forward, write

  var key: String { "paths-" + rawValue }

  var title: String {
    switch self {
    case .direct: "Straight from the MDS"
    case .origin: "Cold peer, from the MDS"
    case .peer: "Cold peer, from another peer"
    case .disk: "Peer, from its own disk"
    case .shardsOrigin: "32 files, from the MDS"
    case .shardsPeer: "32 files, from another peer"
    case .forward: "Three cold peers that forward"
    case .write: "Write, relayed by a peer"
    }
  }

  /// This path, and those that fill the cache which it reads.
  var withPredecessors: [DataPath] {
    switch self {
    case .peer: [.origin, self]
    case .disk: [.origin, .peer, self]
    case .shardsPeer: [.shardsOrigin, self]
    default: [self]
    }
  }

  /// The files that are read, if any.
  var files: PathFiles.Kind? {
    switch self {
    case .direct, .origin, .peer, .disk: .large
    case .shardsOrigin, .shardsPeer: .shards
    case .forward: .forwarded
    case .write: nil
    }
  }
}

/// Files that are read together. The first half of their data consists of this machine's libraries,
/// as far as they suffice, and the rest is random.
struct PathFiles {
  enum Kind: UInt64 {
    case large, shards, forwarded
  }

  /// The paths in the export.
  let names: [String]
  /// A local file with all the data.
  let copy: String
  /// The size after compression.
  let storedBytes: Int

  init(_ kind: Kind, byteCount: Int, root: String, on node: Node) async throws {
    let folder = "\(root)/\(kind)"
    copy = folder + "/d0/f0"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    try RandomFiles.make([byteCount], seed: 3 + kind.rawValue, in: folder)
    let handle = try FileHandle(forWritingTo: URL(filePath: copy))
    // The offset keeps the kinds from having blocks in common.
    try handle.seek(toOffset: kind.rawValue)
    let libraries = try FileChoice(below: "/usr/lib", order: .name, limitBytes: byteCount / 2)
    for path in libraries.paths {
      try handle.write(contentsOf: Data(contentsOf: URL(filePath: libraries.root + "/" + path)))
    }
    names = kind == .shards ? (10..<42).map { "\(kind)/\($0)" } : ["\(kind)/d0/f0"]
    if kind == .shards {
      try await node.run(
        ["split", "-n32", "--numeric-suffixes=10", copy, folder + "/"], within: .seconds(600))
    }
    // Otherwise the files would be written back during a measurement.
    try await node.run(["sync", copy] + names.map { root + "/" + $0 }, within: .seconds(600))
    storedBytes = try Manifest(
      root: root, paths: names, readBytes: 1 << 20, blockBytes: 256 << 10
    ).storedBytes
  }
}

/// Moves data once along each ``DataPath``, with this build and another.
struct ComparePaths {
  /// A `p2pnfsd`, and the `nconnect` of its clients.
  struct Build {
    var name: String
    var probe: StageProbe
    var connectionCount: Int
  }

  /// The result of one path in one round.
  struct Pass {
    var seconds: Double
    var cpuSeconds: Double
    var stages: [SerialStages]
    /// The fraction of the data that did not come from the path's source.
    var strayShare: Double?
    /// The fraction of the data that a cold peer did not write to its disk.
    var unwrittenShare: Double?
    /// The largest fraction of the data that one peer sent on.
    var forwardedShare: Double?
  }

  let options: CompareCommand
  let root: String
  let wanted: [DataPath]
  private(set) var files: [PathFiles.Kind: PathFiles] = [:]
  /// When the files are old enough for the MDS to grant layouts.
  private(set) var settled = ContinuousClock.now
  private var builds: [Build] = []

  var byteCount: Int { options.pathMegabytes << 20 }
  var gibibytes: Double { Double(options.pathMegabytes) / 1024 }

  /// Creates the files in the network's directory.
  init(_ paths: [DataPath], options: CompareCommand, on network: Network) async throws {
    self.options = options
    root = network.directory + "/files"
    wanted = DataPath.allCases.filter(paths.flatMap(\.withPredecessors).contains)
    let node = try await network.node("files")
    try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
    for kind in Set(wanted.compactMap(\.files)) {
      files[kind] = try await PathFiles(kind, byteCount: byteCount, root: root, on: node)
    }
    settled = .now + Cluster.settlingTime
    let programs = [
      ("p2pnfs", try Daemon.program("p2pnfsd"), options.connections),
      ("other build", options.otherDaemon, options.otherConnections ?? options.connections),
    ]
    for case (let name, let program?, let connectionCount) in programs {
      let probe = try await StageProbe(program: program, cores: options.cores, on: node)
      builds.append(Build(name: name, probe: probe, connectionCount: connectionCount))
    }
  }

  func measure(into report: inout ComparisonReport, _ progress: ProgressLine) async throws {
    var results: [String: [[Pass]]] = [:]
    for round in 1...options.rounds {
      for build in round % 2 == 1 ? builds : builds.reversed() {
        progress.note("Data paths, round \(round) of \(options.rounds): \(build.name)")
        results[build.name, default: []].append(try await measure(build))
      }
    }
    var ratios: [Metric] = []
    for (index, path) in wanted.enumerated() {
      var metric = ComparedMetric(path.key, path.title, .bytesPerSecond, servers: [])
      var medians: [[Metric]] = []
      for name in builds.map(\.name) {
        let passes = results[name, default: []].map { $0[index] }
        let runs = passes.map {
          ComparedRun(byteCount: byteCount, seconds: $0.seconds, serverCPUSeconds: $0.cpuSeconds)
        }
        metric.servers.append(ComparedMetric.Server(name: name, runs: runs))
        medians.append(Metric.medians(passes.map { details($0, path, name) }))
        for var stages in SerialStages.medians(passes.map(\.stages)) {
          stages.path = path.rawValue
          stages.build = name
          report.stages.append(stages)
        }
      }
      report.metrics.append(metric)
      report.details += medians.joined()
      for (row, cost) in ["CPU", "serial"].enumerated() where medians.count == 2 {
        ratios.append(
          Metric(
            "\(path.rawValue)_\(cost.lowercased())_ratio",
            "\(path.title): \(cost) time over the other build's",
            (medians[0][row].value ?? 0) / (medians[1][row].value ?? 0), .ratio))
      }
    }
    report.details += ratios
  }

  /// Runs the paths twice, because timing the locks would add to all other results.
  private func measure(_ build: Build) async throws -> [Pass] {
    func run(timingLocks: Bool) async throws -> [Pass] {
      try await Network.temporary {
        try await PathTestBed(self, build, timesLocks: timingLocks, on: $0).measure()
      }
    }
    var passes = try await run(timingLocks: false)
    for (index, timed) in try await run(timingLocks: true).enumerated() {
      passes[index].stages += timed.stages
    }
    return passes
  }

  /// Returns the CPU time, the serial time, and then the shares that apply to the path.
  private func details(_ pass: Pass, _ path: DataPath, _ name: String) -> [Metric] {
    let key = "\(path.rawValue)_\(name.replacing(" ", with: "_"))"
    let title = "\(path.title), \(name)"
    let serial = pass.stages.map(\.seconds).max() ?? 0
    return [
      Metric("\(key)_cpu", "\(title): CPU seconds per GiB", pass.cpuSeconds / gibibytes, .ratio),
      Metric("\(key)_serial", "\(title): serial time per GiB", serial, .seconds),
      Metric("\(key)_stray", "\(title): from other sources", pass.strayShare, .share),
      Metric("\(key)_unwritten", "\(title): not written to disk", pass.unwrittenShare, .share),
      Metric("\(key)_forwarded", "\(title): sent on by one peer", pass.forwardedShare, .share),
    ].filter { $0.value != nil }
  }
}

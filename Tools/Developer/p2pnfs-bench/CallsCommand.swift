import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import Terminal

extension CallLoop.Kind: ExpressibleByArgument {}

/// Measures what each kind of call costs a server whose caches are warm.
struct CallsCommand: BenchmarkCommand {
  enum Server: String, CaseIterable, ExpressibleByArgument, Sendable { case floor, peer, mds }

  static let configuration = CommandConfiguration(
    commandName: "calls",
    abstract: "Measure the CPU time or the instructions of each kind of call, beside a floor.",
    discussion: """
      A userspace client makes one call at a time, for \(CallLoop.fileCount) files of 4 KiB in \
      turn. Timers and cold caches only add to the cost, so the cheapest round counts. The \
      floor is a minimal server that checks nothing.
      """)

  @Option(parsing: .upToNextOption, help: "The servers to measure.")
  var servers = Server.allCases

  @Option(parsing: .upToNextOption, help: "The calls. 'missing' looks up a missing name.")
  var kinds = CallLoop.Kind.allCases

  @Flag(help: "Count instructions with callgrind, instead of measuring nanoseconds of CPU time.")
  var instructions = false

  @Option(help: "The number of rounds. (default: 5 for instructions, and otherwise 100)")
  var rounds: Int?

  @Option(help: "The p2pnfsd of another build, to measure instead of this one.")
  var otherDaemon: String?

  @OptionGroup var output: OutputOptions

  func validate() throws {
    try check("rounds", rounds ?? 1, 1...10_000)
    try checkOtherDaemon(otherDaemon)
  }

  /// The cost of one call, by server and kind.
  typealias Results = [String: [String: Int]]

  func measure(_ progress: ProgressLine) async throws -> Results {
    try await Network.temporary { try await measure(on: $0, progress) }
  }

  func lines(of costs: Results) -> [String] {
    let header =
      [instructions ? "instructions per call" : "CPU ns per call"] + servers.map(\.rawValue)
    let rows = kinds.map { kind in
      [kind.rawValue] + servers.map { "\(costs[$0.rawValue]?[kind.rawValue] ?? 0)" }
    }
    return TextTable.lines([header] + rows)
  }

  private func measure(on network: Network, _ progress: ProgressLine) async throws -> Results {
    let cluster = try await Cluster(on: network, nodeCount: 1)
    for number in 0..<CallLoop.fileCount {
      try Data((0..<CallLoop.fileBytes).map { _ in .random(in: 0...255) })
        .write(to: URL(filePath: "\(cluster.exportPath)/\(number)"))
    }
    try await Task.sleep(for: Cluster.settlingTime)
    var costs: Results = [:]
    for server in servers {
      progress.note("Measuring the \(server)")
      let dumps = "\(network.directory)/counts-\(server)"
      let daemon = try await start(server, in: cluster, dumps: dumps)
      if server == .peer { try await warm(daemon) }
      costs[server.rawValue] = try await cluster.nodes[0].inside {
        try measure(daemon, path: server == .mds ? ".direct/env" : "env", dumps: dumps)
      }
      await daemon.kill()
      await cluster.mds.kill()
      try? FileManager.default.removeItem(atPath: cluster.mds.configuration.stateDirectory)
    }
    return costs
  }

  private func start(_ server: Server, in cluster: Cluster, dumps: String) async throws -> Daemon {
    let valgrind = "valgrind -q --tool=callgrind --instr-atstart=no --callgrind-out-file=$0"
    let script = "exec \(valgrind) \"$@\"" + (server == .floor ? "" : " --no-watchdog")
    let prefix = instructions ? ["sh", "-c", script, dumps] : []
    guard server != .floor else {
      return try await Floor.server.start(
        on: cluster.nodes[0], from: cluster.exportPath, prefix: prefix)
    }
    let peer = cluster.peers[0]
    (cluster.mds.program, peer.program) = (otherDaemon, otherDaemon)
    cluster.mds.prefix = server == .mds ? prefix : []
    let mds = try await cluster.mds.start {
      $0.exports = [Export(path: cluster.exportPath, pseudo: "/env", servesMetadata: true)]
      $0.exports[0].isWritable = true
    }
    guard server == .peer else { return mds }
    cluster.useRuntimeDirectories()
    peer.prefix += prefix
    return try await peer.start()
  }

  /// Waits until a peer relays no more than the calls that set up a session.
  private func warm(_ peer: Daemon) async throws {
    func relayed() async throws -> Int {
      try await peer.status().counters["mount_forwarded_calls"] ?? 0
    }
    for _ in 0..<60 {
      let before = try await relayed()
      try await peer.node.inside {
        let loop = try CallLoop(to: peer.node.address, path: "env")
        for kind in CallLoop.Kind.allCases { try loop.run(kind) }
      }
      if try await relayed() - before < 20 { return }
      try await Task.sleep(for: .milliseconds(500))
    }
    throw LabError("the peer keeps relaying calls", logTail: peer.logTail)
  }

  private func measure(_ daemon: Daemon, path: String, dumps: String) throws -> [String: Int] {
    func control(_ words: String...) throws {
      let vgdb = Process()
      vgdb.executableURL = URL(filePath: "/usr/bin/vgdb")
      vgdb.arguments = ["--pid=\(daemon.pid)"] + words
      vgdb.standardError = FileHandle.nullDevice
      try vgdb.run()
      vgdb.waitUntilExit()
    }
    var (dumpCount, seconds) = (0, 0.0)
    /// Returns the cost since it was last called.
    func cost() throws -> Double {
      guard instructions else {
        let now = try daemon.cpuSeconds()
        return (now - exchange(&seconds, with: now)) * 1e9
      }
      try control("dump")
      dumpCount += 1
      let text = try String(contentsOfFile: "\(dumps).\(dumpCount)", encoding: .utf8)
      guard let total = text.firstMatch(of: /\ntotals: (\d+)/).flatMap({ Double($0.1) }) else {
        throw LabError("callgrind has counted no instructions", logTail: daemon.logTail)
      }
      return total
    }
    let loop = try CallLoop(to: daemon.node.address, path: path)
    for kind in CallLoop.Kind.allCases { try loop.run(kind) }
    if instructions { try control("instrumentation", "on") }
    _ = try cost()
    var least: [String: Int] = [:]
    for cycle in CallLoop.cycles where cycle.contains(where: kinds.contains) {
      if cycle == [.read] { try loop.run(.open) }
      for kind in repeatElement(cycle, count: rounds ?? (instructions ? 5 : 100)).joined() {
        try loop.run(kind)
        let each = Int(try cost()) / CallLoop.fileCount
        least[kind.rawValue] = min(each, least[kind.rawValue] ?? each)
      }
    }
    return least
  }
}

import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import LoadGenerator
import Terminal

/// Measures what an operator of many nodes depends on.
struct FleetCommand: BenchmarkCommand {
  static let configuration = CommandConfiguration(
    commandName: "fleet",
    abstract: "Measure how faults stay local, what failover costs, and an MDS with many nodes.",
    discussion: """
      stall    Two Linux clients read an export that is slow or stalled, while one of them and a
               third read new files of another export through their peers.
      flood    One client sends a call at a time while another keeps 1,024 in flight.
      changes  Clients repeat mkdir, rename and rmdir at an MDS with three etcd members.
      nodes    Thousands of nodes join, register, mount and idle, and are then replaced.
      """)

  enum Part: String, CaseIterable, ExpressibleByArgument { case stall, flood, changes, nodes }

  @Option(help: "Run only one part.") var only: Part?
  @Flag(help: "In the part 'stall', the clients mount their peers.") var mount = false
  @Option(help: "Another build's p2pnfsd, with which 'changes' compares this one.")
  var otherDaemon: String?
  @Option(help: "The number of nodes.") var nodes = 5000
  @Option(help: "The number of nodes that are replaced.") var replacements = 10_000
  @OptionGroup var output: OutputOptions

  func validate() throws {
    try check("nodes", nodes, 1...10_000)
    try check("replacements", replacements, 0...1_000_000)
  }

  func measure(_ progress: ProgressLine) async throws -> [Metric] {
    var metrics: [Metric] = []
    for part in only.map({ [$0] }) ?? Part.allCases {
      progress.note("Measuring: \(part.rawValue)")
      metrics += try await Network.temporary(part == .nodes ? .loopback : .namespaces) {
        switch part {
        case .stall: try await stall(on: $0)
        case .flood: try await flood(on: $0)
        case .changes: try await changes(on: $0)
        case .nodes:
          try await IdleFleet(on: $0, progress).measure(nodes, replacements)
        }
      }
    }
    return metrics
  }

  private func stall(on network: Network) async throws -> [Metric] {
    let cluster = try await Cluster(on: network, nodeCount: 3)
    let bad = try StallableExport(for: cluster.mds)
    let (sampleCount, samplesPerState) = (180, 15)
    for (number, path)
      in ((0..<sampleCount).map { "\(cluster.exportPath)/\($0)" }
      + (0..<4).map { "\(bad.source)/\($0)" }).enumerated()
    {
      let sizes =
        number < sampleCount
        ? Array(repeating: 256 << 10, count: 16) : Array(repeating: 4 << 20, count: 16)
      try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
      try RandomFiles.make(sizes, seed: UInt64(number), in: path)
    }
    cluster.mds.configuration.exports = [
      Export(path: cluster.exportPath, pseudo: "/good", servesMetadata: mount),
      Export(path: bad.path, pseudo: "/bad", servesMetadata: mount),
    ]
    try await cluster.mds.start()
    try await cluster.startPeers()
    let guests = try await cluster.bootGuests(sharesNodeAddress: true)
    for guest in guests {
      for name in ["/good", "/bad"] {
        try await guest.mount(cluster.mds.node.address, path: name, at: "/mnt" + name)
      }
    }
    try await Task.sleep(for: Cluster.settlingTime)
    var unread = Array(0..<sampleCount)
    func latencies() async throws -> [Double] {
      var medians: [Double] = []
      for guest in [guests[2], guests[0]] {
        var seconds: [Double] = []
        for _ in 0..<samplesPerState {
          let command = "cat $(find /mnt/good/\(unread.removeLast()) -type f) >/dev/null"
          let time = try await ContinuousClock().measure { try await guest.check(command) }
          seconds.append(time / .seconds(1))
        }
        medians.append(Spread(seconds)?.median ?? .nan)
      }
      return medians
    }
    func secondsUntil(_ kind: String, isListed: Bool) async throws -> Double {
      try await ContinuousClock().measure {
        try await eventually("\(kind) is listed: \(isListed)", within: .seconds(90)) {
          try await cluster.mds.status().problems.contains { $0.kind == kind } == isListed
        }
      } / .seconds(1)
    }
    _ = try await latencies()
    var before = try await latencies()
    var metrics: [Metric] = []
    for (number, kind) in ["export_slow", "export_unresponsive"].enumerated() {
      // The files are open before the fault, so that their blocks are requested from the peers.
      let readers = try (0..<2).map { client in
        try guests[client].start(
          """
          for file in $(find /mnt/bad/\(2 * number + client) -type f); do
            (dd bs=4k count=1; sleep 3; cat) <$file >/dev/null 2>&1 || touch /tmp/failed &
          done; wait; test ! -e /tmp/failed
          """)
      }
      try await Task.sleep(for: .seconds(2.5))
      let fault = Task {
        if number == 0 { try await bad.slowDown() } else { try bad.setStalled(true) }
      }
      let named = try await secondsUntil(kind, isListed: true)
      let during = try await latencies()
      fault.cancel()
      try await fault.value
      try bad.setStalled(false)
      let dropped = try await secondsUntil(kind, isListed: false)
      for reader in readers where try await reader.output().status != 0 {
        throw LabError("a reader of the faulty export has failed")
      }
      let after = try await latencies()
      let ratios = (0..<2).map { 2 * during[$0] / (before[$0] + after[$0]) }
      before = after
      metrics += [
        Metric("\(kind).other", "\(kind): latency on a third node", ratios[0], .ratio),
        Metric("\(kind).same", "\(kind): latency on one of its readers", ratios[1], .ratio),
        Metric("\(kind).named", "\(kind): listed after", named, .seconds),
        Metric("\(kind).dropped", "\(kind): dropped after", dropped, .seconds),
      ]
    }
    return metrics
  }

  /// Creates a cluster whose export is writable and has enough files for any load.
  private func writableCluster(on network: Network, nodeCount: Int) async throws -> Cluster {
    let cluster = try await Cluster(on: network, nodeCount: nodeCount)
    for number in 0..<1024 {
      try Data().write(to: URL(filePath: "\(cluster.exportPath)/\(number)"))
    }
    cluster.mds.configuration.exports = [
      Export(path: cluster.exportPath, isWritable: true, squash: .none)
    ]
    return cluster
  }

  private func load(
    _ kind: MetaLoad.Kind, on node: Node, _ cluster: Cluster, connections: Int = 1, slots: Int = 1,
    rate: Double? = nil, seconds: Double = 3
  ) async throws -> LoadResult {
    try await node.inside {
      let server = ServerAddress(host: cluster.mds.node.address, port: 2049)
      let identity = ClientIdentity(name: UUID().uuidString, verifier: 1, uid: 0)
      defer { try? SessionFactory.forget(identity, at: server) }
      let load = try MetaLoad(
        kind: kind, path: "export", connectionCount: connections, slotCount: slots, seconds: seconds
      ).prepare(server, as: identity)
      load.plan.rate = rate
      return try load.run()
    }
  }

  private func flood(on network: Network) async throws -> [Metric] {
    let cluster = try await writableCluster(on: network, nodeCount: 2)
    try await cluster.mds.start()
    func latency() async throws -> Double {
      try await load(.open, on: cluster.nodes[0], cluster, rate: 200).latencySeconds(50)
    }
    let usual = try await latency()
    var metrics: [Metric] = []
    for kind in [MetaLoad.Kind.lookup, .readdir, .create] {
      async let flood = load(
        kind, on: cluster.nodes[1], cluster, connections: 16, slots: 64, seconds: 11)
      try await Task.sleep(for: .seconds(5))
      let ratio = try await latency() / usual
      let problems = try await cluster.mds.status().problems.map(\.kind)
      let title = "a flood of \(Int(try await flood.turnsPerSecond)) \(kind.rawValue)/s \(problems)"
      metrics.append(Metric("flood.\(kind.rawValue)", "Latency in " + title, ratio, .ratio))
    }
    return metrics
  }

  private func changes(on network: Network) async throws -> [Metric] {
    let cluster = try await writableCluster(on: network, nodeCount: 4)
    let etcd = try await EtcdCluster.start(on: Array(cluster.nodes[1...]))
    defer { etcd.stop() }
    cluster.mds.configuration.merge(etcd.failoverSection())
    var runs: [[Metric]] = []
    for _ in 0..<3 {
      var rates: [[Double]] = []
      for program in [otherDaemon, nil] {
        cluster.mds.program = program
        let daemon = try await cluster.mds.start()
        try await eventually("the MDS leads") { (try? await daemon.get("/readyz")) != nil }
        let many = try await load(.rename, on: cluster.nodes[0], cluster, connections: 16)
        let one = try await load(.rename, on: cluster.nodes[0], cluster)
        rates.append([many.turnsPerSecond, one.turnsPerSecond])
      }
      runs.append(
        [16, 1].enumerated().flatMap { index, count in
          [
            Metric(
              "changes.\(count)", "Changes per second, \(count) at a time", 3 * rates[1][index],
              .number),
            Metric(
              "changes.\(count).ratio", "over the other build", rates[1][index] / rates[0][index],
              .ratio),
          ]
        })
    }
    return Metric.medians(runs)
  }
}

import Benchmarks
import Foundation
import Lab
import LoadGenerator
import Terminal

/// An MDS and peers for the gossip benchmarks.
///
/// They share one network node. The kernel has a single neighbour table for all namespaces, usually
/// with 1,024 entries, so a full mesh of 64 nodes would overflow it and lose datagrams.
struct GossipSite {
  private let node: Node
  private let key: String
  private let mds: Daemon
  private var peers: [Daemon] = []
  private let progress: ProgressLine

  /// The combined size of the Ethernet, IPv4 and UDP headers.
  private static let headerBytes = 42.0
  private static let newsCount = 5
  private static let fileBytes = 64 << 10

  private struct Document: Decodable { var detail: Status }

  private struct Status: Decodable, Sendable {
    struct Gossip: Decodable {
      var members: [String: Double]
      var membersGoneTotal: [String: Double]
      var datagramsTotal: [String: Double]?
      var bytesTotal: [String: Double]?

      var sentBytes: Double {
        (bytesTotal?["out"] ?? 0) + headerBytes * (datagramsTotal?["out"] ?? 0)
      }
    }
    struct Exchange: Decodable {
      var contentsVersions: Int
      var blocksHeld: Int
    }
    var gossip: Gossip
    var exchange: Exchange

    init(of peer: Daemon) async throws {
      let decoder = JSONDecoder()
      decoder.keyDecodingStrategy = .convertFromSnakeCase
      self = try decoder.decode(Document.self, from: Data(try await peer.get("/v1/status"))).detail
    }
  }

  /// Starts all daemons and waits until membership has converged.
  init(peerCount: Int, on network: Network, _ progress: ProgressLine) async throws {
    self.progress = progress
    node = try await network.node("gossip")
    let root = network.directory + "/export"
    try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
    try RandomFiles.make(Array(repeating: Self.fileBytes, count: Self.newsCount), seed: 3, in: root)
    key = try network.makeKey()
    mds = try await Daemon.start(
      "mds", on: node, configuration: CompareSite.mds(node, key: key).yaml)
    try await grow(to: peerCount)
  }

  /// Adds peers until there are `peerCount`, and waits until membership has converged.
  mutating func grow(to peerCount: Int) async throws {
    for number in (peers.count + 1)...peerCount {
      progress.show("Starting peer \(number) of \(peerCount)")
      var tree = CompareSite.peer(node, key: key, megabytes: 1, memory: "1MiB")
      tree.set("listen", "\(node.address):\(3000 + number)")
      tree.set("gossip.listen", "\(node.address):\(8000 + number)")
      tree.set("cache.path", "\"\(node.network.directory)/cache-\(number)\"")
      peers.append(try await Daemon.start("peer\(number)", on: node, configuration: tree.yaml))
    }
    try await until(peerCount) { $0.gossip.members["alive"] == Double(peerCount) }
    try await wait(seconds: 10, "Waiting for join announcements to finish")
  }

  /// Measures the time from the READ that brings a block to a peer until the other peers know of
  /// it. The result is an upper bound, because polling all peers takes time.
  func news() async throws -> Figure {
    var seconds: [Double] = []
    for number in 0..<Self.newsCount {
      try await wait(seconds: 2, "Block \(number + 1) of \(Self.newsCount)")
      let start = try await read(file: number)
      try await until((95 * peers.count + 99) / 100) {
        $0.exchange.contentsVersions + $0.exchange.blocksHeld > number
      }
      seconds.append((ContinuousClock.now - start) / .seconds(1))
    }
    return Figure(
      "news_seconds", "95% of the peers know of a new block within", Spread(seconds)?.median,
      .seconds, must: 1, aim: 0.3)
  }

  func rest(seconds: Int) async throws -> Figure {
    let before = try await statuses().map(\.gossip.sentBytes)
    try await wait(seconds: seconds, "Measuring idle traffic")
    let sent = zip(try await statuses(), before).map { $0.gossip.sentBytes - $1 }
    return Figure(
      "rest_bytes", "idle gossip traffic per second, busiest peer",
      sent.max().map { $0 / Double(seconds) }, .bytes, must: 4000, aim: 1000)
  }

  /// Returns the CPU usage of the MDS, in CPU seconds per second.
  /// - Parameter delay: the seconds to wait before measuring.
  func idleCost(seconds: Int, after delay: Int) async throws -> Double {
    try await wait(seconds: delay, "Waiting for \(peers.count) peers to become idle")
    let (start, before) = (ContinuousClock.now, try mds.cpuSeconds())
    try await wait(seconds: seconds, "Measuring \(peers.count) idle peers")
    if let ended = peers.first(where: { !$0.isRunning }) {
      throw LabError("\(ended.name) exited", logTail: ended.logTail)
    }
    return (try mds.cpuSeconds() - before) / ((ContinuousClock.now - start) / .seconds(1))
  }

  func falseDeaths(seconds: Int) async throws -> Figure {
    var busy: [Daemon] = []
    let spin = ["sh", "-c", "echo ready role=busy; while :; do :; done"]
    for number in 1...ProcessInfo.processInfo.activeProcessorCount {
      busy.append(try await Daemon.start("busy\(number)", on: node, command: spin))
    }
    try await wait(seconds: seconds, "Keeping every CPU busy")
    if let ended = (busy + [mds]).first(where: { !$0.isRunning }) {
      throw LabError("\(ended.name) exited", logTail: ended.logTail)
    }
    let deaths = try await statuses().compactMap { $0.gossip.membersGoneTotal["failed"] }
    return Figure(
      "false_deaths", "live members declared dead with every CPU busy for \(seconds) s",
      deaths.max(),
      .number, must: 0, aim: 0)
  }

  /// Reads a file through the peer that its layout names.
  /// - Returns: the time at which the READ was sent.
  private func read(file number: Int) async throws -> ContinuousClock.Instant {
    let read = ReadLoad(
      path: "\(CompareSite.exportPath)/d0/f\(number)", route: .layout, readBytes: Self.fileBytes,
      access: .sequential, connectionCount: 1, slotCount: 1, seconds: 60)
    let server = ServerAddress(host: node.address)
    return try await node.inside {
      let identity = ClientIdentity(name: "news-\(number)", verifier: 1)
      let load = try read.prepare(server, as: identity, copy: nil)
      load.plan.turnLimit = 1
      let start = ContinuousClock.now
      _ = try load.run()
      return start
    }
  }

  private func statuses() async throws -> [Status] {
    var statuses: [Status] = []
    for peer in peers { statuses.append(try await Status(of: peer)) }
    return statuses
  }

  /// Polls the peers in turn until `count` of them satisfy `holds`.
  private func until(_ count: Int, _ holds: (Status) -> Bool) async throws {
    let end = ContinuousClock.now + .seconds(120)
    var others = peers[...]
    while peers.count - others.count < count, let peer = others.popFirst() {
      try Task.checkCancellation()
      guard ContinuousClock.now < end else {
        throw LabError(
          "gossip did not reach \(peer.name) within two minutes", logTail: peer.logTail)
      }
      if !holds(try await Status(of: peer)) { others.append(peer) }
    }
  }

  private func wait(seconds: Int, _ title: String) async throws {
    for left in (1...seconds).reversed() {
      progress.show("\(title): \(left) s left")
      try await Task.sleep(for: .seconds(1))
    }
  }
}

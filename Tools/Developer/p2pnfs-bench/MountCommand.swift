import AdminAPI
import ArgumentParser
import Benchmarks
import Foundation
import Lab
import LoadGenerator
import NFSv4
import Terminal

/// Measures a peer's mount of an export with `serve.metadata`.
struct MountCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "mount",
    abstract: "Measure a peer's mount: READs, WRITEs, and the effect of changes and faults.",
    discussion: "The clients run in user space. docs/reference/benchmarks.md explains the results.")

  @Option(help: "The number of times that each measurement is repeated.")
  var rounds = 5

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  func validate() throws { try check("rounds", rounds, 1...20) }

  func run() async throws {
    try await report(json: json) {
      try await Network.temporary { network in
        let bed = try await MountTestBed(on: network, rounds: rounds)
        let rates = try await bed.cachedReads() + bed.writes()
        return try await rates + bed.newFiles() + bed.deadNode() + bed.stalledReads()
      }
    }
  }
}

/// /env has the files that are read. /shared has one directory for each change, and is writable as
/// /rw. /out has the files that are written. The first peer holds a whole file in RAM, and the
/// second almost nothing.
private struct MountTestBed {
  /// Passes a client from the thread that connected it to the one thread that uses it.
  private struct Moved<Value>: @unchecked Sendable {
    let value: Value
  }

  private static let fileBytes = 32 << 20
  private let cluster: Cluster
  private let rounds: Int
  private var shared: String { cluster.network.directory + "/shared" }

  init(on network: Network, rounds: Int) async throws {
    cluster = try await Cluster(on: network, nodeCount: 2)
    self.rounds = rounds
    let sizes = Array(repeating: Self.fileBytes, count: 1 + rounds)
    try RandomFiles.make(sizes, seed: 1, in: cluster.exportPath)
    for number in 0..<2 * rounds {
      let path = "\(shared)/\(number)"
      try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
      try Data().write(to: URL(filePath: path + "/old"))
    }
    let out = network.directory + "/out"
    try FileManager.default.createDirectory(atPath: out, withIntermediateDirectories: true)
    for name in ["mount", "plain"] { try Data().write(to: URL(filePath: "\(out)/\(name)")) }
    try await cluster.mds.start {
      $0.exports = [
        Export(path: cluster.exportPath, pseudo: "/env", servesMetadata: true),
        Export(path: shared, pseudo: "/shared", servesMetadata: true),
        Export(path: shared, pseudo: "/rw", isWritable: true, squash: .none),
        Export(path: out, pseudo: "/out", isWritable: true, squash: .none, servesMetadata: true),
      ]
    }
    cluster.peers[1].configuration.cache.memoryBytes = 1 << 20
    try await cluster.startPeers()
    try await Task.sleep(for: Cluster.settlingTime)
  }

  private static func identity() -> ClientIdentity {
    ClientIdentity(name: UUID().uuidString, verifier: 1, uid: 0)
  }

  private func session(at node: Node, slots: Int = 1) async throws -> PlainSession {
    try await node.inside {
      let client = PlainClient(ServerAddress(host: node.address), as: Self.identity())
      return Moved(value: try client.session(slotCount: slots))
    }.value
  }

  /// Returns a load of one second through a node's mount, or through a layout.
  private func load(
    file: Int = 0, on index: Int, _ route: ReadLoad.Route = .direct, readBytes: Int,
    connections: Int = 1, slots: Int
  ) async throws -> Load {
    let node = cluster.nodes[index]
    let (server, export) = route == .direct ? (node, "/env") : (cluster.mds.node, "/.direct/env")
    let copy = "\(cluster.exportPath)/d0/f\(file)"
    let load = ReadLoad(
      path: "\(export)/d0/f\(file)", route: route, readBytes: readBytes,
      access: readBytes > 4096 ? .sequential : .random, connectionCount: connections,
      slotCount: slots, seconds: 1)
    return try await node.inside {
      let address = ServerAddress(host: server.address)
      return Moved(
        value: try load.prepare(address, as: Self.identity(), copy: FileCopy(path: copy)))
    }.value
  }

  /// Repeats `body` until a peer passes none of its calls to the MDS.
  private func untilLocal(on index: Int, _ body: () throws -> Void) async throws {
    let peer = cluster.peers[index]
    try await eventually("\(peer.name) replies by itself", within: .seconds(60)) {
      let before = try await peer.status().counters["mount_forwarded_calls"]
      try body()
      return try await peer.status().counters["mount_forwarded_calls"] == before
    }
  }

  private func fillCache(of index: Int) async throws {
    _ = try await use("/env/d0", name: "f0", on: index)
    let whole = try await load(on: index, readBytes: 1 << 20, slots: 1)
    whole.plan.seconds = 600
    whole.plan.turnLimit = Self.fileBytes >> 20
    try await untilLocal(on: index) { _ = try whole.run() }
  }

  /// Makes a peer load a directory, and returns a function that looks up a name in it.
  private func use(_ path: String, name: String, on index: Int) async throws -> () throws -> Bool {
    let session = try await session(at: cluster.nodes[index])
    let directory = try session.lookup(path)
    func exists() throws -> Bool {
      try session.call {
        $0.append(PUTFH.self, PUTFH4args(object: directory))
        $0.append(LOOKUP.self, LOOKUP4args(objname: Array(name.utf8)))
      } read: {
        $0.status == .NFS4_OK
      }
    }
    try await untilLocal(on: index) { _ = try exists() }
    return exists
  }

  func cachedReads() async throws -> [Metric] {
    try await fillCache(of: 0)
    var metrics: [Metric] = []
    for (key, size, bytes, connections, slots) in [
      ("read_1m", "1 MiB", 1 << 20, 1, 8), ("read_4k", "4 KiB", 4096, 4, 32),
    ] {
      let mount = try await load(on: 0, readBytes: bytes, connections: connections, slots: slots)
      let layout = try await load(
        on: 0, .layout, readBytes: bytes, connections: connections, slots: slots)
      _ = try layout.run()
      metrics += Metric.medians(
        try (0..<rounds).map { _ in
          let (first, second) = try (mount.run().turnsPerSecond, layout.run().turnsPerSecond)
          return [
            Metric(key + "_mount", "Cached \(size) READs per second, mount", first, .number),
            Metric(key + "_layout", "  through a layout", second, .number),
            Metric(key + "_ratio", "  mount over layout", first / second, .ratio),
          ]
        })
    }
    return metrics
  }

  func writes() async throws -> [Metric] {
    let mount = try await session(at: cluster.nodes[0], slots: 8)
      .writeLoad("mount", in: "/out", seconds: 2)
    let plain = try await cluster.nodes[0].inside {
      let client = PlainClient(ServerAddress(host: cluster.mds.node.address), as: Self.identity())
      return Moved(
        value: try client.session(slotCount: 8).writeLoad("plain", in: "/.direct/out", seconds: 2))
    }.value
    return Metric.medians(
      try (0..<rounds).map { _ in
        let (first, second) = try (mount.run().turnsPerSecond, plain.run().turnsPerSecond)
        return [
          Metric("write_1m_mount", "1 MiB WRITEs per second, mount", first, .number),
          Metric("write_1m_plain", "  plain NFS", second, .number),
          Metric("write_1m_ratio", "  mount over plain NFS", first / second, .ratio),
        ]
      })
  }

  func newFiles() async throws -> [Metric] {
    var longest = 0.0
    for number in 0..<rounds {
      let exists = try await use("/shared/\(number)", name: "new", on: 0)
      let start = ContinuousClock.now
      try Data().write(to: URL(filePath: "\(shared)/\(number)/new"))
      try await eventually("the new file is found", within: .seconds(60), exists)
      longest = max(longest, (.now - start) / .seconds(1))
    }
    return [Metric("new_file", "Until a file created on the server is found", longest, .seconds)]
  }

  func deadNode() async throws -> [Metric] {
    let (writer, peer) = (try await session(at: cluster.mds.node), try cluster.peers[0].daemon)
    var longest = 0.0
    for number in rounds..<2 * rounds {
      let directory = try writer.lookup("/rw/\(number)")
      _ = try await use("/shared/\(number)", name: "old", on: 0)
      // Like a node without power, a stopped process does not close its connections.
      peer.stop()
      defer { peer.resume() }
      let time = try ContinuousClock().measure { try writer.openForWriting("old", in: directory) }
      longest = max(longest, time / .seconds(1))
    }
    return [Metric("dead_node", "A writer's wait for a dead node", longest, .seconds)]
  }

  func stalledReads() async throws -> [Metric] {
    try await fillCache(of: 1)
    let (hits, mds) = (try await load(on: 1, readBytes: 4096, slots: 1), try cluster.mds.daemon)
    var results: [[Metric]] = []
    for file in 1...rounds {
      var readers: [Moved<Load>] = []
      for number in 0..<25 {
        // Each size gives other offsets.
        let load = try await load(file: file, on: 1, readBytes: 4096 - number, slots: 8)
        load.plan.warmupSeconds = 0
        load.plan.seconds = 600
        load.plan.turnLimit = 8
        readers.append(Moved(value: load))
      }
      let alone = try hits.run().latencySeconds(50)
      mds.stop()
      DispatchQueue.global().asyncAfter(deadline: .now() + 2.5) { mds.resume() }
      // The check uses each reader's median, because the OPEN has loaded the first of 128 blocks.
      let stalled = readers.map { reader in
        Task { try await cluster.nodes[1].inside { try reader.value.run().latencySeconds(50) } }
      }
      try await Task.sleep(for: .milliseconds(500))
      let result = try hits.run()
      let beside = result.turns > 0 ? result.latencySeconds(50) : .infinity
      for reader in stalled where try await reader.value < hits.plan.seconds {
        throw LabError("a READ of an uncached file did not wait for the MDS")
      }
      results.append([
        Metric("disk_hit", "A disk hit's latency in µs", alone * 1e6, .number),
        Metric("disk_hit_stalled", "  while 200 READs are stalled", beside * 1e6, .number),
        Metric("disk_hit_ratio", "  stalled over none stalled", beside / alone, .ratio),
      ])
    }
    return Metric.medians(results)
  }
}

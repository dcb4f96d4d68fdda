import ArgumentParser
import Benchmarks
import Commands
import Foundation
import Lab
import LoadGenerator
import Logging
import NodeIdentity
import Terminal

/// Measures what RPC-with-TLS costs a client that reads from a peer.
struct TLSCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "tls",
    abstract: "Measure warm 1 MiB sequential READs from a peer, with and without TLS.",
    discussion: """
      A userspace pNFS client on the peer's node keeps eight READs in flight on one connection. \
      Each result is the median of several rounds in which the variants take turns.
      """)

  @Option(help: "The p2pnfsd of another build, which is measured without TLS as the baseline.")
  var baseline: String?

  @Option(help: "The number of rounds.")
  var rounds = 9

  @Option(help: "How often each round reads the file of 64 MiB.")
  var passes = 16

  @Option(help: "Write the results as JSON to this file.")
  var json: String?

  func validate() throws {
    try check("rounds", rounds, 1...1000)
    try check("passes", passes, 1...10_000)
  }

  func run() async throws {
    try await report("tls", json: json, ProgressLine()) {
      try await Network.temporary { own in
        try await Network.temporary { other in try await measure(own, other) }
      }
    }
  }

  private func measure(_ own: Network, _ other: Network) async throws -> [Figure] {
    var readers: [WarmReader] = []
    if let baseline {
      readers.append(try await WarmReader("baseline", at: WarmSite(on: other, program: baseline)))
    }
    let site = try await WarmSite(on: own, program: nil)
    guard let root = try CertificateAuthority(directory: own.directory + "/mds-state")?.certificate
    else { throw LabError("the MDS has not created a CA") }
    readers.append(try await WarmReader("plain", at: site))
    readers.append(try await WarmReader("tls", at: site, NodeCredentials(trusting: [root])))
    var runs: [[Figure]] = []
    for _ in 0..<rounds {
      var (figures, first) = ([Figure](), Double?.none)
      for reader in readers {
        let (name, result) = (reader.name, try await reader.measure(passes: passes))
        figures.append(Figure(name, "\(name): read per second", result.rate, .bytes))
        figures.append(
          Figure("\(name)_cpu", "\(name): peer's CPU time per GiB", result.cpuSeconds, .seconds))
        if let first {
          let title = "\(name): throughput relative to \(readers[0].name)"
          figures.append(Figure("\(name)_ratio", title, result.rate / first, .ratio))
        }
        first = first ?? result.rate
      }
      runs.append(figures)
    }
    return Figure.medians(runs)
  }
}

/// An MDS and a peer on one node, with one file.
private struct WarmSite: Sendable {
  static let megabytes = 64

  let mds: Daemon
  let peer: Daemon
  let loop: NodeLoop

  init(on network: Network, program: String?) async throws {
    let node = try await network.node("bench")
    let (root, key) = (network.directory + "/export", try network.makeKey())
    try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
    try RandomFiles.make([Self.megabytes << 20], seed: 1, in: root)
    let settled = ContinuousClock.now + .seconds(4)
    mds = try await Daemon.start(
      "mds", on: node, configuration: CompareSite.mds(node, key: key, allowsAnyPort: false).yaml,
      program: program)
    let tree = CompareSite.peer(node, key: key, megabytes: Self.megabytes, memory: "256MiB")
    peer = try await Daemon.start("peer", on: node, configuration: tree.yaml, program: program)
    loop = try await NodeLoop(on: node)
    try await CompareSite.untilRegistered(peer, at: mds)
    try await Task.sleep(until: settled)
  }
}

/// A client that has opened the file of a site and has read it once.
private struct WarmReader: Sendable {
  private static let slotCount = 8

  let name: String
  private let site: WarmSite
  private let client: PnfsClient
  private let file: PnfsClient.OpenFile

  init(_ name: String, at site: WarmSite, _ credentials: NodeCredentials? = nil) async throws {
    var identity = ClientIdentity(name: name, verifier: 1)
    identity.security = credentials
    self.name = name
    self.site = site
    client = try await PnfsClient.mount(
      ServerAddress(host: site.mds.node.address), as: identity, group: site.loop.group,
      socketExecutor: site.loop, logger: Logger(label: name) { _ in SwiftLogNoOpLogHandler() })
    let directory = try await client.directory([
      Array(CompareSite.exportPath.utf8), Array("d0".utf8),
    ])
    file = try await client.open(Array("f0".utf8), in: directory)
    try await read(passes: 1)
  }

  /// Returns the throughput in bytes per second, and the peer's CPU time per GiB.
  func measure(passes: Int) async throws -> (rate: Double, cpuSeconds: Double) {
    let (before, cpuSeconds) = (client.counters.dataServerBytes, try site.peer.cpuSeconds())
    let began = ContinuousClock.now
    try await read(passes: passes)
    let seconds = (ContinuousClock.now - began) / Duration.seconds(1)
    let bytes = client.counters.dataServerBytes - before
    guard bytes == passes * (WarmSite.megabytes << 20) else {
      throw LabError("\(name): the peer did not serve every READ", logTail: site.peer.logTail)
    }
    let used = try site.peer.cpuSeconds() - cpuSeconds
    return (Double(bytes) / seconds, used / Double(bytes) * 1_073_741_824)
  }

  private func read(passes: Int) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for slot in 0..<Self.slotCount {
        tasks.addTask(executorPreference: site.loop) {
          for index in stride(from: slot, to: passes * WarmSite.megabytes, by: Self.slotCount) {
            try await read(at: UInt64(index % WarmSite.megabytes) << 20)
          }
        }
      }
      try await tasks.waitForAll()
    }
  }

  private func read(at offset: UInt64) async throws {
    try await withCheckedThrowingContinuation { (done: CheckedContinuation<Void, any Error>) in
      client.read(file, at: offset, count: 1 << 20) { done.resume(with: $0.map { _ in () }) }
    }
  }
}

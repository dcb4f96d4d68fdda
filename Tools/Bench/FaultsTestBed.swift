import AdminAPI
import Benchmarks
import Foundation
import Glibc
import Lab
import LoadGenerator
import Synchronization
import Terminal

/// An MDS and eight nodes, each with a peer and two stock Linux clients. All clients read the same
/// file.
final class FaultsTestBed: Sendable {
  private static let leaseSeconds = 10
  private static let nodeCount = 8
  private static let fileBytes = 16 << 20
  private static let mountPoint = "/mnt/nfs"

  private let network: Network
  private let origin: Node
  private let nodes: [Node]
  private let peers: [Daemon]
  private let guests: [Guest]
  private let programs: [String]
  private let mds: Mutex<Daemon>
  private let progress: ProgressLine

  // MARK: Setup

  static func start(on network: Network, _ progress: ProgressLine) async throws -> FaultsTestBed {
    let origin = try await network.node("mds")
    var nodes: [Node] = []
    var localities: [String] = []
    var addresses: [String] = []
    for number in 1...nodeCount {
      let node = try await network.node("node\(number)")
      nodes.append(node)
      for _ in 0..<2 { addresses.append(try network.reserveAddress()) }
      for address in [node.address] + addresses.suffix(2) {
        localities.append("{cidr: \(address)/32, zone: one, node: \(node.name)}")
      }
    }
    let root = network.directory + "/export"
    try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
    try RandomFiles.make(Array(repeating: fileBytes, count: 6), seed: 3, in: root)
    // The writer is an unprivileged user.
    for number in 0..<6 { chmod("\(root)/d0/f\(number)", 0o666) }
    let settled = ContinuousClock.now + .seconds(4)
    progress.note("Starting a metadata server, \(nodeCount) peers and \(addresses.count) clients")
    let key = try network.makeKey()
    var configuration = CompareTestBed.mds(origin, key: key)
    configuration.set("lease_seconds", "\(leaseSeconds)")
    configuration.set(
      "exports",
      "[{path: \"\(root)\", pseudo: /export, access: rw, squash: none, "
        + "clients: [0.0.0.0/0, '::/0']}]")
    configuration.set("localities", "[\(localities.joined(separator: ", "))]")
    let mds = try await Daemon.start("mds", on: origin, configuration: configuration.yaml)
    var peers: [Daemon] = []
    for node in nodes {
      peers.append(
        try await Daemon.start(
          "peer-\(node.name)", on: node,
          configuration: peer(node, key: key, mds: origin)))
    }
    var guests: [Guest] = []
    for (index, address) in addresses.enumerated() {
      try Task.checkCancellation()
      progress.show("\(index) clients started")
      guests.append(
        try await Guest.boot(
          "client\(index + 1)", on: nodes[index / 2], address: address, userland: .whole,
          memoryMiB: 160))
    }
    var programs: [String] = []
    for guest in guests {
      programs.append(
        try guest.put(copyOf: try Daemon.program("p2pnfs-exercise"), as: "exercise"))
      try await guest.mount(origin.address, path: "/export", at: mountPoint)
    }
    try await Task.sleep(until: settled)
    return FaultsTestBed(
      network: network, origin: origin, nodes: nodes, peers: peers, guests: guests,
      programs: programs, mds: mds, progress: progress)
  }

  private init(
    network: Network, origin: Node, nodes: [Node], peers: [Daemon], guests: [Guest],
    programs: [String], mds: Daemon, progress: ProgressLine
  ) {
    self.network = network
    self.origin = origin
    self.nodes = nodes
    self.peers = peers
    self.guests = guests
    self.programs = programs
    self.mds = Mutex(mds)
    self.progress = progress
  }

  private static func peer(_ node: Node, key: String, mds: Node) -> String {
    var tree = CompareTestBed.peer(node, key: key, megabytes: 256, memory: "64MiB", mds: mds)
    tree.set("cache.path", "\"\(node.network.directory)/cache-\(node.name)\"")
    return tree.yaml
  }

  // MARK: Measuring

  func measure() async throws -> [Metric] {
    var metrics: [Metric] = []
    progress.note("A writer opens a file that all clients are reading")
    metrics.append(
      Metric(
        "conflict", "16 readers behind 8 peers: OPEN for writing granted after",
        try await conflict(), .seconds))
    progress.note("A peer is killed")
    metrics.append(
      Metric(
        "killed", "Longest READ of a client whose peer is killed",
        try await longestRead(0, for: .seconds(4)) { await self.peers[0].kill() }, .seconds))
    progress.note("A peer hangs")
    metrics.append(
      Metric(
        "hung", "Longest READ of a client whose peer hangs",
        try await longestRead(1, for: .seconds(14)) { kill(self.peers[1].pid, SIGSTOP) }, .seconds))
    progress.note("The metadata server is down for half a lease period")
    metrics.append(
      Metric(
        "outage", "Longest READ of a cached file while the MDS is down for 5 s",
        try await longestRead(2, for: .seconds(4)) { try await self.restartMDS() }, .seconds))
    progress.note("A client is killed")
    metrics.append(
      Metric(
        "client", "Time until all peers drop the grants of a killed client",
        try await untilForgotten(guests[6]), .seconds))
    progress.note("A peer's host is disconnected")
    metrics.append(
      Metric(
        "cut", "Time until new layouts exclude a disconnected peer",
        try await untilUnnamed(4), .seconds))
    return metrics
  }

  private func file(_ number: Int) -> String { "\(Self.mountPoint)/d0/f\(number)" }

  private func readByAll(_ number: Int) async throws {
    let jobs = try guests.map { try $0.start("cat \(file(number)) > /dev/null") }
    for job in jobs { _ = try await job.output(within: .seconds(60)) }
  }

  private func conflict() async throws -> Double? {
    var times: [Double] = []
    for number in 0..<3 {
      try await readByAll(number)
      times.append(
        try await origin.inside { [origin] in
          let client = PlainClient(
            ServerAddress(host: origin.address),
            as: ClientIdentity(name: "writer\(number)", verifier: 1))
          let session = try client.session(slotCount: 1)
          let folder = try session.lookup("export/d0")
          let start = ContinuousClock.now
          try session.openForWriting("f\(number)", in: folder)
          return (ContinuousClock.now - start) / .seconds(1)
        })
    }
    return Spread(times)?.median
  }

  /// Returns the highest READ latency of a node's first client, from before a fault until `time`
  /// after it.
  private func longestRead(
    _ node: Int, for time: Duration, _ fault: () async throws -> Void
  ) async throws -> Double? {
    let guest = guests[2 * node]
    let job = try guest.start("exec \(programs[2 * node]) pulse \(file(5)) --until /tmp/stop")
    try await Task.sleep(for: .seconds(2))
    try await fault()
    try await Task.sleep(for: time)
    try await guest.check("touch /tmp/stop")
    let output = try await job.output(within: .seconds(60))
    let words = output.output.split(separator: " ")
    guard words.count == 3, words[2].hasPrefix("0") else {
      throw LabError("a READ failed on \(guest.name): \(output.output)\(output.error)")
    }
    return Double(words[1])
  }

  private func restartMDS() async throws {
    await mds.withLock { $0 }.kill()
    try await Task.sleep(for: .seconds(5))
    let again = try await Daemon.start(
      "mds", on: origin,
      configuration: String(contentsOfFile: network.directory + "/mds.yml", encoding: .utf8))
    mds.withLock { $0 = again }
  }

  private func seconds(until isSo: () async throws -> Bool) async throws -> Double? {
    let start = ContinuousClock.now
    while ContinuousClock.now - start < .seconds(60) {
      if try await isSo() { return (ContinuousClock.now - start) / .seconds(1) }
      try await Task.sleep(for: .milliseconds(50))
    }
    return nil
  }

  private func untilForgotten(_ guest: Guest) async throws -> Double? {
    try await guest.check("cat \(file(4)) > /dev/null")
    let address = guest.address
    let known = { [self] in
      let list = try await mds.withLock { $0 }.get("/v1/clients")
      return try ClientDocument.list(json: list).contains { $0.address == address && $0.grants > 0 }
    }
    guard try await known() else { throw LabError("\(guest.name) has no grant") }
    guest.kill()
    return try await seconds { try await !known() }
  }

  private func untilUnnamed(_ number: Int) async throws -> Double? {
    let address = nodes[number].address + ":"
    try await nodes[number].cut()
    return try await seconds {
      let status = try StatusDocument(json: try await self.mds.withLock { $0 }.get("/v1/status"))
      return !status.peers.contains {
        $0.address.hasPrefix(address) && $0.state == "registered"
      }
    }
  }
}

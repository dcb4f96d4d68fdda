import AdminAPI
import Benchmarks
import Foundation
import Glibc
import Lab
import LoadGenerator
import Terminal

/// An MDS and eight nodes, each with a peer and two stock Linux clients. All clients read the same
/// file.
struct FaultsTestBed: Sendable {
  private static let leaseSeconds = 10
  private static let nodeCount = 8
  private static let fileBytes = 16 << 20
  private static let mountPoint = "/mnt/nfs"

  private let cluster: Cluster
  private var guests: [Guest] = []
  /// The path of `p2pnfs-exercise` in each guest.
  private var programs: [String] = []
  private let progress: ProgressLine

  init(on network: Network, _ progress: ProgressLine) async throws {
    self.progress = progress
    cluster = try await Cluster(on: network, nodeCount: Self.nodeCount)
    let root = cluster.exportPath
    try RandomFiles.make(Array(repeating: Self.fileBytes, count: 6), seed: 3, in: root)
    // The writer is an unprivileged user.
    for number in 0..<6 { chmod("\(root)/d0/f\(number)", 0o666) }
    let settled = ContinuousClock.now + Cluster.settlingTime
    progress.note("Starting a metadata server, \(Self.nodeCount) peers and their clients")
    try await cluster.mds.start {
      $0.leaseSeconds = Self.leaseSeconds
      $0.exports = [Export(path: root, isWritable: true, squash: .none)]
    }
    try await cluster.startPeers()
    for index in 0..<2 * Self.nodeCount {
      try Task.checkCancellation()
      progress.show("\(index) clients started")
      guests.append(
        try await cluster.boot(
          "client\(index + 1)", on: cluster.nodes[index / 2], userland: .whole, memoryMiB: 160))
    }
    for guest in guests {
      programs.append(try guest.put(copyOf: try Daemon.program("p2pnfs-exercise"), as: "exercise"))
      try await cluster.mount(on: guest, at: Self.mountPoint)
    }
    try await Task.sleep(until: settled)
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
        try await longestRead(0, for: .seconds(4)) { await cluster.peers[0].kill() }, .seconds))
    progress.note("A peer hangs")
    metrics.append(
      Metric(
        "hung", "Longest READ of a client whose peer hangs",
        try await longestRead(1, for: .seconds(14)) { try cluster.peers[1].daemon.stop() }, .seconds
      ))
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
    let origin = cluster.mds.node
    var times: [Double] = []
    for number in 0..<3 {
      try await readByAll(number)
      times.append(
        try await origin.inside {
          let client = SessionFactory(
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
    await cluster.mds.kill()
    try await Task.sleep(for: .seconds(5))
    try await cluster.mds.start()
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
    let known = {
      let list = try await cluster.mds.daemon.get("/v1/clients")
      return try ClientDocument.list(json: list).contains { $0.address == address && $0.grants > 0 }
    }
    guard try await known() else { throw LabError("\(guest.name) has no grant") }
    guest.kill()
    return try await seconds { try await !known() }
  }

  private func untilUnnamed(_ number: Int) async throws -> Double? {
    let peer = cluster.peers[number]
    try await peer.node.cut()
    return try await seconds {
      try await !cluster.mds.status().registeredAddresses.contains(peer.configuration.listen)
    }
  }
}

import Benchmarks
import Foundation
import Lab
import NIOPosix
import Support
import Synchronization
import Terminal

/// The cluster of a soak run: an MDS, and two nodes that each have a peer, a stock client and a
/// userspace client on one address.
///
/// On the steady node, the peer and the userspace mount last for the whole run, so that anything
/// that accumulates shows there. On the other node, each tenth has a new mount and the peer is
/// restarted under load.
final class SoakTestBed: Sendable {
  private static let steady = 0
  private static let restarting = 1
  private static let roles = ["mds", "peer"]
  /// A single open, read and close that takes longer counts as a stall.
  private static let stallSeconds = 20.0
  private static let cacheBytes = 32 << 20

  private let plan: SoakPlan
  private let cluster: Cluster
  private let loops: [NodeLoop]
  private let guests: [Guest]
  private let progress: ProgressLine
  private let tally = SoakTally()

  // MARK: Setup

  init(_ plan: SoakPlan, on network: Network, _ progress: ProgressLine) async throws {
    let cluster = try await Cluster(on: network, nodeCount: 2)
    progress.note("Creating \(plan.totalFiles) files")
    try plan.makeFiles(in: cluster.exportPath, progress)
    let settled = ContinuousClock.now + Cluster.settlingTime
    progress.note(
      "Starting an MDS with \(plan.descriptors) descriptors, 2 peers and 2 stock clients")
    cluster.mds.prefix = ["prlimit", "--nofile=\(plan.descriptors):\(plan.descriptors)"]
    try await cluster.mds.start {
      $0.exports = [Export(path: cluster.exportPath, isWritable: true, squash: .none)]
      $0.exports[0].clients = cluster.nodes.map { $0.address + "/32" }
      // As in a default installation, a client is matched with its peer by their address.
      $0.localities = [:]
      $0.merge("placement.first_read_bytes: 0")
    }
    for peer in cluster.peers {
      peer.configuration.locality = Locality(node: peer.node.name)
      // The caches are small, so that they are full before the second tenth of a full run.
      peer.configuration.cache.bytes = Self.cacheBytes
      peer.configuration.cache.memoryBytes = 256 << 10
    }
    try await cluster.startPeers()
    guests = try await cluster.bootGuests(sharesNodeAddress: true)
    var loops: [NodeLoop] = []
    for node in cluster.nodes { loops.append(try await NodeLoop(on: node)) }
    try await Task.sleep(until: settled)
    self.plan = plan
    self.cluster = cluster
    self.loops = loops
    self.progress = progress
  }

  // MARK: The run

  func run() async throws -> [SoakCheck] {
    let initial = try await SoakSample(of: cluster.mds.daemon)
    let longLived = try await mount(Self.steady)
    var verdicts: [SoakVerdict] = []
    var last: [SoakTenth] = []
    for tenth in 0..<SoakPlan.tenths {
      last = try await measure(tenth, longLived)
      guard tenth == 1 else { continue }
      let settled = try await settle(last)
      verdicts = zip(Self.roles, settled).map {
        SoakVerdict(
          role: $0, isShort: plan.isShort, second: $1,
          laterFiles: plan.totalFiles / SoakPlan.tenths * (SoakPlan.tenths - 2),
          cachedFiles: settled[1].peakTables["held_versions"] ?? 0)
      }
    }
    var checks = totals(last[0].end)
    checks += try await checksOnceMet { samples in
      zip(verdicts, samples).flatMap { $0.countGrowth($1) }
    }
    checks += zip(verdicts, last).flatMap { $0.costGrowth($1) }
    progress.note("The last client unmounts")
    await longLived.unmount()
    checks += try await checksOnceMet { samples in
      verdicts[0].fallback(samples[0], initial: initial)
        + verdicts[1].fallback(samples[1], initial: nil)
    }
    for loop in loops { try await loop.group.shutdownGracefully() }
    return checks
  }

  private func totals(_ sample: SoakSample) -> [SoakCheck] {
    let counts = tally.counts
    let revocations = sample.revocations
    return [
      SoakCheck("files", "distinct files read", Double(plan.totalFiles), .number),
      SoakCheck("revocations", "revocations", Double(revocations), .number),
      SoakCheck(
        "revocations_missing", "revocations short of the planned number",
        Double(max(0, plan.revocations - revocations)), .number, limit: 0),
      SoakCheck(
        "limit_reports", "reports of a shortage of descriptors", Double(sample.limitReports),
        .number),
      SoakCheck(
        "longest", "longest open, read and close", counts.longest / .seconds(1), .seconds,
        limit: Self.stallSeconds),
      SoakCheck(
        "mds_share", "reads served by the MDS instead of a peer",
        Double(counts.servedByMDS) / Double(counts.total), .share,
        limit: plan.isShort ? 0.25 : 0.05),
    ]
  }

  private func mount(_ node: Int) async throws -> SoakClient {
    try await SoakClient(node: node, mds: cluster.mds.node.address, loop: loops[node])
  }

  // MARK: Measuring

  /// The MDS and the steady peer, in the order of `roles`.
  private func sample() async throws -> [SoakSample] {
    [
      try await SoakSample(of: cluster.mds.daemon),
      try await SoakSample(of: cluster.peers[Self.steady].daemon),
    ]
  }

  private func measure(_ tenth: Int, _ longLived: SoakClient) async throws -> [SoakTenth] {
    let start = ContinuousClock.now
    let visitsBefore = tally.counts.total
    let before = try await sample()
    var peaks = before.map(\.tables)
    func recordPeaks(_ samples: [SoakSample]) {
      peaks = zip(peaks, samples).map { $0.merging($1.tables) { max($0, $1) } }
    }
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      let isDone = Atomic<Bool>(false)
      tasks.addTask {
        defer { isDone.store(true, ordering: .relaxed) }
        try await self.runJobs(tenth, longLived)
      }
      var nextSample = start
      while !isDone.load(ordering: .relaxed) {
        try await Task.sleep(for: .milliseconds(100))
        guard ContinuousClock.now >= nextSample else { continue }
        nextSample = .now + .seconds(1)
        recordPeaks(try await sample())
        progress.show("Tenth \(tenth + 1): \(tally.counts.total - visitsBefore) reads")
      }
      try await tasks.waitForAll()
    }
    let after = try await sample()
    recordPeaks(after)
    let visits = tally.counts.total - visitsBefore
    let results = after.indices.map { index in
      SoakTenth(
        end: after[index], peakTables: peaks[index],
        cpuMicrosecondsPerVisit: (after[index].cpuSeconds - before[index].cpuSeconds) * 1e6
          / Double(visits))
    }
    let summaries = zip(Self.roles, results).map { role, result in
      "\(role) \(result.end.descriptors) descriptors, \(Quantity.bytes(result.end.residentBytes)), "
        + "\(Int(result.cpuMicrosecondsPerVisit)) us/read"
    }
    let seconds = Text.seconds((ContinuousClock.now - start) / .seconds(1))
    progress.note(
      "Tenth \(tenth + 1): \(visits) reads in \(seconds); " + summaries.joined(separator: "; "))
    return results
  }

  /// Waits until the MDS has closed the descriptors of recently read files, which it does every
  /// five seconds, and counts the descriptors again.
  private func settle(_ tenths: [SoakTenth]) async throws -> [SoakTenth] {
    try await Task.sleep(for: .seconds(6))
    return zip(tenths, try await sample()).map { tenth, sample in
      var settled = tenth
      settled.end.descriptors = sample.descriptors
      return settled
    }
  }

  /// Samples until all results meet their criteria. A full run also checks caches, whose entries
  /// take up to a minute to expire.
  private func checksOnceMet(_ judge: ([SoakSample]) -> [SoakCheck]) async throws -> [SoakCheck] {
    let deadline = ContinuousClock.now + .seconds(plan.isShort ? 20 : 75)
    while true {
      let checks = judge(try await sample())
      if checks.allSatisfy(\.passes) || ContinuousClock.now > deadline { return checks }
      try await Task.sleep(for: .milliseconds(500))
    }
  }

  // MARK: Jobs

  private func runJobs(_ tenth: Int, _ longLived: SoakClient) async throws {
    let workers = plan.visits(tenth: tenth, node: Self.restarting)
    let restartAt = tally.counts.visits[Self.restarting] + workers.joined().count / 4
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      tasks.addTask { [self] in
        // This client returns delegations only on recall, so it would use up the server's quota.
        try await longLived.run(
          plan.visits(tenth: tenth, node: Self.steady), wantsDelegations: false, tally)
      }
      tasks.addTask { [self] in
        let client = try await mount(Self.restarting)
        try await client.run(workers, wantsDelegations: true, tally)
        await client.unmount()
      }
      tasks.addTask { [self] in try await runStockJob(tenth, node: Self.steady) }
      tasks.addTask { [self] in
        while tally.counts.visits[Self.restarting] < restartAt {
          try await Task.sleep(for: .milliseconds(20))
        }
        // The second and the last tenth are compared, so both have the same kind of restart.
        if tenth % 2 == 1 { try await restartPeer(isKilled: tenth % 4 == 1) }
        try await runStockJob(tenth, node: Self.restarting)
      }
      while try await tasks.next() != nil {}
    }
  }

  private func restartPeer(isKilled: Bool) async throws {
    let peer = cluster.peers[Self.restarting]
    if isKilled { await peer.kill() }
    try await peer.start()
  }

  /// Mounts, verifies new and old files, reads one file repeatedly with O_DIRECT, reads and then
  /// overwrites the previous job's output, and unmounts.
  private func runStockJob(_ tenth: Int, node: Int) async throws {
    let guest = guests[node]
    let files = plan.stockFiles(tenth: tenth, node: node)
    let content = files.flatMap { SoakPlan.content(of: $0) }
    let list = try guest.put(
      Array(files.map { SoakPlan.path(of: $0) + "\n" }.joined().utf8), as: "list\(tenth)")
    let expected = try guest.put(content, as: "content\(tenth)")
    let output = "out/\(guest.name)"
    let previous = tenth > 0 ? "cmp \(output) /tmp/previous" : "true"
    try await cluster.mount(on: guest)
    try await guest.check(
      """
      set -e
      cd /mnt/nfs
      xargs cat < \(list) | cmp - \(expected)
      for round in 1 2 3 4 5; do
        dd if=\(SoakPlan.path(of: 0)) of=/dev/null bs=4096 iflag=direct
      done
      \(previous)
      cat \(expected) > \(output)
      cp \(expected) /tmp/previous
      """, within: .seconds(120))
    try await guest.unmount()
    let written = FileManager.default.contents(atPath: "\(cluster.exportPath)/\(output)")
    guard written == Data(content) else {
      throw LabError("\(output) on the MDS differs from what \(guest.name) wrote")
    }
  }
}

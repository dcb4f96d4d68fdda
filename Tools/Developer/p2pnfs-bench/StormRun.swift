import Benchmarks
import Foundation
import Glibc
import Lab
import LoadGenerator
import NIOCore
import Support
import Terminal

/// One storm run: its files, nodes, daemons and measurements.
struct StormRun {
  let options: StormOptions
  let setup: StormSetup
  let topology: StormNetwork
  let cluster: Cluster
  let mds: Daemon
  let peers: [StormPeer]
  let progress: ProgressLine
  let manifestPath: String
  /// The time at which the files are old enough for their timestamps to identify a version.
  let settled: NIODeadline

  private var directory: String { topology.network.directory }
  private var leavePath: String { directory + "/leave" }

  /// The MDS does not direct clients to peers for a file that changed in the last two seconds,
  /// because another change could leave the same timestamp.
  private static let settlingSeconds = 4

  // MARK: Preparing

  /// Selects or creates the files, builds the network, and starts the MDS and the peers that do not
  /// join later.
  static func prepare(
    _ options: StormOptions, on network: Network, _ progress: ProgressLine
  ) async throws -> StormRun {
    let choice = try files(options, in: network.directory, progress)
    let age = time(nil) - choice.lastChangeSeconds
    let settled = NIODeadline.now() + .seconds(Int64(max(0, min(Self.settlingSeconds - age, 60))))
    progress.note(
      "Reading and compressing \(choice.paths.count) files, \(Quantity.bytes(choice.byteCount))"
        + " below \(choice.root)")
    let manifest = try Manifest(
      root: choice.root, paths: choice.paths, readBytes: options.readBytes.bytes,
      blockBytes: options.blockBytes)
    let manifestPath = network.directory + "/manifest.json"
    try JSONEncoder().encode(manifest).write(to: URL(filePath: manifestPath))

    progress.note("Creating \(options.peers + 1) network nodes")
    let (topology, mdsNode, nodes) = try await StormNetwork.create(for: options, on: network)
    let cluster = try Cluster(mdsNode: mdsNode, nodes: nodes)
    configure(cluster, options, exporting: choice.root, byteCount: manifest.uncompressedBytes)
    progress.note("Starting the metadata server")
    let mds = try await cluster.mds.start()
    let peers = cluster.peers.enumerated().map { StormPeer($1, number: $0 + 1, options) }
    let run = StormRun(
      options: options, setup: setup(options, manifest), topology: topology, cluster: cluster,
      mds: mds, peers: peers, progress: progress, manifestPath: manifestPath, settled: settled)
    if case .rolling = options.pattern { return run }
    progress.note("Starting peers")
    try await run.join(peers.filter { $0.fate != .late })
    return run
  }

  static func files(
    _ options: StormOptions, in directory: String, _ progress: ProgressLine
  ) throws -> FileChoice {
    let limit = options.megabytes << 20
    switch options.files {
    case .directory(let path): return try FileChoice(below: path, order: .name, limitBytes: limit)
    case .library:
      let root =
        FileChoice.libraryRoots.first { FileManager.default.fileExists(atPath: $0) } ?? "/usr/lib"
      return try FileChoice(below: root, order: .largestFirst, limitBytes: limit)
    case .random:
      let sizes = options.sizes ?? FileSizes(total: limit)
      let root = directory + "/export"
      progress.note("Creating \(sizes.bytes.count) random files")
      try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
      try RandomFiles.make(sizes.bytes, seed: options.seed, in: root)
      return try FileChoice(
        below: root, order: .name, limitBytes: sizes.bytes.reduce(0, +))
    }
  }

  static func setup(_ options: StormOptions, _ manifest: Manifest) -> StormSetup {
    StormSetup(
      peerCount: options.peers, linkRate: options.rate.bitsPerSecond, rackCount: options.racks,
      rackRate: options.rackRate.bitsPerSecond, pattern: options.pattern.description,
      files: options.files.description, fileCount: manifest.files.count,
      uncompressedBytes: manifest.uncompressedBytes, storedBytes: manifest.storedBytes,
      blockBytes: options.blockBytes, readBytes: manifest.readBytes, readAhead: options.readAhead,
      seed: options.seed, faults: options.faults)
  }

  /// - Parameter byteCount: the uncompressed size of the files below `root`.
  private static func configure(
    _ cluster: Cluster, _ options: StormOptions, exporting root: String, byteCount: Int
  ) {
    let mds = cluster.mds
    mds.program = options.daemon
    mds.configuration.exports[0].path = root
    mds.configuration.locality = Locality(rack: options.rackName(1))
    mds.configuration.localities = [:]
    mds.configuration.overrides = options.configMds.map(\.yaml)
    for (index, peer) in cluster.peers.enumerated() {
      let rack = options.rackName(options.rack(of: index + 1))
      let locality = Locality(rack: rack, node: peer.node.name)
      mds.configuration.localities[peer.node.address + "/32"] = locality
      peer.program = options.daemon
      peer.prefix = ProcessorShare.prefix(forNode: index, of: options.peers)
      peer.configuration.locality = locality
      // Make the cache twice the size of the data, so that nothing is evicted during a storm.
      peer.configuration.cache.bytes = 2 * byteCount + (64 << 20)
      peer.configuration.overrides = options.configPeer.map(\.yaml)
    }
  }

  // MARK: Joining

  /// Starts peers, a few at a time, and waits until they have registered with the MDS.
  private func join(_ joining: [StormPeer]) async throws {
    try await Self.forEach(joining) { try await $0.join() }
    for peer in joining { try await cluster.waitUntilRegistered(peer.server) }
  }

  /// Starts the readers of the given peers and waits until they have mounted.
  private func mount(_ mounting: [StormPeer]) async throws {
    let program = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
    try await Self.forEach(mounting) { try await $0.mount(plan, program: program) }
  }

  private func plan(_ peer: StormPeer) -> ReaderPlan {
    ReaderPlan(
      host: mds.node.address, port: 2049, exportPath: "/export",
      name: peer.name, verifier: options.seed &* 1_000_003 &+ UInt64(peer.number),
      manifestPath: manifestPath, readAhead: options.readAhead, fileCount: options.openFiles,
      startPath: "", leavePath: leavePath, progressPath: "")
  }

  /// Runs `body` for a few peers at a time, because starting many programs at once delays all of
  /// them.
  private static func forEach(
    _ peers: [StormPeer], _ body: @escaping @Sendable (StormPeer) async throws -> Void
  ) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for (index, peer) in peers.enumerated() {
        if index >= 4 { try await tasks.next() }
        tasks.addTask { try await body(peer) }
      }
      try await tasks.waitForAll()
    }
  }

  // MARK: Measuring

  /// Runs all readers to completion and returns the measurements.
  func measure() async throws -> StormMeasurement {
    let first = options.pattern.ordered(peers.filter { $0.fate != .late }, seed: options.seed)
    let isRolling = if case .rolling = options.pattern { true } else { false }
    if !isRolling {
      progress.note("Starting readers")
      try await mount(first)
    }
    let wait = settled - .now()
    if wait > .zero { try await Task.sleep(for: .nanoseconds(wait.nanoseconds)) }
    for peer in peers { try await peer.startBusyLoops(options.busyLoops) }
    try await setLinkFaults(true)
    for peer in peers { await peer.recordBaseline() }
    let mdsCounters = await StormPeer.counters(of: mds)
    let mdsCPUSeconds = try mds.cpuSeconds()
    let before = try await topology.counters()
    let start = NIODeadline.now() + .milliseconds(300)
    let watch = StormWatch(run: self, before: before, start: start, injectsFaults: true)
    let alternation = options.intermittent.map { seconds in
      Task {
        for round in 1... {
          try await Task.sleep(for: .seconds(seconds))
          // Cancellation would interrupt the commands, which leaves a link half changed.
          try await Task { try await setLinkFaults(round.isMultiple(of: 2)) }.value
        }
      }
    }
    defer { alternation?.cancel() }
    progress.note("Reading")
    if isRolling {
      async let joining: Void = roll(first, since: start)
      try await watch.untilFinished(first)
      try await joining
    } else {
      for (index, peer) in first.enumerated() {
        let offset = options.pattern.offset(of: index, count: first.count)
        try peer.begin(
          at: start.uptimeNanoseconds + UInt64(offset * 1e9), startSeconds: offset)
      }
      try await watch.untilFinished(first)
    }
    var measurement = try await count(
      before: before, watch.samples, mdsCounters, mdsCPUSeconds: mdsCPUSeconds)
    if let late = peers.first(where: { $0.fate == .late }) {
      try await measureLate(late, before: before, since: start, &measurement)
    }
    if options.culprits {
      // The MDS needs the peers' next reports, and then gossip's conclusions about them.
      try await Task.sleep(for: .seconds(8))
      measurement.culprits = try await mds.status().bottlenecks?.filter { $0.culprit != nil }
        .map { "\($0.node) (\($0.limit)): \($0.detail)" }
    }
    alternation?.cancel()
    _ = await alternation?.result
    try await release(&measurement)
    if options.idle > 0 { measurement.idle = try await measureIdlePeers() }
    return measurement
  }

  /// Makes the slow and lossy links as bad as the options say, or repairs them.
  private func setLinkFaults(_ isFaulty: Bool) async throws {
    for peer in peers where peer.fate == .slow {
      let (up, down) = isFaulty ? options.rates(of: peer.number) : (options.rate, options.rate)
      try await topology.limit(
        peer.node, rack: peer.rack, up: options.limit(up), down: options.limit(down))
    }
    guard !options.lossy.isEmpty else { return }
    // The receivers drop the packets, because a sender's own filter would tell TCP of the loss.
    let rules = options.lossy.flatMap { fault in
      ["saddr", "daddr"].map {
        "ip \($0) \(peers[fault.peer - 1].node.address) iifname eth0 "
          + "numgen random mod 10000 < \(min(9999, Int(fault.fraction * 10000))) drop"
      }
    }
    for node in [mds.node] + peers.map(\.node) {
      try await node.setFirewall(input: isFaulty ? rules : [])
    }
  }

  private func measureIdlePeers() async throws -> StormMeasurement.Idle {
    progress.note("Measuring the idle peers")
    try await Task.sleep(for: .seconds(30))
    let daemons = peers.compactMap(\.daemon).filter(\.isRunning)
    let processes = Set(daemons.flatMap { [$0.pid, $0.supervisorPID] }).map(ServerProcess.init)
    // Threads come and go, so keep the last sample of each.
    var samples: [[String: (seconds: Double, runs: Int)]] = [[:], [:]]
    for second in 0...options.idle {
      if second > 0 { try await Task.sleep(for: .seconds(1)) }
      for process in processes { samples[min(1, second)].merge(process.threads()) { $1 } }
    }
    var idle = StormMeasurement.Idle()
    let count = Double(daemons.count)
    for (id, last) in samples[1] {
      let first = samples[0][id] ?? (0, 0)
      idle.wakeups += Double(last.runs - first.runs) / Double(options.idle) / count
      idle.cpu += (last.seconds - first.seconds) / Double(options.idle) / count
    }
    idle.sockets = daemons.reduce(0) { $0 + Double(ServerProcess(pid: $1.pid).socketCount) } / count
    return idle
  }

  /// Collects the counters of all links and daemons.
  private func count(
    before: StormNetwork.Counters, _ samples: [StormMeasurement.Sample],
    _ mdsCounters: [String: Int], mdsCPUSeconds: Double
  ) async throws -> StormMeasurement {
    let after = try await topology.counters()
    for peer in peers { await peer.recordEnd() }
    let mdsInterface = after.node("mds", rack: 1) - before.node("mds", rack: 1)
    return StormMeasurement(
      peers: peers.map { $0.measurement(interface: link(of: $0, before, after)) },
      mds: StormMeasurement.Server(
        interface: mdsInterface,
        counters: StormPeer.difference(await StormPeer.counters(of: mds), mdsCounters),
        cpuSeconds: try mds.cpuSeconds() - mdsCPUSeconds),
      rackLinkBytes: zip(after.rackLinks, before.rackLinks).map { later, earlier in
        let passed = later - earlier
        return passed.sentBytes + passed.receivedBytes
      },
      samples: samples, coreCount: ProcessInfo.processInfo.activeProcessorCount)
  }

  private func link(
    of peer: StormPeer, _ before: StormNetwork.Counters, _ after: StormNetwork.Counters
  ) -> InterfaceTable.Counters {
    after.node(peer.name, rack: peer.rack) - before.node(peer.name, rack: peer.rack)
  }

  /// Starts the peers one after another, each followed immediately by its reader.
  private func roll(_ joining: [StormPeer], since start: NIODeadline) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for (index, peer) in joining.enumerated() {
        let offset = options.pattern.offset(of: index, count: joining.count)
        tasks.addTask {
          let due = start + .nanoseconds(Int64(offset * 1e9))
          let wait = due - .now()
          if wait > .zero { try await Task.sleep(for: .nanoseconds(wait.nanoseconds)) }
          try await joinAndBegin(peer, since: start)
        }
      }
      try await tasks.waitForAll()
    }
  }

  private func joinAndBegin(_ peer: StormPeer, since start: NIODeadline) async throws {
    try await join([peer])
    try await mount([peer])
    let now = NIODeadline.now()
    try peer.begin(
      at: now.uptimeNanoseconds, startSeconds: Double((now - start).nanoseconds) / 1e9)
  }

  /// Measures a peer that joins after the others have cached everything.
  private func measureLate(
    _ late: StormPeer, before: StormNetwork.Counters, since start: NIODeadline,
    _ measurement: inout StormMeasurement
  ) async throws {
    progress.note("\(late.name) joins")
    let earlier = try await topology.counters()
    try await joinAndBegin(late, since: start)
    let watch = StormWatch(run: self, before: before, start: start, injectsFaults: false)
    try await watch.untilFinished([late])
    let later = try await topology.counters()
    await late.recordEnd()
    measurement.lateMDSSentBytes =
      (later.node("mds", rack: 1) - earlier.node("mds", rack: 1)).sentBytes
    measurement.samples += watch.samples
    for index in measurement.peers.indices where measurement.peers[index].name == late.name {
      measurement.peers[index] = late.measurement(interface: link(of: late, before, later))
    }
  }

  /// Resumes paused peers and restores the bandwidth of slow ones, so that their readers can finish
  /// and verify their data. Then lets all readers exit.
  private func release(_ measurement: inout StormMeasurement) async throws {
    try await setLinkFaults(false)
    for peer in peers where peer.fate == .stopped || peer.fate == .slow {
      progress.note("Waiting for \(peer.name) to catch up")
      peer.daemon?.resume()
      let watch = StormWatch(
        run: self, before: try await topology.counters(), start: .now(), injectsFaults: false)
      try await watch.untilFinished([peer], includingFaulty: true)
      for index in measurement.peers.indices where measurement.peers[index].name == peer.name {
        let interface = measurement.peers[index].interface
        measurement.peers[index] = peer.measurement(interface: interface)
      }
    }
    try Data().write(to: URL(filePath: leavePath))
    for peer in peers {
      guard let reader = peer.reader else { continue }
      let exit = await reader.exit(within: .seconds(20))
      guard exit == .code(0) else {
        throw LabError(
          "the reader on \(peer.name): \(exit.map { "\($0)" } ?? "did not exit")",
          logTail: reader.logTail)
      }
    }
  }
}

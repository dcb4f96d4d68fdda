import AdminAPI
import Lab
import Terminal

/// An MDS behind a limited link, and nodes that each have a peer and a client.
///
/// With network namespaces, the kernel limits the MDS's bandwidth. On loopback, each node connects
/// through its own TCP proxy, and the proxies share one limit. Each proxy uses its node's address,
/// so that the MDS can match a client to its peer.
struct TestBed: Sendable {
  let cluster: Cluster
  let clients: [any Client]
  /// The Python that Linux clients start, or the reason why they cannot.
  private(set) var python: Result<Python, LabError> = .failure(
    LabError("only Linux clients can run a program from a mount"))
  private let workload: Workload
  private let linkMegabits: Int
  /// The link of the relays; nil in network namespaces.
  private let relayedLink: TCPRelay.Link?

  /// The Linux clients. On loopback there are none.
  var guests: [Guest] { clients.compactMap { ($0 as? LinuxClient)?.guest } }

  /// Starts the MDS and the clients, but no peer.
  /// - Throws: ``LabError`` if one of them does not start.
  init(on network: Network, nodeCount: Int, linkMegabits: Int, _ workload: Workload) async throws {
    let cluster = try await Cluster(on: network, nodeCount: nodeCount)
    self.cluster = cluster
    self.workload = workload
    self.linkMegabits = linkMegabits
    cluster.mds.configuration.exports[0].path = workload.root
    // Otherwise the requests without peers would include a refused LAYOUTGET for each READ.
    cluster.mds.configuration.grantsLayouts = false
    if network.kind == .namespaces {
      relayedLink = nil
      cluster.useRuntimeDirectories()
      do {
        let copy = try await Python(on: cluster.mds.node)
        cluster.mds.configuration.exports.append(Export(path: copy.root, pseudo: Python.exportPath))
        python = .success(copy)
      } catch let error as LabError {
        python = .failure(error)
      }
      try await cluster.mds.node.limit(megabitsPerSecond: linkMegabits)
      try await cluster.mds.start()
      let checksums = try await workload.checksums(on: cluster.mds.node)
      let guests = try await cluster.bootGuests(sharesNodeAddress: true, memoryMiB: 192)
      // Pinning uses the host's Python.
      if case .success = python {
        for (index, guest) in guests.enumerated() { try await guest.pin(to: index) }
      }
      self.clients = try guests.map { guest in
        try LinuxClient(guest, of: cluster, workload, checksums: checksums)
      }
      return
    }
    for peer in cluster.peers {
      cluster.mds.configuration.localities[peer.node.address + "/32"] = peer.configuration.locality
    }
    guard let mds = try await cluster.mds.start().ready.nfs else {
      throw LabError("the MDS reported no NFS address")
    }
    let link = TCPRelay.Link(megabitsPerSecond: linkMegabits)
    var clients: [any Client] = []
    for (number, peer) in zip(1..., cluster.peers) {
      let relay = try await TCPRelay.start(on: peer.node, to: mds, over: link)
      peer.configuration.mds = ["\(peer.node.address):\(relay.port)"]
      clients.append(
        OwnClient(name: "client\(number)", host: peer.node.address, port: relay.port, workload))
    }
    self.clients = clients
    relayedLink = link
  }

  /// Restarts the MDS with layouts, starts the peers and waits until they know each other.
  /// - Throws: ``LabError`` if a daemon does not start or join.
  func startPeers() async throws {
    try await cluster.mds.start {
      $0.grantsLayouts = true
      if case .success = python { $0.exports[1].servesMetadata = true }
    }
    try await cluster.startPeers()
    for peer in cluster.peers {
      try await eventually("\(peer.name) knows the other peers", within: .seconds(60)) {
        try await peer.status().counters["members", default: 0] >= cluster.peers.count
      }
    }
  }

  /// Makes all clients mount the export and read all files at the same time.
  /// - Throws: ``LabError`` if a daemon or a client dies, or the pass takes far too long.
  func readFiles(_ kind: Pass.Kind, _ progress: ProgressLine) async throws -> Pass {
    try await measure(kind, clients, totalBytes: workload.byteCount * clients.count, progress)
  }

  /// Makes all clients mount Python's export and start it at the same time.
  /// - Returns: nil if they cannot run Python.
  /// - Throws: as ``readFiles(_:_:)``.
  func startPython(_ kind: Pass.Kind, _ progress: ProgressLine) async throws -> Pass? {
    guard case .success(let python) = python else { return nil }
    let clients = guests.map { PythonClient(guest: $0, cluster: cluster, python: python) }
    return try await measure(kind, clients, totalBytes: nil, progress)
  }

  private func measure(
    _ kind: Pass.Kind, _ clients: [any Client], totalBytes: Int?, _ progress: ProgressLine
  ) async throws -> Pass {
    for client in clients { try await client.mount() }
    let before = try await counts()
    let ticks = ProcessorTicks()
    let start = ContinuousClock.now
    // The tasks are unstructured, so that an error need not wait for clients that are stuck.
    let (results, report) = AsyncThrowingStream.makeStream(of: [String].self)
    for client in clients {
      Task {
        do { report.yield(try await client.run()) } catch { report.finish(throwing: error) }
      }
    }
    let monitor = Task {
      do { try await watch(totalBytes, progress) } catch { report.finish(throwing: error) }
    }
    defer { monitor.cancel() }
    var failures: [String] = []
    for try await result in results.prefix(clients.count) { failures += result }
    let seconds = (ContinuousClock.now - start) / .seconds(1)
    let busyPercent = ProcessorTicks().busyPercent(since: ticks)
    monitor.cancel()
    await monitor.value
    try Task.checkCancellation()
    progress.clear()
    let added = try await counts() - before
    for client in clients { try await client.unmount() }
    return Pass(
      kind: kind, seconds: seconds, busyPercent: busyPercent, counts: added, failures: failures)
  }

  /// Shows the progress of a pass until it is cancelled or fails. It does not query the daemons,
  /// which would slow them down.
  private func watch(_ totalBytes: Int?, _ progress: ProgressLine) async throws {
    let start = ContinuousClock.now
    let goal = totalBytes.map { " of " + Quantity.bytes($0) } ?? ""
    // Python reads less than 16 MiB.
    let total = totalBytes ?? clients.count * (16 << 20)
    let limitSeconds = 600 + 3 * Double(total) * 8 / (Double(linkMegabits) * 1e6)
    let daemons = try [cluster.mds.daemon] + cluster.peers.compactMap { try? $0.daemon }
    let (sentBefore, receivedBefore) = (try await sentBytes(), try await receivedBytes())
    while true {
      try await Task.sleep(for: .milliseconds(250))
      let seconds = (ContinuousClock.now - start) / .seconds(1)
      if let dead = daemons.first(where: { !$0.isRunning }) {
        throw LabError("\(dead.name) has exited", logTail: dead.logTail)
      }
      guard seconds < limitSeconds else {
        throw LabError("the clients have not finished after \(Int(seconds)) s")
      }
      let sent = try await sentBytes() - sentBefore
      let received = min(total, try await receivedBytes() - receivedBefore)
      progress.show(
        "  \(Int(seconds)) s: the clients have read \(Quantity.bytes(received))\(goal); "
          + "the server has sent \(Quantity.bytes(sent))")
    }
  }

  /// The bytes that have left the MDS through its link.
  private func sentBytes() async throws -> Int {
    if let relayedLink { return relayedLink.sentBytes }
    return Int(try await cluster.mds.node.counters().sentBytes)
  }

  private func receivedBytes() async throws -> Int {
    var sum = 0
    for client in clients { sum += try await client.receivedBytes() }
    return sum
  }

  /// Returns the number of NFS requests and other RPCs that the MDS has received.
  private func requestCount() async throws -> Int {
    let names = ["p2pnfs_compounds_total{", "p2pnfs_member_calls_received_total{"]
    // The NFS requests of peers are in both counters.
    return try await cluster.mds.daemon.series()
      .filter { key, _ in names.contains { key.hasPrefix($0) } && !key.contains("\"COMPOUND\"") }
      .reduce(0) { $0 + Int($1.value) }
  }

  private func counts() async throws -> Counts {
    var counts = Counts(mdsEgress: try await sentBytes(), mdsRequests: try await requestCount())
    let mds = try await cluster.mds.status().counters
    counts.mdsReads = mds["read_bytes", default: 0]
    counts.mdsBlocks = mds["blocks_stored_bytes", default: 0]
    for peer in cluster.peers where peer.isRunning {
      let sources = try await peer.status().bytesBySource
      counts.memory += sources["ram", default: 0]
      counts.disk += sources["disk", default: 0]
      counts.peers += sources["peer", default: 0]
      counts.mdsFetched += sources["mds", default: 0]
    }
    return counts
  }
}

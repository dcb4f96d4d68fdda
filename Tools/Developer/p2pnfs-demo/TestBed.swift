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
  private let workload: Workload
  private let linkMegabits: Int
  /// The link of the relays; nil in network namespaces.
  private let relayedLink: Relay.Link?

  /// Starts the MDS and the clients, but no peer.
  /// - Throws: ``LabError`` if one of them does not start.
  init(on network: Network, nodeCount: Int, linkMegabits: Int, _ workload: Workload) async throws {
    let cluster = try await Cluster(on: network, nodeCount: nodeCount)
    (self.cluster, self.workload, self.linkMegabits) = (cluster, workload, linkMegabits)
    cluster.mds.configuration.exports[0].path = workload.root
    if network.kind == .namespaces {
      relayedLink = nil
      try await cluster.mds.node.limit(megabitsPerSecond: linkMegabits)
      try await cluster.mds.start()
      let checksums = try await workload.checksums(on: cluster.mds.node)
      self.clients = try await cluster.bootGuests(memoryMiB: 192).map { guest in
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
    let link = Relay.Link(megabitsPerSecond: linkMegabits)
    var clients: [any Client] = []
    for (number, peer) in zip(1..., cluster.peers) {
      let relay = try await Relay.start(on: peer.node, to: mds, over: link)
      peer.configuration.mds = ["\(peer.node.address):\(relay.port)"]
      clients.append(
        OwnClient(name: "client\(number)", host: peer.node.address, port: relay.port, workload))
    }
    (self.clients, relayedLink) = (clients, link)
  }

  /// Starts the peers and waits until they know each other.
  /// - Throws: ``LabError`` if a peer does not start or join.
  func startPeers() async throws {
    try await cluster.startPeers()
    for peer in cluster.peers {
      try await eventually("\(peer.name) knows the other peers", within: .seconds(60)) {
        try await peer.status().counters["members", default: 0] >= cluster.peers.count
      }
    }
  }

  /// Makes all clients mount the export and read all files at the same time.
  /// - Throws: ``LabError`` if a daemon or a client dies, or the pass takes far too long.
  func measure(_ kind: Pass.Kind, _ progress: ProgressLine) async throws -> Pass {
    for client in clients { try await client.mount() }
    let before = try await counts()
    let start = ContinuousClock.now
    // The tasks are unstructured, so that an error need not wait for clients that are stuck.
    let (results, report) = AsyncThrowingStream.makeStream(of: [String].self)
    for client in clients {
      Task {
        do { report.yield(try await client.readAll()) } catch { report.finish(throwing: error) }
      }
    }
    let monitor = Task {
      do { try await watch(progress) } catch { report.finish(throwing: error) }
    }
    defer { monitor.cancel() }
    var failures: [String] = []
    for try await result in results.prefix(clients.count) { failures += result }
    let seconds = (ContinuousClock.now - start) / .seconds(1)
    monitor.cancel()
    await monitor.value
    try Task.checkCancellation()
    progress.clear()
    let added = try await counts() - before
    for client in clients { try await client.unmount() }
    return Pass(kind: kind, seconds: seconds, counts: added, failures: failures)
  }

  /// Shows the progress of a pass until it is cancelled or fails. It does not query the daemons,
  /// which would slow them down.
  private func watch(_ progress: ProgressLine) async throws {
    let (start, total) = (ContinuousClock.now, workload.byteCount * clients.count)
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
        "  \(Int(seconds)) s: the clients have read \(Quantity.bytes(received)) of "
          + "\(Quantity.bytes(total)); the server has sent \(Quantity.bytes(sent))")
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

  private func counts() async throws -> Counts {
    var counts = Counts(mdsEgress: try await sentBytes())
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

import Foundation
import Glibc

/// A cluster with MDS failover under load, into which faults are injected one at a time.
///
/// ```
///  etcd1  etcd2  etcd3     mds1         mds2        node1     node2     node3
///    │      │      │    keepalived   keepalived     peer      peer      peer, recorder
///    │      │      │        │            │          client    client    idle client
///    └──────┴──────┴────────┴────────────┴────────────┴─────────┴─────────┘
/// ```
///
/// Every operation of the clients' applications goes into a ``FailoverHistory``. Both MDS hosts
/// export the same local directory, so a failed host does not lose its page cache. As in the Helm
/// chart, the peers cannot see their clients' mounts, and so treat them as soft ones.
public final class FailoverTestBed {
  private typealias Leader = FailoverServers.Leader

  private static let peerCount = 3
  /// How long any step may take before the test bed counts as stuck. It is not a latency target.
  private static let timeoutSeconds = 90.0

  private let directory: String
  private let etcdNodes: [Node]
  private let etcd: EtcdCluster
  private let etcdLeaseSeconds: Int
  private let recorder: HistoryRecorder
  private let servers: FailoverServers
  private var clients: FailoverClients
  private let cluster: Cluster
  /// The `p2pnfsd` of the build to which upgrades switch and back; nil for this one.
  public var otherDaemon: String?

  /// Starts all machines, and returns when the applications are running.
  /// - Parameters:
  ///   - network: an empty network. Closing it stops the test bed.
  ///   - leaseSeconds: the NFS lease.
  ///   - etcdLeaseSeconds: the leader's lease in etcd.
  /// - Throws: ``LabError`` if a machine does not start.
  public init(on network: Network, leaseSeconds: Int = 20, etcdLeaseSeconds: Int = 5) async throws {
    directory = network.directory
    self.etcdLeaseSeconds = etcdLeaseSeconds
    let root = network.directory + "/export"
    // Programs start during a failover only from a tree that no writable export reaches.
    let software = network.directory + "/software"
    let work = network.directory + "/work"
    try FailoverClients.makeFiles(in: root, software: software, work: work)
    chmod(work, 0o700)
    let settled = ContinuousClock.now + Cluster.settlingTime
    let hosts = try await network.nodes("mds", 2)
    let service = try network.reserveAddress()
    let nodes = try await network.nodes("node", FailoverClients.count)
    let cluster = try Cluster(mdsNode: hosts[0], nodes: nodes)
    self.cluster = cluster
    async let guests = cluster.bootGuests(userland: .whole)
    etcdNodes = try await network.nodes("etcd", 3)
    etcd = try await EtcdCluster.start(on: etcdNodes)
    let failover = etcd.failoverSection(leaseSeconds: etcdLeaseSeconds)
    let candidates = hosts.map { host in
      let mds = cluster.makeMDS(host.name, on: host)
      var configuration = mds.configuration
      configuration.listen = "0.0.0.0:2049"
      configuration.gossip.listen = "0.0.0.0:7946"
      configuration.advertise = service
      configuration.admin.tokenFile = cluster.tokenFile
      configuration.leaseSeconds = leaseSeconds
      configuration.locality.node = host.name
      configuration.exports = [
        Export(path: root, isWritable: true, squash: .none),
        Export(path: root, pseudo: "/env", squash: .none, servesMetadata: true),
        Export(path: software, pseudo: "/software", squash: .none, servesMetadata: true),
        Export(path: work, pseudo: "/direct", isWritable: true, squash: .none),
        Export(
          path: work, pseudo: "/relayed", isWritable: true, squash: .none, servesMetadata: true),
      ]
      configuration.exports[4].servesPrivate = true
      configuration.merge(failover)
      mds.configuration = configuration
      return mds
    }
    recorder = try await HistoryRecorder(on: nodes[2])
    servers = try await FailoverServers(candidates, serviceAddress: service, recorder: recorder)
    clients = FailoverClients(guests: try await guests)
    for peer in cluster.peers.prefix(Self.peerCount) {
      try await peer.start { $0.mds = hosts.map { $0.address + ":2049" } }
    }
    try await settle()
    try await Task.sleep(until: settled)
    let count = try await clients.start(server: service, recorder: recorder, at: nodes[2].address)
    try await wait("all applications are running") { _ in
      Set(recorder.history.operations.filter { $0.kind != .lead }.map(\.worker)).count == count
    }
    try await waitForProgress()
  }

  deinit {
    try? recorder.save(to: directory + "/history.txt")
    recorder.stop()
    etcd.stop()
  }

  /// The operations so far.
  public var history: FailoverHistory { recorder.history }

  /// Stops the applications, and checks the history and the exported files.
  /// - Returns: a description of each violation.
  /// - Throws: ``LabError`` if an application does not stop.
  public func finish() async throws -> [String] {
    try await clients.stop()
    let pages = try FailoverClients.pages(in: directory + "/export")
    return history.violations() + history.lostWrites(in: pages)
  }

  /// The running daemons: the leader, and the peers of the two active clients.
  /// - Throws: ``LabError`` if no server leads.
  public func daemons() async throws -> [Daemon] {
    try [servers.candidates[await settle().host].daemon]
      + cluster.peers.prefix(2).map { try $0.daemon }
  }

  // MARK: Faults

  /// Makes the idle client renew its lease. A failover that follows is the worst case: the client
  /// sends nothing for two thirds of a lease, and the grace period waits for it.
  /// - Throws: ``LabError`` if the command fails in the guest or the guest has died.
  public func renewIdleLease() async throws {
    try await clients.idle.check("busybox stat -f /mnt/nfs")
  }

  /// Injects a fault, waits until every application has made progress, and repairs the test bed.
  /// - Parameters:
  ///   - fault: what fails.
  ///   - variant: from 0 to 1. It selects the etcd members that fail, where 0 includes etcd's
  ///     leader, the moment of a second failure, and the length of the outage after lost replies.
  /// - Throws: ``LabError`` with the servers' logs if the test bed does not recover.
  public func inject(_ fault: FailoverFault, variant: Double = 0) async throws -> FailoverRound {
    var old = try await settle()
    let host = servers.nodes[old.host]
    var members: [Node] = []
    if fault == .etcdMember || fault == .etcdQuorum {
      let first = try await etcd.leader() + Int(variant * 3)
      members = (0..<(fault == .etcdMember ? 1 : 2)).map { etcdNodes[(first + $0) % 3] }
    }
    let began = recorder.now
    for member in members { try await member.cut() }
    switch fault {
    case .handover: try await host.run([try Daemon.program("p2pnfs"), "failover"])
    case .kill: await servers.candidates[old.host].kill()
    case .lostReplies: try await loseReplies(of: old, outageSeconds: 8.5 - variant * 3)
    case .cut: try await host.cut()
    case .freeze: servers.freeze(old)
    case .etcdPartition: try await isolate(host, from: etcdNodes.map(\.address))
    case .clientPartition:
      try await isolate(host, from: clients.guests.flatMap { [$0.address, $0.node.address] })
    case .secondFailure: old = try await failTwice(old, after: variant * 2)
    case .etcdMember: try await watch(seconds: Double(etcdLeaseSeconds) + 0.5)
    case .etcdQuorum:
      try await wait("the leader stops without a quorum") { $0.isEmpty }
      try await watch(seconds: variant * 2)
      for member in members { try await member.restore() }
    case .replacement: try await replace(cluster.peers[2])
    case .peerUpgrade, .upgrade:
      let count = Self.peerCount + (fault == .upgrade ? servers.candidates.count : 0)
      for program in [otherDaemon, nil] {
        for index in (0..<count).shuffled() { try await restart(index, with: program) }
      }
    }
    var takeover: Double?
    let keepsLeader = [.etcdMember, .replacement, .peerUpgrade].contains(fault)
    if !keepsLeader, fault != .upgrade {
      try await successor(of: old)
      takeover = recorder.now - began
      // A frozen leader that still exists now goes into the history after its successor.
      _ = await servers.leaders()
      servers.thaw()
      // This fault needs many rounds, and `kill` measures the wait for an idle client.
      if fault == .lostReplies { try await renewIdleLease() }
    }
    try await waitForProgress()
    try await repair(fault, on: old.host, members: members)
    let current = try await settle()
    guard !keepsLeader || current == old else {
      throw LabError("\(fault.rawValue) caused a failover", logTail: servers.logTails)
    }
    // A host that returns must not disturb the clients either.
    try await waitForProgress()
    let seen = history
    return FailoverRound(
      fault: fault, time: began, takeover: takeover,
      cachedRead: seen.longest(.cachedRead, since: began),
      programStart: seen.longest(.start, since: began), open: seen.longest(.open, since: began),
      write: seen.longest(.write, .append, .change, since: began))
  }

  private func replace(_ peer: Cluster.Server<PeerConfiguration>) async throws {
    await peer.kill()
    try FileManager.default.removeItem(atPath: peer.configuration.cache.path)
    try await peer.start()
    let list = try await servers.candidates[settle().host].command("peers", "identities")
    guard list.split(separator: "\n").count == 1 + Self.peerCount else {
      throw LabError("the new node has not replaced the old one:\n\(list)")
    }
  }

  /// Restarts a peer or, with a higher index, a server, and waits until all applications continue.
  private func restart(_ index: Int, with program: String?) async throws {
    if index < Self.peerCount {
      cluster.peers[index].program = program
      try await cluster.peers[index].start()
    } else {
      servers.candidates[index - Self.peerCount].program = program
      try await servers.candidates[index - Self.peerCount].start()
    }
    try await settle()
    try await waitForProgress()
  }

  private func isolate(_ host: Node, from addresses: [String]) async throws {
    let list = "{ \(addresses.joined(separator: ", ")) }"
    try await host.setFirewall(input: ["ip saddr \(list) drop"], output: ["ip daddr \(list) drop"])
  }

  /// Drops the leader's replies and kills it. The writer's peer reaches no MDS for some time,
  /// because it cuts its client off only after five seconds, and many takeovers are quicker.
  private func loseReplies(of leader: Leader, outageSeconds: Double) async throws {
    let host = servers.nodes[leader.host]
    // Changes wait for their intents, so that the lost replies are theirs and not those of lookups.
    try await host.setFirewall(output: ["tcp dport 2379 drop"])
    try await Task.sleep(for: .milliseconds(400))
    // Bare acknowledgements pass, or TCP would soon hold back further calls.
    try await host.setFirewall(output: ["tcp sport 2049 ip length > 80 drop"])
    try await Task.sleep(for: .milliseconds(700))
    await servers.candidates[leader.host].kill()
    // The kernel would go on trying to deliver those replies, and only then close the connections.
    _ = try await host.attempt(["ss", "--kill", "--tcp", "sport = :2049"])
    let node = cluster.peers[1].node
    let all = servers.nodes.map(\.address).joined(separator: ", ")
    try await node.setFirewall(output: ["ip daddr { \(all) } tcp dport 2049 reject with tcp reset"])
    try await watch(seconds: outageSeconds)
    try await node.setFirewall()
  }

  /// Kills the leader, and then its successor, which is returned.
  private func failTwice(_ first: Leader, after seconds: Double) async throws -> Leader {
    // The grace period continues until this client has reclaimed its lock.
    clients.idle.pause()
    defer { clients.idle.resume() }
    kill(first.pid, SIGKILL)
    let second = try await successor(of: first)
    try await watch(seconds: seconds)
    guard await servers.isInGrace(second) else {
      throw LabError("the grace period ended without a lock holder", logTail: servers.logTails)
    }
    await servers.candidates[second.host].kill()
    return second
  }

  private func repair(_ fault: FailoverFault, on host: Int, members: [Node]) async throws {
    switch fault {
    case .handover, .freeze, .replacement, .peerUpgrade, .upgrade: break
    case .kill, .secondFailure: try await servers.candidates[host].start()
    case .lostReplies:
      try await servers.nodes[host].setFirewall()
      try await servers.candidates[host].start()
    case .cut: try await servers.nodes[host].restore()
    case .etcdPartition, .clientPartition: try await servers.nodes[host].setFirewall()
    case .etcdMember, .etcdQuorum:
      for member in members { try await member.restore() }
      try await etcd.waitUntilHealthy()
    }
  }

  // MARK: Waiting

  /// Polls the servers until a condition holds for the current leaders, and returns those.
  @discardableResult
  private func wait(_ what: @autoclosure () -> String, until isMet: ([Leader]) async throws -> Bool)
    async throws -> [Leader]
  {
    let deadline = recorder.now + Self.timeoutSeconds
    while recorder.now < deadline {
      try await clients.checkRunning()
      let leaders = await servers.leaders()
      if try await isMet(leaders) { return leaders }
      try await Task.sleep(for: .milliseconds(100))
    }
    let violations = Array(history.violations().prefix(10))
    let guests = await clients.diagnostics()
    throw LabError(
      (["timed out: \(what())"] + violations).joined(separator: "\n"),
      logTail: servers.logTails + guests)
  }

  private func watch(seconds: Double) async throws {
    let end = recorder.now + seconds
    try await wait("\(seconds) s pass") { _ in recorder.now >= end }
  }

  @discardableResult
  private func successor(of old: Leader) async throws -> Leader {
    let leaders = try await wait("a new leader serves") { $0.contains { $0 != old } }
    return leaders.filter { $0 != old }[0]
  }

  @discardableResult
  private func settle() async throws -> Leader {
    let leaders = try await wait("one leader has the address, a standby and all peers") { leaders in
      guard leaders.count == 1 else { return false }
      return try await servers.isComplete(under: leaders[0], peerCount: Self.peerCount)
    }
    return leaders[0]
  }

  private func waitForProgress() async throws {
    let since = recorder.now
    try await wait("progress of \(history.stalled(since: since).joined(separator: ", "))") { _ in
      history.stalled(since: since).isEmpty
    }
  }
}

import Support

/// One simulated history of an MDS, peers and clients, determined by a seed. Clients read, write
/// and truncate a few files, partly through peers. Meanwhile processes are killed, paused or
/// partitioned, connections break, the wall clock jumps, files are modified directly on the server,
/// disks fail, and the MDS fails over. Then the faults end, and every client must make progress.
///
/// The history runs the daemons' real code: the MDS's operations, sessions, state tables and
/// recovery, and the data server's grants, lease and memory cache.
public struct CoherenceHistory {
  /// The result of a history.
  public struct Outcome: Hashable, Sendable {
    /// The first violation, or nil if there was none.
    public var failure: String?
    /// The number of blocks that clients read.
    public var readCount = 0
    /// The number of blocks that data servers served.
    public var servedCount = 0
    /// The number of those served under a previous leader's grant by a peer that knew the new
    /// leader.
    public var retainedCount = 0
    /// The number of failovers.
    public var failoverCount = 0
    /// The number of signed grants that clients presented to peers, by outcome.
    public var signedGrants: [SignedGrantFate: Int] = [:]

    /// Creates an empty outcome.
    public init() {}
  }

  static let leaseSeconds: UInt32 = 5
  /// How long a direct change on the server may go undetected: until the next scan of delegated
  /// files, plus the time until an unreachable peer is abandoned and its lease expires.
  static let localBound = Duration.seconds(2 * Int64(leaseSeconds) + 3)
  private static let trouble = Duration.seconds(14)
  /// Long enough for a grace period and two callback timeouts.
  private static let recovery = Duration.seconds(12)

  /// The participants of a history.
  private final class Cast {
    let world: CoherenceWorld
    let tree: CoherenceTree
    let disk = CoherenceDiskBox()
    let serverHost = CoherenceHost("server")
    var server: CoherenceServer?
    var peers: [CoherencePeer] = []
    var clients: [CoherenceClient] = []
    var flaw: CoherenceFlaw?
    var failoverCount = 0
    var peerFailure: String?
    var peersCheckedAt = Instant.zero

    init(seed: UInt64, log: ((String) -> Void)?) {
      world = CoherenceWorld(seed: seed, log: log)
      tree = CoherenceTree(
        world, fileCount: 2, blockCount: 3, localBound: CoherenceHistory.localBound)
    }

    func startServer() {
      world.note("the server starts")
      world.start(serverHost)
      server = CoherenceServer(
        world, tree, disk, host: serverHost, leaseSeconds: CoherenceHistory.leaseSeconds)
    }

    var failover: CoherenceFailover {
      CoherenceFailover(
        world: world, disk: disk, host: serverHost, sessions: sessions,
        skipsLeaseHolders: flaw == .leaderSkipsLeaseHolders, server: { self.server },
        stop: { self.server = nil }, start: { self.startServer() },
        count: { _ in self.failoverCount += 1 })
    }

    var sessions: [CoherenceSession] { peers.map(\.session) + clients.map(\.session) }
  }

  /// Runs a history.
  /// - Parameters:
  ///   - flaw: a bug to inject.
  ///   - log: called with a line of text for each significant event.
  public static func run(
    seed: UInt64, flaw: CoherenceFlaw? = nil, log: ((String) -> Void)? = nil
  ) -> Outcome {
    let cast = Cast(seed: seed, log: log)
    cast.flaw = flaw
    let world = cast.world
    defer {
      // Break the reference cycles.
      world.end()
      for session in cast.sessions { session.end() }
      cast.server = nil
      cast.peers = []
      cast.clients = []
    }
    cast.startServer()
    let server = { [weak cast] in cast?.server }
    let peers = { [weak cast] in cast?.peers ?? [] }
    for number in 1...2 as ClosedRange<UInt8> {
      cast.peers.append(
        CoherencePeer(world, number: number, flaw: flaw, others: peers, server: server))
    }
    for number in 1...3 as ClosedRange<UInt8> {
      cast.clients.append(
        CoherenceClient(world, cast.tree, number: number, peers: peers, server: server))
    }
    scheduleFaults(cast)
    var outcome = Outcome()
    let end = world.now + trouble
    while failure(cast) == nil, world.step(until: end) {}
    outcome.failure = failure(cast) ?? recover(cast)
    outcome.readCount = cast.tree.withOracle { $0.readCount }
    outcome.servedCount = cast.peers.reduce(0) { $0 + $1.servedCount }
    for peer in cast.peers { outcome.signedGrants.merge(peer.signedGrants, uniquingKeysWith: +) }
    outcome.retainedCount = cast.peers.reduce(0) { $0 + $1.retainedCount }
    outcome.failoverCount = cast.failoverCount
    return outcome
  }

  private static func failure(_ cast: Cast) -> String? {
    if cast.peerFailure == nil, cast.world.now - cast.peersCheckedAt >= .milliseconds(200) {
      cast.peersCheckedAt = cast.world.now
      let oracle = cast.tree.withOracle { $0 }
      cast.peerFailure = cast.peers.compactMap { $0.checkRepeatedReads(with: oracle) }.first
    }
    return cast.clients.lazy.compactMap(\.failure).first ?? cast.peerFailure
  }

  // MARK: Faults

  private static func scheduleFaults(_ cast: Cast) {
    let world = cast.world
    for _ in 0..<Int.random(in: 2...6, using: &world.random) {
      world.post(after: world.duration(2000...13_000), on: nil, isFault: true) { [weak cast] in
        if let cast { injectRandomFault(cast) }
      }
    }
  }

  private static func injectRandomFault(_ cast: Cast) {
    let world = cast.world
    let hosts = cast.peers.map(\.host) + cast.clients.map(\.host) + [cast.serverHost]
    let until = world.now + world.duration(100...9000)
    switch Int.random(in: 0..<16, using: &world.random) {
    case 0, 1: killServer(cast)
    case 2:
      guard let peer = world.pick(cast.peers) else { return }
      world.restart(peer.host) { peer.start() }
    case 3:
      guard let client = world.pick(cast.clients) else { return }
      world.restart(client.host) { client.start() }
    case 4...7:
      if let host = world.pick(hosts) { world.disturb(host, until: until) }
    case 8:
      guard let session = world.pick(cast.sessions) else { return }
      world.note("\(session.host.name) loses its connection")
      session.reconnect()
    case 9:
      // Jump by more than the length of the history, so that no timestamp repeats.
      let step = Duration.seconds(Int64.random(in: 1000...100_000, using: &world.random))
      world.wallClockOffset += world.chance(1, in: 2) ? step : .zero - step
      world.note("the clock steps")
    case 10:
      // Partition a client together with the peer on its node.
      let number = Int.random(in: 0..<cast.peers.count, using: &world.random)
      for host in [cast.peers[number].host, cast.clients[number].host] {
        world.note("\(host.name) is cut off until \(until.sinceOrigin.inSeconds - 1000)")
        host.sendingCutUntil = until
        host.receivingCutUntil = until
      }
    case 11:
      world.note("the server's disk fails until \(until.sinceOrigin.inSeconds - 1000)")
      cast.disk.value.failsUntil = until
    case 12:
      world.note("the server is short of descriptors until \(until.sinceOrigin.inSeconds - 1000)")
      cast.tree.makeDescriptorsScarce(until: until)
    case 13, 14: cast.failover.begin()
    default: changeLocally(cast)
    }
  }

  private static func killServer(_ cast: Cast) {
    guard cast.serverHost.isUp else { return }
    let world = cast.world
    world.note("the server is killed")
    world.kill(cast.serverHost)
    cast.server = nil
    world.post(after: world.duration(10...4000), on: nil, isFault: true) { [weak cast] in
      cast?.startServer()
      for session in cast?.sessions ?? [] { session.reconnect() }
    }
  }

  private static func changeLocally(_ cast: Cast) {
    guard let file = cast.world.pick(cast.tree.files) else { return }
    if cast.world.chance(1, in: 4) {
      cast.tree.truncate(file.id, to: 1, isLocal: true)
    } else {
      cast.tree.set(file.id, Int.random(in: 0..<3, using: &cast.world.random), isLocal: true)
    }
  }

  // MARK: Recovery

  /// Ends all faults. Checks that every read then completes, and that the server holds no state
  /// after all clients have gone.
  private static func recover(_ cast: Cast) -> String? {
    let world = cast.world
    world.endFaults(on: cast.sessions.map(\.host) + [cast.serverHost])
    for client in cast.clients { client.isResting = true }
    cast.disk.value.failsUntil = .zero
    let settled = world.now + recovery
    while failure(cast) == nil, world.step(until: settled) {}
    var left = cast.clients.count * cast.tree.files.count
    for client in cast.clients {
      for file in cast.tree.files { client.read(file, blockCount: 1) { left -= 1 } }
    }
    let end = settled + .seconds(10)
    while failure(cast) == nil, left > 0, world.step(until: end) {}
    if let failure = failure(cast) { return failure }
    guard left == 0 else { return "\(left) reads still hang after all faults have ended" }
    world.note("all clients and peers are killed")
    for session in cast.sessions { world.kill(session.host) }
    while world.step(until: end + .seconds(15)) {}
    // Skip the day for which courtesy clients would keep their state.
    if let sessions = cast.server?.operations.sessions {
      sessions.endCourtesy(of: sessions.withTable { $0.confirmedClients.map(\.clientid) })
    }
    while world.step(until: end + .seconds(30)) {}
    let isEmpty = cast.server?.operations.withState { $0.isEmpty } ?? false
    return isEmpty ? nil : "the server still holds state for clients that are gone"
  }
}

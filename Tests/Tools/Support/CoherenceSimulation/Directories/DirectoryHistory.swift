import Coherence
import Support

/// A bug that is injected into a `DirectoryHistory` to test that the checker detects it.
public enum DirectoryFlaw: CaseIterable, Sendable {
  /// The peer acknowledges entries of the log that it has not applied.
  case acknowledgesEarly
  /// The peer uses its objects after its lease has lapsed.
  case repliesAfterLapse
  /// The peer's clock is much slower than the lease's margin allows.
  case slowClock
  /// The MDS does not wait for the lease holders of its previous run.
  case forgetsLeaseHolders
  /// The MDS lets a client write during the grace period under an open that was idle.
  case forgetsIdleOpens
  /// The MDS sends an object although a change overlapped its build.
  case sendsSpoiledObjects
  /// The MDS lists a file in an incomplete object without describing it.
  case listsUnstableNames
  /// After a failover, the new leader does not wait for the peers that held leases.
  case leaderSkipsLeaseHolders
  /// The peer accepts a leader with a lower epoch than it has seen.
  case ignoresEpoch
}

/// One simulated history of metadata on peers, determined by a seed. Clients rename, link, remove,
/// create and rewrite files at the MDS while peers reply from directory objects. Meanwhile
/// processes are killed, paused or partitioned, connections break, clocks run at different rates,
/// the log overflows, objects are evicted, the MDS's disk fails and the MDS fails over.
///
/// It checks that no peer replies from an object that a change has outdated, that an object's name
/// never has two contents, and that every change is acknowledged once the faults have ended.
///
/// The history runs the daemons' real code: the MDS's operations, sessions, directory log and
/// recovery, and the peer's follower, lease and cache.
public struct DirectoryHistory {
  /// The events that are counted to confirm that the simulation covers the important cases.
  public enum Event: CaseIterable, Sendable {
    /// A change of this kind succeeded. `write` uses no open, and `rewrite` does.
    case rename, link, remove, create, write, rewrite, setAttributes
    /// A client had to repeat a request.
    case delay
    /// A peer replied from a directory object.
    case reply
    /// It did so from an incomplete object that lacked some of the directory's names.
    case incompleteReply
    /// A peer answered an OPEN.
    case open
    /// A peer forwarded a call because it had no lease.
    case callWithoutLease
    /// The MDS discarded an object because a change overlapped its build.
    case spoiledBuild
    case logOverflow, eviction, serverRestart, peerRestart
    /// The leader was replaced after or during its grace period.
    case failover, failoverInGrace
    /// A peer reached a leader that had been replaced.
    case deposedLeader
  }

  /// The result of a history.
  public struct Outcome: Hashable, Sendable {
    /// The first violation, or nil if there was none.
    public var failure: String?
    /// How often each event occurred.
    public var counts: [Event: Int] = [:]
  }

  private static let trouble = Duration.seconds(20)
  /// The time allowed for recovery: a restart, a reconnection, a grace period and a lease.
  private static let recovery = Duration.seconds(30)

  /// The participants of a history.
  private final class Cast {
    let world: CoherenceWorld
    let tree: CoherenceTree
    let oracle: DirectoryOracle
    let flaw: DirectoryFlaw?
    let disk = CoherenceDiskBox()
    let serverHost = CoherenceHost("server")
    var origin: DirectoryOrigin?
    var peers: [DirectoryPeer] = []
    var writers: [DirectoryWriter] = []

    init(seed: UInt64, flaw: DirectoryFlaw?, log: ((String) -> Void)?) {
      self.flaw = flaw
      world = CoherenceWorld(seed: seed, log: log)
      tree = CoherenceTree(world, fileCount: 3, blockCount: 1, localBound: .zero)
      tree.makeDirectories()
      oracle = DirectoryOracle(world, tree)
    }

    func startServer(servesMetadata: Bool) {
      world.note("the server starts \(servesMetadata ? "with" : "without") metadata on peers")
      world.start(serverHost)
      tree.memory.servesMetadata.withLock { $0 = servesMetadata }
      if flaw == .forgetsLeaseHolders { disk.value.records = [:] }
      for (key, record) in disk.value.records where flaw == .forgetsIdleOpens {
        disk.value.records[key]?.excludes = min(record.excludes, .caching)
      }
      let server = CoherenceServer(
        world, tree, disk, host: serverHost, leaseSeconds: CoherenceHistory.leaseSeconds)
      origin = DirectoryOrigin(server, oracle, flaw: flaw)
    }

    var failover: CoherenceFailover {
      CoherenceFailover(
        world: world, disk: disk, host: serverHost, sessions: sessions,
        skipsLeaseHolders: flaw == .leaderSkipsLeaseHolders, server: { self.origin?.server },
        stop: { self.origin = nil }, start: { self.startServer(servesMetadata: true) },
        count: { self.oracle.count($0 ? .failoverInGrace : .failover) })
    }

    func restartServer() {
      startServer(servesMetadata: world.chance(3, in: 4))
      // Reconnect at random times, so that writers can make changes before peers notice the
      // restart.
      for session in sessions {
        world.post(after: world.duration(0...2000), on: session.host) { session.reconnect() }
      }
    }

    var sessions: [CoherenceSession] { peers.map(\.session) + writers.map(\.session) }
    var hosts: [CoherenceHost] { sessions.map(\.host) + [serverHost] }
  }

  /// Runs a history.
  /// - Parameters:
  ///   - flaw: a bug to inject.
  ///   - log: called with a line of text for each significant event.
  public static func run(
    seed: UInt64, flaw: DirectoryFlaw? = nil, log: ((String) -> Void)? = nil
  ) -> Outcome {
    let cast = Cast(seed: seed, flaw: flaw, log: log)
    let world = cast.world
    let oracle = cast.oracle
    defer {
      // Break the reference cycles.
      world.end()
      for session in cast.sessions { session.end() }
      cast.origin = nil
      cast.peers = []
      cast.writers = []
    }
    cast.startServer(servesMetadata: true)
    let origin = { [weak cast] in cast?.origin }
    let peers = { [weak cast] in cast?.peers ?? [] }
    for number in 1...2 as ClosedRange<UInt8> {
      cast.peers.append(
        DirectoryPeer(world, number: number, oracle, flaw: flaw, others: peers, origin: origin))
      cast.writers.append(
        DirectoryWriter(world, cast.tree, number: number, oracle) { origin()?.server })
    }
    for _ in 0..<Int.random(in: 2...6, using: &world.random) {
      world.post(after: world.duration(2000...19_000), on: nil, isFault: true) {
        injectRandomFault(cast)
      }
    }
    let end = world.now + trouble
    while oracle.outcome.failure == nil, world.step(until: end) {}
    if oracle.outcome.failure == nil { recover(cast) }
    return oracle.outcome
  }

  private static func injectRandomFault(_ cast: Cast) {
    let world = cast.world
    let until = world.now + world.duration(100...9000)
    switch Int.random(in: 0..<16, using: &world.random) {
    case 0, 1:
      guard cast.serverHost.isUp else { return }
      cast.origin = nil
      cast.oracle.count(.serverRestart)
      world.restart(cast.serverHost) { cast.restartServer() }
    case 2:
      guard let peer = world.pick(cast.peers), peer.host.isUp else { return }
      cast.oracle.count(.peerRestart)
      world.restart(peer.host) { peer.start() }
    case 3...5:
      if let peer = world.pick(cast.peers) { world.disturb(peer.host, until: until) }
    case 6, 7:
      if let host = world.pick(cast.hosts) { world.disturb(host, until: until) }
    case 8, 9:
      guard let session = world.pick(cast.sessions), session.host.isUp else { return }
      world.note("\(session.host.name) loses its connection")
      session.reconnect()
    case 10:
      world.note("the server's disk fails until \(until.sinceOrigin.inSeconds - 1000)")
      cast.disk.value.failsUntil = until
    case 11, 12: cast.failover.begin()
    case 13, 14: wakeDeposedLeader(cast)
    default:
      world.note("the server reloads its configuration")
      cast.origin?.reload()
    }
  }

  /// Lets a peer reach a previous leader whose whole host was frozen, so that nothing fenced it.
  /// That server offers leases, but knows nothing of the changes that its successor makes.
  private static func wakeDeposedLeader(_ cast: Cast) {
    let world = cast.world
    let informed = cast.peers.map(\.session).filter { $0.host.isUp && $0.epoch.highest > 0 }
    guard let session = world.pick(informed) else { return }
    world.note("\(session.host.name) reaches a deposed leader")
    cast.oracle.count(.deposedLeader)
    let disk = CoherenceDiskBox()
    let host = CoherenceHost("deposed leader")
    disk.value.epoch = session.epoch.highest - 1
    let server = CoherenceServer(
      world, cast.tree, disk, host: host, leaseSeconds: CoherenceHistory.leaseSeconds)
    let origin = DirectoryOrigin(server, cast.oracle, flaw: nil)
    if cast.flaw == .ignoresEpoch { session.epoch = LeaderEpoch() }
    session.reconnect(to: .deposed(server))
    world.post(after: .seconds(10), on: nil, isFault: true) { world.kill(origin.server.host) }
  }

  /// Ends all faults, and checks that the changes that have begun are acknowledged.
  private static func recover(_ cast: Cast) {
    let world = cast.world
    world.endFaults(on: cast.hosts)
    cast.disk.value.failsUntil = .zero
    for writer in cast.writers { writer.isResting = true }
    let end = world.now + recovery
    while cast.oracle.outcome.failure == nil, cast.writers.contains(where: \.isChanging) {
      guard world.step(until: end) else {
        return cast.oracle.fail("a change still waits after all faults have ended")
      }
    }
  }
}

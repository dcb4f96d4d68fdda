/// A bug that is injected into a `DirectoryHistory` to test that the checker detects it.
public enum DirectoryFlaw: CaseIterable, Sendable {
  /// The peer acknowledges the log while calls that use older objects are still running.
  case acknowledgesEarly
  /// The peer replies to a call during which its lease lapsed.
  case repliesAfterLapse
  /// The peer's clock is much slower than the lease's margin allows.
  case slowClock
  /// The MDS does not wait for the lease holders of its previous run.
  case forgetsLeaseHolders
  /// The MDS sends an object although a change overlapped its build.
  case sendsSpoiledObjects
}

/// One simulated history of metadata on peers, determined by a seed. Clients rename, link, remove,
/// create and rewrite files at the MDS while peers reply from directory objects. Meanwhile
/// processes are killed, paused or partitioned, connections break, clocks run at different rates,
/// the log overflows, objects are evicted and the MDS's disk fails.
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
    case rename, link, remove, create, write, rewrite
    /// A client had to repeat a request.
    case delay
    /// A peer replied from a directory object.
    case reply
    /// A peer discarded a reply because its lease had lapsed.
    case withheldReply
    /// The MDS discarded an object because a change overlapped its build.
    case spoiledBuild
    case logOverflow, eviction, serverRestart, peerRestart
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
      tree.servesMetadata.withLock { $0 = servesMetadata }
      if flaw == .forgetsLeaseHolders { disk.value.records = [:] }
      let server = CoherenceServer(
        world, tree, disk, host: serverHost, leaseSeconds: CoherenceHistory.leaseSeconds)
      origin = DirectoryOrigin(server, oracle, flaw: flaw)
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
    let (world, oracle) = (cast.world, cast.oracle)
    defer {
      // Break the reference cycles.
      world.end()
      for session in cast.sessions { session.end() }
      (cast.origin, cast.peers, cast.writers) = (nil, [], [])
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
    switch Int.random(in: 0..<12, using: &world.random) {
    case 0, 1:
      guard cast.serverHost.isUp else { return }
      cast.origin = nil
      cast.oracle.count(.serverRestart)
      world.restart(cast.serverHost) { cast.startServer(servesMetadata: world.chance(3, in: 4)) }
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
      world.note("the server's disk fails until \(until.inSeconds - 1000)")
      cast.disk.value.failsUntil = until
    default:
      world.note("the server reloads its configuration")
      cast.origin?.reload()
    }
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

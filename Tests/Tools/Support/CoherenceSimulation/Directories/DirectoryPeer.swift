import ClusterWire
import Coherence
import NFSClient
import NFSState
import NFSv4
import PeerDirectories
import Support
import VFS

/// A simulated peer whose mounts list directories and open files. It uses the real follower, lease
/// and cache, decides with `DirectoryQuery` and `OpenPolicy`, and mirrors the requests of
/// `DirectoryLease`.
final class DirectoryPeer: CoherenceParty {
  let host: CoherenceHost
  let session: CoherenceSession
  private let world: CoherenceWorld
  private let oracle: DirectoryOracle
  private let flaw: DirectoryFlaw?
  private let others: () -> [DirectoryPeer]
  /// The speed of this host's clock relative to the MDS's, within `LeaseClock.margin`.
  private let clockRate: Double
  private var follower = DirectoryFollower()
  private var cache = DirectoryCache()
  private var policy = OpenPolicy()
  /// The objects in the disk cache, which survives a restart.
  private var disk: [ObjectName: DirectoryObject] = [:]
  /// Counts the requests for the log, so that a reply after its timeout is ignored.
  private var requestCount = 0
  private var isSyncing = false
  private var isSyncWanted = false

  private var now: Instant { Instant(sinceOrigin: world.now.sinceOrigin * clockRate) }

  init(
    _ world: CoherenceWorld, number: UInt8, _ oracle: DirectoryOracle, flaw: DirectoryFlaw?,
    others: @escaping () -> [DirectoryPeer], origin: @escaping () -> DirectoryOrigin?
  ) {
    self.world = world
    self.oracle = oracle
    self.flaw = flaw
    self.others = others
    clockRate = flaw == .slowClock ? 0.5 : .random(in: 0.996...1.004, using: &world.random)
    host = CoherenceHost("peer \(number)")
    session = CoherenceSession(
      world, name: host.name,
      caller: Caller(
        principal: .sys(uid: 0, gid: 0, gids: []), address: [10, 0, 1, number], isPrivileged: true),
      host: host, lease: LeaseClock(), server: { origin()?.server })
    session.party = self
    start()
  }

  /// Starts the peer's process, keeping only its disk cache.
  func start() {
    follower = DirectoryFollower()
    policy = OpenPolicy()
    // The smaller cache holds two directories.
    cache = DirectoryCache(entryLimit: world.chance(1, in: 3) ? 14 : 64)
    isSyncing = false
    isSyncWanted = false
    session.restart()
    scheduleRenewal()
    scheduleCall()
  }

  func sessionReplaced() {
    follower.end(&cache)
    session.call(
      { $0.append(RECLAIM_COMPLETE.self, RECLAIM_COMPLETE4args(oneFs: false)) },
      { [weak self] _ in self?.requestSync() })
  }

  func stateRevoked() {}

  func callback(_ directive: MetadataDirective) -> Nfsstat4 {
    guard case .announceDirectories = directive else { return .NFS4ERR_NOTSUPP }
    requestSync()
    return .NFS4_OK
  }

  // MARK: Following the log

  private func scheduleRenewal() {
    world.post(after: .seconds(1), on: host) { [weak self] in
      self?.requestSync()
      self?.scheduleRenewal()
    }
  }

  private func requestSync() {
    isSyncWanted = true
    guard !isSyncing, session.isConnected else { return }
    isSyncing = true
    isSyncWanted = false
    requestCount += 1
    let request = requestCount
    let sentAt = now
    let resets = follower.resets
    let (epoch, position) = follower.acknowledged
    let arguments = PROXY_SYNC4args(
      epoch: epoch, position: position, state: .serving, leases: follower.wanted)
    let finish = { [weak self] (results: CompoundResults?) in
      guard let self, self.requestCount == request else { return }
      self.requestCount += 1
      guard var results, var reply = try? results.next(PROXY_SYNC.self),
        self.follower.resets == resets
      else { return self.endSync() }
      self.world.note("\(self.host.name) reads \(reply)")
      if self.flaw == .acknowledgesEarly { reply.entries = [] }
      if self.follower.apply(reply, sentAt: sentAt, to: &self.cache) { self.isSyncWanted = true }
      self.endSync()
    }
    session.call({ $0.append(PROXY_SYNC.self, arguments) }, finish)
    // The MDS may still execute the request after it times out, even after the next request.
    world.post(after: world.duration(1000...8000), on: host) { finish(nil) }
  }

  private func endSync() {
    isSyncing = false
    if isSyncWanted { requestSync() }
  }

  // MARK: NFS calls from clients that mount this peer

  private func scheduleCall() {
    // The longer pauses let the lease lapse.
    let pause = world.duration(world.chance(1, in: 100) ? 4000...8000 : 0...400)
    world.post(after: pause, on: host) { [weak self] in
      guard let self, let id = self.world.pick(CoherenceTree.directories) else { return }
      self.scheduleCall()
      self.load(id) { directory in
        guard let directory else { return }
        self.oracle.replied(from: directory, describing: id, on: self.host)
        if let file = self.world.pick(directory.entries) { self.open(file, in: id) }
      }
    }
  }

  /// The directory can change while the file's contents are fetched.
  private func open(_ file: ListedFile, in id: UInt64) {
    guard policy.decide(on: file) == .answer else { return }
    world.post(after: world.latency, on: host) { [weak self] in
      guard let self, case .found(let source) = self.cached(id) else { return }
      let now = self.now
      guard OpenPolicy.confirm(file, in: source, &self.cache, now: now) else { return }
      self.oracle.opened(file, in: id, on: self.host)
    }
  }

  private func cached(_ id: UInt64) -> DirectoryCache.Lookup {
    let now = now
    let export = CoherenceTree.Object(id: id).exportID
    guard cache.exports?.contains(export) == true else { return .unavailable }
    let handle = CoherenceTree.Object(id: id).handle
    let result = DirectoryQuery(handle, arrival: now).decide(&cache, &follower, now: now)
    if result.isSyncDue { requestSync() }
    switch result.decision {
    case .answer(let directory): return .found(directory)
    case .fetch(let name): return .missing(name)
    case .noLease where flaw == .repliesAfterLapse: return cache.directory(handle, now: now)
    case .noLease:
      oracle.count(.callWithoutLease)
      return .unavailable
    case .revalidate, .unavailable, .unchecked: return .unavailable
    }
  }

  /// Calls `completion` with the directory's current object, or with nil if the call is forwarded.
  private func load(_ id: UInt64, _ completion: @escaping (Directory?) -> Void) {
    switch cached(id) {
    case .unavailable: completion(nil)
    case .found(let directory): completion(directory)
    case .missing(let name):
      fetch(name, of: id) { [self] object in
        if let object { disk[name] = object }
        let loaded = object.flatMap { Directory($0, named: name) }
        let now = now
        cache.insert(loaded, named: name, now: now)
        guard case .found(let directory) = cached(id) else { return completion(nil) }
        completion(directory)
      }
    }
  }

  /// Fetches an object from a disk cache, which may be another peer's, or else from the MDS.
  private func fetch(
    _ name: ObjectName, of id: UInt64, _ completion: @escaping (DirectoryObject?) -> Void
  ) {
    if let object = world.pick(others().compactMap { $0.disk[name] }) {
      return world.post(after: world.latency, on: host) { completion(object) }
    }
    var isOver = false
    let finish = { (object: DirectoryObject?) in
      guard !isOver else { return }
      isOver = true
      completion(object)
    }
    let connection = session.connection
    session.send(connection) { [self] server in
      server.origin?.object(name, of: id) { object in
        self.session.receive(connection) { finish(object) }
      }
    }
    world.post(after: .seconds(2), on: host) { finish(nil) }
  }
}

import ClusterWire
import Coherence
import NFSServer
import NFSv4

/// Builds the directory objects of one run of the MDS, with the steps of `DirectoryBuilder`.
final class DirectoryOrigin {
  let server: CoherenceServer
  private let world: CoherenceWorld
  private let oracle: DirectoryOracle
  private let flaw: DirectoryFlaw?
  private let objectLimit: Int
  /// The distributed objects, oldest first.
  private var objects: [(name: ObjectName, object: DirectoryObject)] = []
  private var epoch: UInt64

  init(_ server: CoherenceServer, _ oracle: DirectoryOracle, flaw: DirectoryFlaw?) {
    let world = server.world
    self.server = server
    self.world = world
    self.oracle = oracle
    self.flaw = flaw
    // Limits this low make the MDS evict objects and the log overflow.
    objectLimit = world.chance(1, in: 4) ? 2 : .max
    let log = DirectoryLog(
      epoch: .random(in: 1...(.max), using: &world.random),
      leaseSeconds: CoherenceHistory.leaseSeconds,
      keyLimit: world.chance(1, in: 3) ? 2 : PROXY_SYNC.logLimit)
    epoch = log.epoch
    server.operations.directories.withLog { $0 = log }
    server.origin = self
  }

  /// Starts a new epoch, as a reload of the configuration does.
  func reload() {
    epoch = server.operations.directories.logging { log in
      log.renewEpoch()
      return log.epoch
    }
  }

  /// Calls `completion` with the object, or with nil if there is none under this name.
  func object(
    _ name: ObjectName, of directory: UInt64, _ completion: @escaping (DirectoryObject?) -> Void
  ) {
    let directories = server.operations.directories
    let now = world.now
    let key = PROXY_SYNC.key(of: name.directory)
    releaseLogged()
    if let known = objects.first(where: { $0.name == name }) { return completion(known.object) }
    let mayBuild = directories.withLog {
      $0.beginBuild(of: key, head: key, epoch: name.high, version: name.low, now: now)
    }
    guard mayBuild else { return completion(nil) }
    let isHot = directories.withLog { $0.isHot(directory, now: now) }
    let region = PROXY_SYNC.Region(export: 1, hash: directory * 4, isHot: isHot)
    world.post(after: world.latency, on: server.host) { [self] in
      let isComplete = !isHot || world.chance(1, in: 2)
      var described: Set = [isComplete ? directory : DirectoryLog.permissions(of: directory)]
      var object = server.tree.scan(directory) { entry in
        let isStable = !server.operations.withState {
          $0.index.files.isClosedToPeers(entry.handle)
        }
        if isStable { described.insert(entry.id) }
        return isStable
      }
      if !isComplete {
        object.directory.flags = []
        object.entries.removeAll { !$0.flags.contains(.stable) && flaw != .listsUnstableNames }
      }
      object.region = region.label
      world.post(after: world.latency, on: server.host) { [self, described, object] in
        let isValid = directories.withLog {
          $0.endBuild(of: key, in: region, directory: directory, describing: described)
        }
        if !isValid { oracle.count(.spoiledBuild) }
        guard isValid || flaw == .sendsSpoiledObjects else { return completion(nil) }
        world.note("the server builds version \(name.low) of directory \(directory)")
        oracle.sent(object, as: name)
        if isValid { keep(object, as: name) }
        completion(object)
      }
    }
  }

  private func releaseLogged() {
    let current = server.operations.directories.withLog { $0.epoch }
    if current != epoch { oracle.count(.logOverflow) }
    epoch = current
    objects.removeAll { name, _ in
      !server.operations.directories.withLog {
        $0.isDistributed(name.key, head: name.key, epoch: name.high, version: name.low)
      }
    }
  }

  private func keep(_ object: DirectoryObject, as name: ObjectName) {
    releaseLogged()
    objects.append((name, object))
    guard objects.count > objectLimit else { return }
    oracle.count(.eviction)
    let key = PROXY_SYNC.key(of: objects.removeFirst().name.directory)
    server.operations.directories.logging { [now = world.now] in $0.log(key, now: now) }
  }
}

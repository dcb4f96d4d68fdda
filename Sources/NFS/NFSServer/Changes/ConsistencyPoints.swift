import ClusterWire
import NFSv4
import Support
import VFS

/// When each host was last granted a lock, told that a file is stale, or given a name that programs
/// lock with. What it sees of a remote file system afterwards must have been checked after that
/// time.
struct ConsistencyPoints: Sendable {
  private struct Key: Hashable {
    let host: HostAddress
    /// Nil for all exports.
    let export: UInt32?
  }

  private struct Point {
    let time: Instant
    /// The objects that the reply to the change has described, and when its call arrived.
    var checked: (objects: [NfsFh4], since: Instant)?
  }

  private var times = BoundedCache<Key, Point>(capacity: 16_384)
  /// The latest time that was evicted, which applies to all hosts.
  private var forgotten = Instant.seconds(-1)

  var count: Int { times.count }

  /// Returns the time after which an object must have been checked for a host.
  func time(for host: HostAddress, of object: NfsFh4, in export: UInt32) -> Instant {
    [nil, export].reduce(forgotten) { latest, export in
      guard let point = times[Key(host: host, export: export)] else { return latest }
      guard let checked = point.checked, checked.objects.contains(object) else {
        return max(latest, point.time)
      }
      return max(latest, checked.since)
    }
  }

  mutating func record(
    for host: HostAddress, in export: UInt32? = nil, now: Instant,
    checked: (objects: [NfsFh4], since: Instant)? = nil
  ) {
    let key = Key(host: host, export: export)
    var point = Point(time: now, checked: checked)
    // Another process's point may have come while this call was running.
    if let checked, let previous = times[key] {
      point.checked?.since = max(checked.since, previous.time)
    }
    if let evicted = times.insert(point, forKey: key) {
      forgotten = max(forgotten, evicted.value.time)
    }
  }

  /// - Parameter age: that of the oldest state that may be served during an outage.
  mutating func expire(olderThan age: Duration, now: Instant) {
    times.expire(unusedFor: max(age, .seconds(30)), now: now)
  }
}

extension MetadataOperations {
  func recordConsistencyPoint(_ context: Context) {
    recordConsistencyPoint(for: context.caller.address)
  }

  /// Makes a host see all changes that remote file systems have had until now.
  package func recordConsistencyPoint(for host: HostAddress) {
    consistencyPoints.withLock { $0.record(for: host, now: now()) }
  }

  /// Makes a successful mkdir, exclusive create, link or symlink a point of consistency for its
  /// export, because programs lock with them.
  func recordConsistencyPoint(
    in directory: FileSystem.Object, created: FileSystem.Object? = nil, _ context: inout Context
  ) {
    let isRemote = fileSystem.revalidateTime(of: directory) != nil
    if isRemote {
      let objects = [directory.handle, created?.handle].compactMap { $0?.detached() }
      consistencyPoints.withLock { [context] in
        $0.record(
          for: context.caller.address, in: directory.exportID, now: now(),
          checked: (objects, context.began))
      }
    }
    guard context.isRelayed else { return }
    if !isRemote { serverState.events?.logLocalChanges(onThreadOf: directory.exportID) }
    context.lockPoint = directories.withLog {
      .init(epoch: $0.epoch, position: isRemote ? 0 : $0.position, change: 0, hasWriter: false)
    }
  }

  /// Revalidates a remote object as far as the export and the caller's locks require.
  func revalidate(_ object: FileSystem.Object, _ context: Context) throws(Nfsstat4) {
    guard let time = fileSystem.revalidateTime(of: object) else { return }
    guard context.mayBlock else { throw .wouldBlock }
    let since =
      time == .zero
      ? context.began
      : consistencyPoints.withLock {
        $0.time(for: context.caller.address, of: object.handle, in: object.exportID)
      }
    try fileSystem.revalidate(object, maxAge: now() - since)
  }
}

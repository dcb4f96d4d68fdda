import NFSv4
import Support
import VFS

/// When each host was last granted a lock or told that a file is stale. What it sees of a remote
/// file system afterwards must have been checked after that time.
struct ConsistencyPoints: Sendable {
  private var times = BoundedCache<HostAddress, Instant>(capacity: 4096)
  /// The latest time that was evicted, which applies to all hosts.
  private var forgotten = Instant.seconds(-1)

  var count: Int { times.count }

  subscript(host: HostAddress) -> Instant { times[host] ?? forgotten }

  mutating func record(for host: HostAddress, now: Instant) {
    if let evicted = times.insert(now, forKey: host) { forgotten = evicted.value }
  }

  /// - Parameter age: that of the oldest state that may be served during an outage.
  mutating func expire(olderThan age: Duration, now: Instant) {
    times.expire(unusedFor: max(age, .seconds(30)), now: now)
  }
}

extension MetadataOperations {
  func recordConsistencyPoint(_ context: Context) {
    consistencyPoints.withLock { $0.record(for: context.caller.address, now: now()) }
  }

  /// Revalidates a remote object as far as the export and the caller's locks require.
  func revalidate(_ object: FileSystem.Object, _ context: Context) throws(Nfsstat4) {
    guard let time = fileSystem.revalidateTime(of: object) else { return }
    guard context.mayBlock else { throw .wouldBlock }
    let since =
      time == .zero ? context.began : consistencyPoints.withLock { $0[context.caller.address] }
    try fileSystem.revalidate(object, maxAge: now() - since)
  }
}

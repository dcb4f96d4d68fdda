import ClusterWire
import Coherence
import NFSv4
import Support

/// A call's need for one part of a directory. The daemon and the simulator both let `decide` say
/// whether the peer may answer from its copy.
package struct DirectoryQuery: Sendable {
  /// What the call must do.
  package enum Decision: Sendable {
    case answer(Directory)
    indirect case fetch(ObjectName)
    /// It waits for a check of a remote directory that begins at this time or later.
    indirect case revalidate(ObjectName, since: Instant)
    /// It waits for a lease, or is relayed.
    case noLease
    /// It is relayed, because the object cannot be loaded now.
    case unavailable
    /// It is relayed, because no check of a remote directory could be recent enough.
    case unchecked
  }

  private let handle: NfsFh4
  private let key: UInt64?
  private let part: UInt32
  private let use: Revalidation.Use
  private let arrival: Instant
  private let point: Instant?

  /// - Parameters:
  ///   - key: the directory's `PROXY_SYNC.key`, if the caller has it.
  ///   - point: when the node was last granted a lock or told that a file is stale.
  package init(
    _ handle: NfsFh4, key: UInt64? = nil, part: UInt32 = 0, for use: Revalidation.Use = .metadata,
    arrival: Instant, after point: Instant? = nil
  ) {
    self.handle = handle
    self.key = key
    self.part = part
    self.use = use
    self.arrival = arrival
    self.point = point
  }

  /// Decides, and records the use of the object and of its lease.
  /// - Parameter margin: how long the lease must last beyond `now`.
  /// - Returns: also whether a lease must be requested or renewed now.
  package func decide(
    _ cache: inout DirectoryCache, _ follower: inout DirectoryFollower, now: Instant,
    margin: Duration = .zero
  ) -> (decision: Decision, isSyncDue: Bool) {
    let region: PROXY_SYNC.Region
    let decision: Decision
    switch cache.directory(handle, key: key, part: part, now: now) {
    case .unavailable: return (.unavailable, false)
    case .missing(let name):
      // Without a lease, the peer's copy of the log may be too old to name the object.
      if follower.hasLease(in: handle.exportID, at: now) { return (.fetch(name), false) }
      region = .init(export: handle.exportID, label: PROXY_SYNC.Region.empty)
      decision = .fetch(name)
    case .found(let directory):
      region = directory.region
      let revalidation =
        directory.revalidateSeconds == nil ? nil : cache[revalidationOf: directory.name]
      switch revalidation?.verdict(for: use, arrival: arrival, after: point, now: now) {
      case nil, .answer: decision = .answer(directory)
      case .ask(let since): decision = .revalidate(directory.name, since: since)
      case .relay: decision = .unchecked
      }
    }
    let (end, isSyncDue) = follower.lease(on: region, now: now)
    return (now + margin < end ? decision : .noLease, isSyncDue)
  }
}

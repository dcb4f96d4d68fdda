import CLinux
import Exports
import Linux
import NFSv4
import Support
import Synchronization

/// The state of a mount whose files change without this kernel's knowledge, as on CephFS or FUSE.
/// The server never polls it, but revalidates its files when they are used.
package final class RemoteMount: Sendable {
  /// The greatest age of cached attributes that the server acts on.
  static let cacheTime = Duration.seconds(1)

  /// Whether the kernel itself trusts attributes for no longer than `cacheTime`.
  package let hasShortCache: Bool
  /// Whether some user may search a directory but not list it. The kernel cannot find the
  /// directories below it by their handles, so their paths must be stored.
  let needsPaths = Atomic(false)
  private let clock = Mutex(RemoteClock())
  /// Whether programs may be able to set the ctime, so that a replaced file can look unchanged.
  private let doubtsChangeTimes: Atomic<Bool>
  private let traits: FileSystemTraits
  /// How long a version lasts while the ctime is in doubt.
  private let lifetimeSeconds = Atomic<Int64>(1)

  init(_ traits: FileSystemTraits, root: FileStatus, lifetime: Duration) {
    // Cluster file systems keep their caches coherent.
    hasShortCache = traits.isSharedBetweenHosts
    self.traits = traits
    doubtsChangeTimes = Atomic(traits.lacksChangeTimes || traits.mayLackChangeTimes)
    setLifetime(lifetime)
    _ = isSettled(root, now: HostClock.coarse)
  }

  func setLifetime(_ lifetime: Duration) {
    lifetimeSeconds.store(max(1, lifetime.components.seconds), ordering: .relaxed)
  }

  /// Whether the version of an object expires. A file system without ctimes shows the mtime
  /// instead, so a regular file whose two times differ has a real one.
  package func expires(_ status: FileStatus) -> Bool {
    guard doubtsChangeTimes.load(ordering: .relaxed) else { return false }
    let hasOwnTime =
      (status.ctime.seconds, status.ctime.nanoseconds)
      > (status.mtime.seconds, status.mtime.nanoseconds)
    guard hasOwnTime, status.type == .NF4REG, !traits.lacksChangeTimes else { return true }
    if traits.hasUniformChangeTimes { doubtsChangeTimes.store(false, ordering: .relaxed) }
    return false
  }

  /// Whether every later change of an object will have another ctime.
  ///
  /// statx(2) hides a server's own change attribute, and two changes can share a ctime. Until an
  /// object has settled, it therefore looks changed each time, and clients cache nothing of it.
  package func isSettled(_ status: FileStatus, now: SettlingClock.Time) -> Bool {
    let changed = (status.ctime.seconds, status.ctime.nanoseconds)
    let uptime = MonotonicClock.now()
    let object = InodeKey(status).hashValue
    return clock.withLock { $0.isSettled(changed, of: object, now: now, uptime: uptime) }
  }

  package var sightingCount: Int { clock.withLock { $0.sightings.count } }

  package func expire(now: Instant) {
    clock.withLock { $0.sightings.expire(unusedFor: .seconds(300), now: now) }
  }

  /// Returns the change attribute of a settled object, without the generation.
  ///
  /// A server may keep the ctime of a file that grows, so the size counts too, and so does the time
  /// if the version expires.
  package func settledChange(of status: FileStatus, now: SettlingClock.Time) -> Changeid4 {
    let period = expires(status) ? now.seconds / lifetimeSeconds.load(ordering: .relaxed) : 0
    let size = status.type == .NF4REG ? status.size : 0
    let mixed = size &* 0x9e37_79b9_7f4a_7c15 &+ UInt64(bitPattern: period) &* 0xc2b2_ae3d_27d4_eb4f
    return RemoteChange.settled(ctime: status.change, hash: mixed)
  }
}

import Accounts
import Glibc
import Linux
import NFSv4
import Support
import Synchronization
import Telemetry

/// Reads from a filer the ACLs of which the kernel may have an outdated copy.
///
/// Linux attributes every change to this host while it has a file open for writing, and keeps the
/// cached ACL, also after the close and after a restart of the server. No harmless call makes it
/// fetch the ACL again. On NFSv3 it also keeps the ACL of a directory whose new attributes came
/// with a listing. With such an ACL, an object would get the access decisions of other objects.
final class FilerACLs: Sendable {
  /// ACLs by the names of their extended attributes.
  typealias Values = [String: [UInt8]]

  /// How long an unused connection is kept, and how long a failed one is not replaced.
  private static let pause = Duration.seconds(30)

  private let info: MountInfo
  private let isVersion3: Bool
  private let remote: RemoteMount
  private let cache = Mutex(
    BoundedCache<RemoteMount.Version, (values: Values, readAt: Instant)>(capacity: 16_384))
  /// It is locked during a call.
  private let link = Mutex<(connection: FilerConnection, usedAt: Instant)?>(nil)
  private let lastFailure = Mutex<(reason: String, end: Instant, pausesCalls: Bool)?>(nil)

  /// Returns nil unless the mount shows ACLs.
  /// - Parameter info: nil unless it is an NFS mount.
  init?(_ info: MountInfo?, _ remote: RemoteMount?, root: Descriptor) {
    guard let info, let remote else { return nil }
    isVersion3 = info.superblockOption("vers") == "3"
    do throws(Errno) {
      _ = try Linux.extendedAttribute(
        isVersion3 ? PosixACL.accessName : Array("system.nfs4_acl".utf8), of: root)
    } catch {
      if error.code == EOPNOTSUPP { return nil }
    }
    self.info = info
    self.remote = remote
  }

  var count: Int { cache.withLock { $0.count } }

  /// Why the last call has failed, if that was recent.
  var failure: String? { lastFailure.withLock { $0?.reason } }

  /// Returns an object's ACLs, as the calling thread's user; nil if the kernel's are current.
  /// - Throws: ESTALE if the object is gone, and EACCES for any other failure.
  func values(of object: Descriptor, _ status: FileStatus) throws(Errno) -> Values? {
    guard let version = version(status) else { return nil }
    if let known = cache.withLock({ $0.use(version) }) { return known.values }
    guard let values = fetch(try FilerConnection.handle(of: object)) else {
      do throws(Errno) {
        _ = try Linux.revalidate(object)
      } catch {
        lastFailure.withLock { if $0?.pausesCalls == false { $0 = nil } }
        throw error
      }
      throw Errno(EACCES)
    }
    cache.withLock { $0[version] = (values, MonotonicClock.now()) }
    return values
  }

  /// Returns the time since `values` has asked the filer about this version; nil if it has not.
  func age(of status: FileStatus) -> Duration? {
    guard let version = version(status) else { return nil }
    return cache.withLock { $0[version] }.map { MonotonicClock.now() - $0.readAt }
  }

  private func version(_ status: FileStatus) -> RemoteMount.Version? {
    guard isVersion3 || !status.isDirectory else { return nil }
    return remote.version(status, ifChangedWithin: .seconds(HostClock.secondsSinceBoot))
  }

  private func fetch(_ handle: NfsFh4) -> Values? {
    link.withLock { link in
      while lastFailure.withLock({ $0?.pausesCalls != true }) {
        let isNew = link == nil
        let pausesCalls: Bool
        let reason: String
        do {
          var connection = try link?.connection ?? FilerConnection(to: info)
          // A connection that is only refused, perhaps for its port, expires like an unused one.
          var usedAt = link?.usedAt ?? MonotonicClock.now()
          defer { link = (connection, usedAt) }
          let values = try connection.acls(of: handle, as: CallerMode.currentIdentity())
          usedAt = MonotonicClock.now()
          lastFailure.withLock { $0 = nil }
          return values
        } catch {
          reason = "\(error)"
          pausesCalls = !(error is FilerConnection.Refusal)
        }
        if pausesCalls { link = nil }
        // The filer may have restarted since the last call.
        if pausesCalls, !isNew { continue }
        lastFailure.withLock { $0 = (reason, MonotonicClock.now() + Self.pause, pausesCalls) }
        break
      }
      return nil
    }
  }

  /// Releases what is unused. Never blocks.
  func expire() {
    let now = MonotonicClock.now()
    cache.withLock { $0.expire(unusedFor: .seconds(300), now: now) }
    lastFailure.withLock { if let end = $0?.end, end < now { $0 = nil } }
    link.withLockIfAvailable { if let used = $0?.usedAt, used + Self.pause < now { $0 = nil } }
  }
}

extension Problem.Kind {
  static let filerACLsUnreadable = Problem.Kind(
    "filer_acls_unreadable",
    summary: "the MDS cannot read ACLs from a filer, so peers do not serve recently changed files",
    remedy: "let the MDS connect to the filer with TCP and sec=sys from a port below 1024, "
      + "or set the export's serve.check_each_file")
}

import NFSv4
import ONCRPC
import Support
import Synchronization

/// The callers as whom the MDS works in the background.
///
/// A filer may squash root, so the MDS reads for peers as a user whom the filer has recently
/// allowed to read such an object. It tries the anonymous user next, and root last. That gives no
/// user any rights: each is still admitted separately.
final class KnownReaders: Sendable {
  private struct Key: Hashable, Sendable {
    var owner: OwnerName?
    var group: OwnerName?
    var mode: UInt32 = 0
    /// Distinguishes objects that differ only in their ACLs; 0 for any object.
    var fileid: UInt64 = 0
  }

  /// The number of users for each key. More cover more ACLs, and cause more refused requests.
  private static let userLimit = 4
  static let root = AuthsysParms(uid: 0, gid: 0)
  private let anonymous: AuthsysParms
  private let users = Mutex(BoundedCache<Key, [AuthsysParms]>(capacity: 65_536))

  init(anonymous: AuthsysParms) { self.anonymous = anonymous }

  var count: Int { users.withLock { $0.count } }

  /// Records that a user may read or search an object.
  func record(_ user: AuthsysParms, for object: FilerObject) {
    record(user, under: Self.keys(of: object)[...])
  }

  private func record(_ user: AuthsysParms, under keys: ArraySlice<Key>) {
    users.withLock { users in
      for key in keys {
        let known = users.use(key) ?? []
        guard known.first != user else { continue }
        users[key] = [user] + known.filter { $0 != user }.prefix(Self.userLimit - 1)
      }
    }
  }

  func likeliest(for object: FilerObject?) -> AuthsysParms { candidates(for: object)[0] }

  /// Runs `body` as one user after another, while the filer refuses them.
  /// - Parameter object: nil if nothing is known of it yet.
  func attempt<Value>(on object: FilerObject?, _ body: (AuthsysParms) throws(Nfsstat4) -> Value)
    throws(Nfsstat4) -> Value
  {
    for user in candidates(for: object) {
      do throws(Nfsstat4) {
        let value = try body(user)
        // Objects that look alike are then spared the refusals.
        if user == Self.root, let object { record(user, under: Self.keys(of: object).dropLast()) }
        return value
      } catch {
        guard error == .NFS4ERR_ACCESS || error == .NFS4ERR_PERM else { throw error }
      }
    }
    throw .NFS4ERR_ACCESS
  }

  private func candidates(for object: FilerObject?) -> [AuthsysParms] {
    let keys = object.map(Self.keys) ?? [Key()]
    var seen = Set<AuthsysParms>()
    return (users.withLock { users in keys.flatMap { users[$0] ?? [] } } + [anonymous, Self.root])
      .filter { seen.insert($0).inserted }
  }

  /// Returns the keys from the most to the least specific.
  private static func keys(of object: FilerObject) -> [Key] {
    let status = object.lastSeen.status
    return [status.fileid, 0].map {
      Key(owner: status.owner, group: status.group, mode: status.mode, fileid: $0)
    } + [Key()]
  }

  /// - Parameter time: for how long the directory objects are kept that the users may have to
  ///   check.
  func expire(keptFor time: Duration, now: Instant) {
    users.withLock { $0.expire(unusedFor: max(time, .seconds(300)), now: now) }
  }
}

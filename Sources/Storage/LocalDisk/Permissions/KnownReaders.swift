import CLinux
import Linux
import Support

/// The users whom a remote file system has recently allowed to read or search objects.
///
/// It may squash root, as Lustre and GPFS can, so the server reads private files for peers as one
/// of these users. That gives no user any rights: each is still admitted separately.
package struct KnownReaders: Sendable {
  private struct Key: Hashable {
    let device: UInt64
    let uid: UInt32
    let gid: UInt32
    let mode: UInt16
    /// Distinguishes directories that differ only in their ACLs; 0 for any object.
    let inode: UInt64
  }

  /// The number of users for each key. More cover more ACLs, and cause more refused requests.
  private static let userLimit = 8
  private var users = BoundedCache<Key, [CallerIdentity]>(capacity: 16_384)

  package var count: Int { users.count }

  package mutating func record(_ user: CallerIdentity, for status: FileStatus) {
    for key in Self.keys(of: status) {
      users[key] = [user] + (users[key] ?? []).filter { $0 != user }.prefix(Self.userLimit - 1)
    }
  }

  /// Returns the users who can probably read an object, the likeliest first.
  package func users(for status: FileStatus) -> [CallerIdentity] {
    Self.keys(of: status).flatMap { users[$0] ?? [] }
  }

  package mutating func expire(now: Instant) { users.expire(unusedFor: .seconds(300), now: now) }

  private static func keys(of status: FileStatus) -> [Key] {
    (status.isDirectory ? [status.ino, 0] : [0]).map {
      Key(device: status.device, uid: status.uid, gid: status.gid, mode: status.mode, inode: $0)
    }
  }
}

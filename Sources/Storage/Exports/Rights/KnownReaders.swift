import NFSv4
import Support
import Synchronization

/// The users whom remote storage has recently allowed to read or search objects.
///
/// A filer may squash root, and so can Lustre and GPFS, so the MDS reads private files for peers as
/// one of these users. That gives no user any rights: each is still admitted separately.
package final class KnownReaders<User: Equatable & Sendable>: Sendable {
  /// Stands for objects that the same users can probably read.
  package struct Key: Hashable, Sendable {
    private let device: UInt64
    private let owner: OwnerName?
    private let group: OwnerName?
    private let mode: UInt32
    private let fileid: UInt64

    /// Without arguments, it stands for all objects.
    /// - Parameter fileid: distinguishes objects that differ only in their ACLs; 0 for any object.
    package init(
      device: UInt64 = 0, owner: OwnerName? = nil, group: OwnerName? = nil, mode: UInt32 = 0,
      fileid: UInt64 = 0
    ) {
      self.device = device
      self.owner = owner
      self.group = group
      self.mode = mode
      self.fileid = fileid
    }
  }

  private let userLimit: Int
  private let users: Mutex<BoundedCache<Key, [User]>>

  /// - Parameter userLimit: the number of users for each key. More cover more ACLs, and cause more
  ///   refused requests.
  package init(keyLimit: Int, userLimit: Int) {
    self.userLimit = userLimit
    users = Mutex(BoundedCache(capacity: keyLimit))
  }

  package var tableSize: TableSize { TableSize("known_readers", users.withLock { $0.count }) }

  /// Records that a user may read or search an object with these keys.
  package func record(_ user: User, under keys: [Key]) {
    users.withLock { users in
      for key in keys {
        let known: [User] = users.use(key) ?? []
        guard known.first != user else { continue }
        users[key] = [user] + known.filter { $0 != user }.prefix(userLimit - 1)
      }
    }
  }

  /// Returns the users who can probably read an object, the likeliest first.
  /// - Parameter keys: from the most to the least specific.
  package func users(under keys: [Key]) -> [User] {
    users.withLock { users in keys.flatMap { users[$0] ?? [] } }
  }

  /// - Parameter time: for how long the directory objects are kept that the users may have to
  ///   check.
  package func expire(keptFor time: Duration = .zero, now: Instant) {
    users.withLock { $0.expire(unusedFor: max(time, .seconds(300)), now: now) }
  }
}

import NFSv4
import NIOCore
import Support

/// The objects for which a peer uses one verdict of the MDS. On a disk, those are all objects with
/// equal permissions. At a filer, it is one object or a fixed set, and the filer is asked about
/// each.
public struct PermissionClass: Hashable, Sendable {
  /// A keyed digest of the objects' permissions and of those of the directories above them. It is
  /// never 0, and stays the same across restarts.
  public let id: UInt64
  /// Whether every user may read the objects and reach them.
  public let isPublic: Bool

  package init(id: UInt64, isPublic: Bool) {
    self.id = id
    self.isPublic = isPublic
  }

  /// Returns the class that stands for exactly the objects of several classes.
  package init(uniting classes: [PermissionClass]) {
    let ids = Set(classes.map(\.id)).sorted()
    let bytes = ids.reduce(into: ByteBuffer()) { $0.writeInteger($1) }
    id = ids.count == 1 ? ids[0] : max(1, xxh3Hash64(bytes, seed: 0))
    isPublic = classes.allSatisfy(\.isPublic)
  }
}

/// A path of an object below its export, and the object's class at that path.
package struct ClassifiedPath: Sendable {
  package var path: [UInt8]
  package var permissionClass: PermissionClass

  package init(path: [UInt8], permissionClass: PermissionClass) {
    self.path = path
    self.permissionClass = permissionClass
  }
}

/// The attributes by which the MDS decides whether peers may keep an object.
package struct ObjectStatus: Sendable {
  package var inode: UInt64
  package var type: NfsFtype4?
  package var linkCount: UInt32
  package var size: UInt64
  /// The ctime in nanoseconds.
  package var changed: Int64

  package init(inode: UInt64, type: NfsFtype4?, linkCount: UInt32, size: UInt64, changed: Int64) {
    self.inode = inode
    self.type = type
    self.linkCount = linkCount
    self.size = size
    self.changed = changed
  }
}

/// The state of a directory's entry at one moment.
package struct EntryObservation {
  package let fileid: UInt64
  /// An even hash that changes when the entry is replaced or mounted over.
  package let identity: UInt64
  /// An odd hash that also changes with its attributes; nil if it is on another file system.
  package let version: UInt64?
  /// Whether any later change will alter `version`.
  package let isSettled: Bool

  /// - Parameters:
  ///   - key: the bytes by which the back end tells the object from all others.
  ///   - state: a number that changes with the object; nil if it is on another file system.
  package init(fileid: UInt64, key: ByteBuffer, state: UInt64?, isSettled: Bool) {
    self.fileid = fileid
    identity = xxh3Hash64(key, seed: 0) & ~1
    version = state.map { xxh3Hash64(key, seed: $0) | 1 }
    self.isSettled = isSettled
  }
}

/// What peers need to know about an entry whose attributes are final.
package struct EntryDetails {
  /// The index of its class among those of the directory.
  package let classIndex: Int
  package let target: [UInt8]
  /// Whether the file system has extended attributes, and the object has none for clients.
  package let hasNoExtendedAttributes: Bool
  /// The time since its last change; zero if the file system has another clock.
  package let age: Duration
  /// Whether a local process has it open for writing.
  package var isBeingWritten = false

  package init(classIndex: Int, target: [UInt8], hasNoExtendedAttributes: Bool, age: Duration) {
    self.classIndex = classIndex
    self.target = target
    self.hasNoExtendedAttributes = hasNoExtendedAttributes
    self.age = age
  }
}

/// A permission class, with the replies that are the same for all of its objects.
package struct EntryClass {
  package let value: PermissionClass
  /// The ACCESS bits for reading and executing if they are the same for every user, or else 0.
  package let commonAccess: UInt32
  /// It is empty if the ACL is not known.
  package let acl: Fattr4
  /// Equal for the classes of a directory whose files may form one pack.
  package let likeness: UInt64

  package init(value: PermissionClass, commonAccess: UInt32, acl: Fattr4, likeness: UInt64? = nil) {
    self.likeness = likeness ?? value.id
    self.value = value
    self.commonAccess = commonAccess
    self.acl = acl
  }
}

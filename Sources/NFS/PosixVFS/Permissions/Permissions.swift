import CLinux
import Glibc
import NFSv4
import XDR

/// The objects to which each user has the same rights, and that the same users can reach.
public struct PermissionClass: Hashable, Sendable {
  /// A keyed digest of the objects' permissions and of those of the directories above them. It is
  /// never 0, and stays the same across restarts.
  public let id: UInt64
  /// Whether every user may read the objects and reach them.
  public let isPublic: Bool
}

/// Everything about an object from which the kernel derives a user's rights. The server compares
/// these values, and leaves their meaning to the kernel.
struct Permissions: Hashable, Sendable {
  /// The extended attributes in the `system` namespace that are the same for files with the same
  /// ACL, and those in which security modules keep their labels.
  private static let comparable = Set(
    [
      "system.posix_acl_access", "system.posix_acl_default", "system.nfs4_acl", "security.selinux",
      "security.SMACK64",
    ].map { Array($0.utf8) })
  private static let covered = Set(["system.nfs4_dacl", "system.nfs4_sacl"].map { Array($0.utf8) })
  /// STATX_ATTR_IMMUTABLE and STATX_ATTR_APPEND.
  static let inodeFlags: UInt64 = 0x10 | 0x20

  private var numbers: [UInt64]
  private var attributes: [[UInt8]] = []
  /// Whether rules may apply that the server cannot see, so that the object is a class of its own.
  private(set) var isIndividual: Bool

  /// - Parameters:
  ///   - names: the object's extended attributes.
  ///   - mount: nil for a directory that only needs to be searched, which no mount option affects.
  init(
    of file: Descriptor, _ status: FileStatus, names: [[UInt8]], _ export: Export,
    _ mount: FileSystemMount?
  ) throws(Nfsstat4) {
    isIndividual =
      export.definition.checksEachFile
      || mount?.isLocal != true && Self.hasUnlistedACL(file, status)
    for name in names.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
      if Self.comparable.contains(name) {
        do throws(Errno) {
          attributes += [name, try Linux.extendedAttribute(name, of: file)]
        } catch {
          guard error.code == ENODATA || error.code == EOPNOTSUPP else { throw Nfsstat4(error) }
        }
      } else if name.starts(with: "system.".utf8), !Self.covered.contains(name) {
        isIndividual = true
      }
    }
    numbers = [
      UInt64(export.id) << 32 | UInt64(mount?.id ?? .max),
      // A btrfs subvolume can be read-only by itself.
      status.device == mount?.device ?? status.device ? 0 : status.device,
      UInt64(status.uid) << 32 | UInt64(status.gid),
      UInt64(status.mode) << 32 | status.attributes & Self.inodeFlags,
    ]
    // A guard keeps its digest when its entries change, or all classes below it would change too.
    if isIndividual {
      numbers += [status.ino, mount == nil ? 0 : UInt64(bitPattern: status.changed)]
    }
  }

  /// Returns the names of an object's extended attributes.
  static func attributeNames(of file: Descriptor) throws(Nfsstat4) -> [[UInt8]] {
    do throws(Errno) {
      return try Linux.extendedAttributes(of: file)
    } catch {
      guard error.code == EOPNOTSUPP else { throw Nfsstat4(error) }
      return []
    }
  }

  /// Whether an object may have an ACL of an SMB server, which listxattr(2) does not show.
  private static func hasUnlistedACL(_ file: Descriptor, _ status: FileStatus) -> Bool {
    guard status.type != .NF4LNK else { return false }
    do throws(Errno) {
      _ = try Linux.extendedAttribute(Array("system.cifs_acl".utf8), of: file)
      return true
    } catch {
      return error.code != ENODATA && error.code != EOPNOTSUPP
    }
  }

  /// Returns the input of a digest.
  /// - Parameter guards: the digests of the directories above the object.
  func encoded(below guards: [UInt64]) -> [UInt8] {
    var encoder = XDREncoder()
    encoder.opaque(Array("permissions".utf8))
    for list in [numbers, guards] { encoder.array(list) { $1.uint64($0) } }
    encoder.array(attributes) { $1.opaque($0) }
    return Array(encoder.finishContiguous().readableBytesView)
  }
}

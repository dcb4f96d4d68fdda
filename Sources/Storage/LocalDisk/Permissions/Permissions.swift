import CLinux
import Exports
import Glibc
import Linux
import NFSv4
import NIOCore
import XDR

/// An object's extended attributes, with the values of those that can affect its permissions.
package struct SecurityAttributes {
  /// The attributes that are the same for files with the same ACL, and those in which security
  /// modules keep their labels.
  static let comparable = [
    "system.posix_acl_access", "system.posix_acl_default", "system.nfs4_acl", "security.selinux",
    "security.SMACK64",
  ]

  /// By name. Only `comparable` ones are read, because reading others may fail or need privileges.
  package private(set) var values: [String: [UInt8]] = [:]
  /// Whether the object certainly has no attribute that clients can see.
  package let lacksUserAttributes: Bool

  init(of file: Descriptor) throws(Errno) {
    var names: [String] = []
    do throws(Errno) {
      names = try Linux.extendedAttributes(of: file).map { String(decoding: $0, as: UTF8.self) }
    } catch {
      guard error.code == EOPNOTSUPP else { throw error }
    }
    lacksUserAttributes = !names.contains { $0.utf8.starts(with: "user.".utf8) }
    for name in names {
      do throws(Errno) {
        values[name] =
          Self.comparable.contains(name)
          ? try Linux.extendedAttribute(Array(name.utf8), of: file) : []
      } catch {
        guard error.code == ENODATA || error.code == EOPNOTSUPP else { throw error }
      }
    }
  }
}

/// Everything about an object from which the kernel derives a user's rights. The server compares
/// these values, and leaves their meaning to the kernel.
package struct Permissions: Hashable, Sendable {
  private static let covered = ["system.nfs4_dacl", "system.nfs4_sacl"]
  /// STATX_ATTR_IMMUTABLE and STATX_ATTR_APPEND.
  package static let inodeFlags: UInt64 = 0x10 | 0x20

  private var numbers: [UInt64]
  private var attributes: [[UInt8]] = []
  /// Whether rules may apply that the server cannot see, so that the object is a class of its own.
  package private(set) var isIndividual: Bool

  /// - Parameter mount: nil for a directory that only needs to be searched, which no mount option
  ///   affects.
  package init(
    of file: Descriptor, _ status: FileStatus, _ found: SecurityAttributes, _ export: Export,
    _ mount: FileSystemMount?
  ) {
    isIndividual =
      export.checksEachFile || mount?.traits.hasHiddenSource == true
      || mount?.traits.isLocal != true && Self.hasUnlistedACL(file, status)
    for (name, value) in found.values.sorted(by: { $0.key < $1.key }) {
      if SecurityAttributes.comparable.contains(name) {
        attributes += [Array(name.utf8), value]
      } else if name.hasPrefix("system."), !Self.covered.contains(name) {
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
  package func encoded(below guards: [UInt64]) -> ByteBuffer {
    var encoder = XDREncoder()
    encoder.opaque(Array("permissions".utf8))
    for list in [numbers, guards] { encoder.array(list) { $1.uint64($0) } }
    encoder.array(attributes) { $1.opaque($0) }
    return encoder.finishContiguous()
  }
}

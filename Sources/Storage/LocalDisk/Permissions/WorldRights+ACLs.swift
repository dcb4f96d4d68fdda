import Accounts
import Exports
import Linux
import NFSv4
import NIOCore
import XDR

extension WorldRights {
  /// - Parameter acls: the extended attributes in the `system` namespace, where Linux shows every
  ///   kind of ACL. One that is unknown or malformed leaves no rights.
  init(mode: UInt32, acls: [String: [UInt8]]) {
    self.init(mode: mode)
    for (name, value) in acls {
      switch name {
      // A default ACL applies only to new entries, and `nfs4_acl` includes the other two.
      case "system.posix_acl_default", "system.nfs4_dacl", "system.nfs4_sacl": continue
      case "system.posix_acl_access": formIntersection(Self.ofPosixACL(value))
      case "system.nfs4_acl": formIntersection(Self.ofNFS4ACL(value))
      default: self = []
      }
    }
  }

  /// Reads an object's ACLs, without caching them.
  init(of file: Descriptor, _ status: FileStatus, in export: Export, _ host: HostFiles)
    throws(Nfsstat4)
  {
    self.init(mode: UInt32(status.mode))
    // An ACL can only remove rights, and that of a private object may be unreadable.
    guard !isEmpty, status.type != .NF4LNK else { return }
    do throws(Nfsstat4) {
      let all = try host.securityAttributes(of: file)
      let acls = all.values.filter { $0.key.hasPrefix("system.") }
      self = WorldRights(mode: UInt32(status.mode), acls: acls)
    } catch {
      // Such an export works without ACLs, by treating the object as private.
      guard error == .NFS4ERR_ACCESS, export.checksEachFile else { throw error }
      self = []
    }
  }

  /// The mode already covers the owner, the mask and others.
  private static func ofPosixACL(_ encoded: [UInt8]) -> WorldRights {
    guard let acl = PosixACL(encoded: encoded) else { return [] }
    return WorldRights(
      rawValue: UInt32((acl.users + acl.groups).reduce(acl.group) { $0 & $1.rights }))
  }

  private static func ofNFS4ACL(_ encoded: [UInt8]) -> WorldRights {
    var decoder = XDRDecoder(ByteBuffer(bytes: encoded))
    let entries = try? decoder.array(limit: Nfsace4.countLimit) { d throws(XDRError) in
      try Nfsace4(from: &d)
    }
    return WorldRights(rawValue: entries?.rightsOfEveryone ?? 0)
  }
}

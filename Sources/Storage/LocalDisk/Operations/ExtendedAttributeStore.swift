import CLinux
import Exports
import Glibc
import Linux
import NFSv4
import VFS

/// Extended attributes (RFC 8276), which map to the local "user." namespace. The kernel supports
/// them only on files and directories, and applies the object's read and write permissions to them.
struct ExtendedAttributeStore: ExtendedAttributeWriting {
  let host: HostFiles
  let permissions: AccessControl
  let changes: ChangeTracker
  let storage: StableStorage

  typealias Object = PosixObject
  typealias OpenFile = PosixFile

  private static let namespace = Array("user.".utf8)

  func extendedAttribute(
    _ name: [UInt8], of object: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> [UInt8] {
    let (file, identity, status) = try attributed(object, caller)
    let name = try Self.kernelName(name)
    do throws(Errno) {
      return try host.callers.attempt(as: identity) { () throws(Errno) in
        try host.callers.checkReading(file.descriptor, status, for: identity)
        return try Linux.extendedAttribute(name, of: file.descriptor)
      }
    } catch {
      throw Self.failure(error)
    }
  }

  func setExtendedAttribute(
    _ name: [UInt8], to value: UnsafeRawBufferPointer, _ option: SetxattrOption4,
    of object: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let (file, identity) = try permissions.checkModifiable(object, caller)
    let (_, _, status) = try attributed(object, caller)
    let name = try Self.kernelName(name)
    let flags: Int32 =
      switch option {
      case .SETXATTR4_EITHER: 0
      case .SETXATTR4_CREATE: Int32(CLINUX_XATTR_CREATE)
      case .SETXATTR4_REPLACE: Int32(CLINUX_XATTR_REPLACE)
      }
    let change = try changes.changing(file.descriptor, file.mount) { () throws(Nfsstat4) in
      do throws(Errno) {
        try host.callers.attempt(as: identity) { () throws(Errno) in
          try Self.checkKind(status, identity, host.callers)
          try host.callers.checkWriting(file.descriptor, status, for: identity)
          try Linux.setExtendedAttribute(
            name, of: file.descriptor, to: value, flags: flags)
        }
      } catch {
        throw Self.failure(error)
      }
    }.change
    try storage.synchronize(file, object.type, for: caller)
    return change
  }

  func removeExtendedAttribute(
    _ name: [UInt8], of object: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> ChangeInfo4 {
    let (file, identity) = try permissions.checkModifiable(object, caller)
    let (_, _, status) = try attributed(object, caller)
    let name = try Self.kernelName(name)
    let change = try changes.changing(file.descriptor, file.mount) { () throws(Nfsstat4) in
      do throws(Errno) {
        try host.callers.attempt(as: identity) { () throws(Errno) in
          try Self.checkKind(status, identity, host.callers)
          try host.callers.checkWriting(file.descriptor, status, for: identity)
          try Linux.removeExtendedAttribute(name, of: file.descriptor)
        }
      } catch {
        throw Self.failure(error)
      }
    }.change
    try storage.synchronize(file, object.type, for: caller)
    return change
  }

  /// Lists names in cookie order. A cookie is a digest of the name, so adding or removing one
  /// attribute does not affect the others.
  func listExtendedAttributes(
    of object: PosixObject, after cookie: UInt64, for caller: Caller,
    _ body: (_ name: [UInt8], _ cookie: UInt64) -> Bool
  ) throws(Nfsstat4) -> Bool {
    let (file, identity, status) = try attributed(object, caller)
    let all: [[UInt8]]
    do throws(Errno) {
      all = try host.callers.attempt(as: identity) { () throws(Errno) in
        try host.callers.checkReading(file.descriptor, status, for: identity)
        return try Linux.extendedAttributes(of: file.descriptor)
      }
    } catch {
      throw Self.failure(error)
    }
    let names = all.filter { $0.starts(with: Self.namespace) && $0.count > Self.namespace.count }
      .map { Array($0.dropFirst(Self.namespace.count)) }
      .map { (cookie: max(1, stableHash($0)), name: $0) }
      .sorted { $0.cookie < $1.cookie }
    for (next, name) in names where next > cookie {
      guard body(name, next) else { return false }
    }
    return true
  }

  private func attributed(
    _ object: PosixObject, _ caller: Caller
  ) throws(Nfsstat4) -> (PosixObject.File, CallerIdentity, FileStatus) {
    try permissions.checkAllowed(object, caller)
    let file = object.backing
    try permissions.checkAdmitted(caller, by: file.rules(for: caller))
    let status = try host.liveStatus(of: object, file)
    guard file.mount.hasExtendedAttributes else { throw .NFS4ERR_NOTSUPP }
    return (file, try permissions.identity(of: caller, on: file), status)
  }

  /// Checks that the object may have user attributes. On a sticky directory only the file's owner
  /// may set them.
  private static func checkKind(
    _ status: FileStatus, _ identity: CallerIdentity, _ callers: CallerMode
  ) throws(Errno) {
    guard status.type == .NF4REG || status.isDirectory else { throw Errno(EPERM) }
    if status.isDirectory, status.mode & 0o1000 != 0 {
      try callers.checkOwning(status, for: identity)
    }
  }

  private static func kernelName(_ name: [UInt8]) throws(Nfsstat4) -> [UInt8] {
    if name.isEmpty { throw .NFS4ERR_INVAL }
    if name.contains(0) { throw .NFS4ERR_BADCHAR }
    if name.count > NFS4.nameLimitBytes - namespace.count { throw .NFS4ERR_NAMETOOLONG }
    return namespace + name
  }

  private static func failure(_ error: Errno) -> Nfsstat4 {
    switch error.code {
    case ENODATA: .NFS4ERR_NOXATTR
    case E2BIG, ERANGE: .NFS4ERR_XATTR2BIG
    default: Nfsstat4(error)
    }
  }
}

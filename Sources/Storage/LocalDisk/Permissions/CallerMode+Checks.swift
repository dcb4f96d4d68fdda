import Accounts
import CLinux
import Glibc
import Linux
import NFSv4

/// The kernel's permission rules, for `CallerMode.checking`. Each check throws the error that the
/// kernel would return.
extension CallerMode {
  /// Whether this process may change a file's owner (CAP_CHOWN).
  private var mayChown: Bool {
    clinux_effective_capabilities() >> UInt64(CLINUX_CAP_CHOWN) & 1 == 1
  }

  /// Whether a caller has all of `wanted`. With `switching` this is true, because the kernel
  /// decides when the call is made.
  package func permits(
    _ wanted: Int32, of file: Descriptor, _ status: FileStatus, to identity: CallerIdentity
  ) -> Bool {
    guard case .checking = self else { return true }
    return identity.isGranted(wanted, by: file, status)
  }

  /// Checks permission to add a name to a directory.
  package func checkCreatingName(
    in directory: Descriptor, _ status: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard permits(W_OK | X_OK, of: directory, status, to: identity) else { throw Errno(EACCES) }
  }

  /// Checks permission to create an object in a directory.
  package func checkCreating(
    in directory: Descriptor, _ status: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard case .checking = self else { return }
    try checkCreatingName(in: directory, status, for: identity)
    // Do not create an object that cannot then be given to the caller.
    guard mayChown || identity.uid == geteuid() else { throw Errno(EACCES) }
  }

  /// Checks permission to remove or rename an entry.
  package func checkRemoving(
    _ entry: FileStatus, in directory: Descriptor, _ above: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard case .checking = self else { return }
    try checkCreatingName(in: directory, above, for: identity)
    let isSticky = above.mode & 0o1000 != 0
    guard !isSticky || identity.uid == 0 || identity.uid == entry.uid || identity.uid == above.uid
    else { throw Errno(EPERM) }
  }

  /// Checks permission to move a directory to another parent, which modifies its "..".
  package func checkMoving(
    _ file: Descriptor, _ entry: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    if entry.isDirectory { try checkWriting(file, entry, for: identity) }
  }

  /// Checks permission to link another user's file, as `fs.protected_hardlinks` does.
  package func checkLinking(
    _ file: Descriptor, _ entry: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard case .checking = self, identity.uid != 0, identity.uid != entry.uid else { return }
    let isPrivileged = entry.mode & 0o4000 != 0 || entry.mode & 0o2010 == 0o2010
    guard entry.type == .NF4REG, !isPrivileged, identity.isGranted(R_OK | W_OK, by: file, entry)
    else {
      throw Errno(EPERM)
    }
  }

  /// Checks that the caller is the file's owner or root.
  package func checkOwning(_ entry: FileStatus, for identity: CallerIdentity) throws(Errno) {
    guard case .checking = self, identity.uid != 0, identity.uid != entry.uid else { return }
    throw Errno(EPERM)
  }

  /// Checks write permission.
  package func checkWriting(
    _ file: Descriptor, _ entry: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard permits(W_OK, of: file, entry, to: identity) else { throw Errno(EACCES) }
  }

  package func checkReading(
    _ file: Descriptor, _ entry: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard permits(R_OK, of: file, entry, to: identity) else { throw Errno(EACCES) }
  }

  /// Checks permission to change a file's owner or group.
  package func checkChown(
    _ entry: FileStatus, uid: UInt32?, gid: UInt32?, for identity: CallerIdentity
  ) throws(Errno) {
    guard case .checking = self, identity.uid != 0 else { return }
    guard identity.uid == entry.uid, uid ?? entry.uid == entry.uid,
      gid.map({ $0 == entry.gid || identity.isMember(of: $0) }) ?? true
    else { throw Errno(EPERM) }
  }

  /// Clears the set-user-ID and set-group-ID bits as the kernel would for this writer, when the
  /// server writes with its own identity. Call it before the change.
  package func dropPrivilegedBits(of file: Descriptor, writer: CallerIdentity?) throws(Nfsstat4) {
    guard case .checking = self, let writer, writer.uid != 0 else { return }
    guard let status = try? Linux.status(of: file, asLastSeen: true) else { throw .NFS4ERR_IO }
    let mode = UInt32(status.mode) & 0o7777
    var kept = mode & ~0o4000
    if mode & 0o0010 != 0 || !writer.isMember(of: status.gid) { kept &= ~0o2000 }
    guard kept != mode, clinux_fchmod(file.number, kept) != 0 else { return }
    // The kernel clears the bits itself, unless the server has CAP_FSETID.
    let fsetid: UInt64 = 1 << 4
    if clinux_effective_capabilities() & fsetid != 0 { throw .NFS4ERR_ACCESS }
  }

  /// Returns the mode without the set-group-ID bit if the caller may not set it.
  package func settable(_ mode: UInt32, gid: UInt32, by identity: CallerIdentity) -> UInt32 {
    guard case .checking = self, identity.uid != 0, !identity.isMember(of: gid) else { return mode }
    return mode & ~0o2000
  }
}

extension CallerIdentity {
  func isMember(of group: UInt32) -> Bool { gid == group || groups.contains(group) }

  /// Whether an object's mode and POSIX ACL grant all of `wanted` (`R_OK`, `W_OK`, `X_OK`), by the
  /// rules of acl(5). An ACL that cannot be read grants nothing.
  package func isGranted(_ wanted: Int32, by file: Descriptor, _ status: FileStatus) -> Bool {
    if uid == 0 { return wanted & X_OK == 0 || status.isDirectory || status.mode & 0o111 != 0 }
    func suffice(_ rights: UInt16) -> Bool { wanted & ~Int32(rights) & 7 == 0 }
    if uid == status.uid { return suffice(status.mode >> 6) }
    guard let acl = Self.acl(of: file, status) else { return false }
    if let user = acl.users.first(where: { $0.id == uid }) {
      return suffice(acl.effective(user.rights))
    }
    let matching =
      (isMember(of: status.gid) ? [acl.group] : [])
      + acl.groups.filter { isMember(of: $0.id) }.map(\.rights)
    return matching.isEmpty ? suffice(acl.other) : matching.contains { suffice(acl.effective($0)) }
  }

  private static func acl(of file: Descriptor, _ status: FileStatus) -> PosixACL? {
    let plain = PosixACL(mode: UInt32(status.mode))
    // Linux ignores an ACL whose mask is empty; see `acl_permission_check` in fs/namei.c.
    guard plain.group != 0, status.type != .NF4LNK else { return plain }
    do throws(Errno) {
      return PosixACL(encoded: try Linux.extendedAttribute(PosixACL.accessName, of: file))
    } catch {
      return error.code == ENODATA || error.code == EOPNOTSUPP ? plain : nil
    }
  }
}

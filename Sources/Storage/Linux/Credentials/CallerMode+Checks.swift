import CLinux
import Glibc
import NFSv4

/// The kernel's permission rules, for `CallerMode.checking`. Each check throws the error that the
/// kernel would return.
extension CallerMode {
  /// Whether this process may change a file's owner (CAP_CHOWN).
  private var mayChown: Bool {
    clinux_effective_capabilities() >> UInt64(CLINUX_CAP_CHOWN) & 1 == 1
  }

  /// Checks permission to add a name to a directory.
  package func checkCreatingName(
    in directory: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard case .checking = self, !identity.isGranted(W_OK | X_OK, by: directory) else { return }
    throw Errno(EACCES)
  }

  /// Checks permission to create an object in a directory.
  package func checkCreating(
    in directory: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard case .checking = self else { return }
    try checkCreatingName(in: directory, for: identity)
    // Do not create an object that cannot then be given to the caller.
    guard mayChown || identity.uid == geteuid() else { throw Errno(EACCES) }
  }

  /// Checks permission to remove or rename an entry.
  package func checkRemoving(
    _ entry: FileStatus, in directory: FileStatus, for identity: CallerIdentity
  ) throws(Errno) {
    guard case .checking = self else { return }
    guard identity.isGranted(W_OK | X_OK, by: directory) else { throw Errno(EACCES) }
    let isSticky = directory.mode & 0o1000 != 0
    guard
      !isSticky || identity.uid == 0 || identity.uid == entry.uid || identity.uid == directory.uid
    else { throw Errno(EPERM) }
  }

  /// Checks permission to move a directory to another parent, which modifies its "..".
  package func checkMoving(_ entry: FileStatus, for identity: CallerIdentity) throws(Errno) {
    guard case .checking = self, entry.isDirectory else { return }
    guard identity.isGranted(W_OK, by: entry) else { throw Errno(EACCES) }
  }

  /// Checks permission to link another user's file, as `fs.protected_hardlinks` does.
  package func checkLinking(_ entry: FileStatus, for identity: CallerIdentity) throws(Errno) {
    guard case .checking = self, identity.uid != 0, identity.uid != entry.uid else { return }
    let isPrivileged = entry.mode & 0o4000 != 0 || entry.mode & 0o2010 == 0o2010
    guard entry.type == .NF4REG, !isPrivileged, identity.isGranted(R_OK | W_OK, by: entry) else {
      throw Errno(EPERM)
    }
  }

  /// Checks that the caller is the file's owner or root.
  package func checkOwning(_ entry: FileStatus, for identity: CallerIdentity) throws(Errno) {
    guard case .checking = self, identity.uid != 0, identity.uid != entry.uid else { return }
    throw Errno(EPERM)
  }

  /// Checks write permission.
  package func checkWriting(_ entry: FileStatus, for identity: CallerIdentity) throws(Errno) {
    guard case .checking = self, !identity.isGranted(W_OK, by: entry) else { return }
    throw Errno(EACCES)
  }

  package func checkReading(_ entry: FileStatus, for identity: CallerIdentity) throws(Errno) {
    guard case .checking = self, !identity.isGranted(R_OK, by: entry) else { return }
    throw Errno(EACCES)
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
}

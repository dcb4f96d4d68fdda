import CLinux
import Glibc
import NFSv4
import ONCRPC
import Support

/// A caller's credentials after applying its entry's squash rule.
package struct CallerIdentity: Hashable, Sendable {
  package var uid: UInt32
  package var gid: UInt32
  package var groups: [UInt32]

  /// - Parameter principal: mapped to the anonymous user if it is not AUTH_SYS or has the reserved
  ///   ID 2^32-1. Root's group is squashed together with root.
  package init(_ principal: RPCPrincipal, _ rule: ClientOptions) {
    guard case .sys(let uid, let gid, let gids) = principal, rule.squash != .all, uid != .max
    else {
      self.uid = rule.anonymousUID
      self.gid = rule.anonymousGID
      groups = []
      return
    }
    let squashesRoot = rule.squash == .root
    func squashed(_ id: UInt32) -> UInt32 {
      id == .max || (squashesRoot && id == 0) ? rule.anonymousGID : id
    }
    self.uid = squashesRoot && uid == 0 ? rule.anonymousUID : uid
    self.gid = squashed(gid)
    groups = gids.isEmpty ? [] : gids.map(squashed)
  }

  package func hash(into hasher: inout Hasher) {
    hasher.combine(UInt64(uid) << 32 | UInt64(gid))
    groups.withUnsafeBytes { hasher.combine(bytes: $0) }
  }
}

/// How the server enforces a caller's permissions.
package enum CallerMode: Sendable {
  /// The calling thread assumes the caller's identity, and the kernel checks permissions.
  case switching(process: CallerIdentity)
  /// The process may not change its identity, so the server checks modes and ACLs itself.
  case checking

  /// Returns `switching` if the process is root, has CAP_SETUID and CAP_SETGID, and a trial switch
  /// succeeds.
  package static func probe() -> CallerMode {
    let capabilities = clinux_effective_capabilities()
    let needed: UInt64 =
      1 << UInt64(CLINUX_CAP_SETUID) | 1 << UInt64(CLINUX_CAP_SETGID)
    guard geteuid() == 0, capabilities & needed == needed else { return .checking }
    let count = clinux_getgroups(0, nil)
    guard count >= 0 else { return .checking }
    var groups = [UInt32](repeating: 0, count: Int(count))
    guard clinux_getgroups(count, &groups) == count else { return .checking }
    let process = CallerIdentity(uid: geteuid(), gid: getegid(), groups: groups)
    // Some user namespaces deny setgroups(2). Nothing has changed yet in that case.
    guard clinux_setgroups(groups.count, groups) == 0 else { return .checking }
    let nobody = CallerIdentity(uid: 65534, gid: 65534, groups: [65534])
    let isSwitched = nobody.enter()
    process.restore()
    return isSwitched ? .switching(process: process) : .checking
  }

  /// Runs `body` on this thread with the file system credentials of `identity`, then restores the
  /// process's own.
  ///
  /// `body` must stay on this thread and make only system calls on the exported files. With
  /// `checking` it runs as the process itself, and the caller must have checked permissions.
  /// - Throws: EACCES if the identity does not exist in the process's user namespace.
  package func attempt<R>(
    as identity: CallerIdentity?, _ body: () throws(Errno) -> R
  ) throws(Errno) -> R {
    guard case .switching(let process) = self, let identity, identity != process else {
      return try body()
    }
    defer { process.restore() }
    guard identity.enter() else { throw Errno(EACCES) }
    return try body()
  }

  /// Like `attempt`, but throws NFS status codes.
  package func run<R>(
    as identity: CallerIdentity?, _ body: () throws(Errno) -> R
  ) throws(Nfsstat4) -> R {
    do throws(Errno) {
      return try attempt(as: identity, body)
    } catch {
      throw Nfsstat4(error)
    }
  }

  /// Runs `body` with the caller's UID and primary group only, for I/O on an open file. Permissions
  /// were checked at open time, but the writer's identity affects set-user-ID and set-group-ID bits
  /// and reserved space.
  ///
  /// Supplementary groups are set only where they matter. A set-group-ID bit without group execute
  /// permission is preserved when a group member writes.
  package func attemptContent<R>(
    of file: borrowing Descriptor, as identity: CallerIdentity?, _ body: () throws(Errno) -> R
  ) throws(Errno) -> R {
    guard case .switching(let process) = self, let identity, identity.uid != process.uid else {
      return try body()
    }
    if try Linux.status(of: file, asLastSeen: true).mode & 0o2010 == 0o2000 {
      return try attempt(as: identity, body)
    }
    clinux_forgo_reserves()
    _ = clinux_setfsgid(identity.gid)
    _ = clinux_setfsuid(identity.uid)
    defer {
      _ = clinux_setfsuid(process.uid)
      _ = clinux_setfsgid(process.gid)
      precondition(
        clinux_setfsuid(.max) == process.uid && clinux_setfsgid(.max) == process.gid,
        "failed to restore the thread's file system user")
    }
    guard clinux_setfsuid(.max) == identity.uid else { throw Errno(EACCES) }
    return try body()
  }
}

extension CallerIdentity {
  package init(uid: UInt32, gid: UInt32, groups: [UInt32]) {
    self.uid = uid
    self.gid = gid
    self.groups = groups
  }

  /// Switches the thread to this identity. Groups are set first, because the new user may lack the
  /// right to set them. The kernel drops file capabilities on leaving UID 0 and restores them on
  /// return.
  fileprivate func enter() -> Bool {
    clinux_forgo_reserves()
    guard clinux_setgroups(groups.count, groups) == 0 else { return false }
    _ = clinux_setfsgid(gid)
    _ = clinux_setfsuid(uid)
    return clinux_setfsuid(.max) == uid && clinux_setfsgid(.max) == gid
  }

  /// Restores the process's own identity. The process aborts if the kernel refuses, because the
  /// thread would otherwise serve other requests with a caller's credentials.
  fileprivate func restore() {
    _ = clinux_setfsuid(uid)
    _ = clinux_setfsgid(gid)
    let isRestored =
      clinux_setgroups(groups.count, groups) == 0 && clinux_setfsuid(.max) == uid
      && clinux_setfsgid(.max) == gid
    precondition(isRestored, "file system identity of the thread not restored to uid \(uid)")
  }
}

import Accounts
import Exports
import Glibc
import Linux
import NFSv4
import Support
import Synchronization
import Telemetry
import VFS

/// Checks a caller's permissions against the export's rules and the object's mode and ACL.
package final class AccessControl: Sendable {
  private let host: HostFiles
  private let registry: DiskExports
  private let accounts: NameService
  private let problems: ProblemTracker
  package var admission: Admission { Admission(problems: problems) }
  /// Cached permission checks. Only a security module can change an object's permissions without
  /// changing its ctime.
  private let rights = TableLock(AccessCache<AccessKey, Int32>(capacity: 16_384))
  /// In nanoseconds.
  private static var rightsLifetime: Int64 { 10 * 1_000_000_000 }

  package init(
    host: HostFiles, registry: DiskExports, accounts: NameService, problems: ProblemTracker
  ) {
    self.host = host
    self.registry = registry
    self.accounts = accounts
    self.problems = problems
  }

  /// The credentials under which the caller's requests on a file run.
  package func identity(of caller: Caller, on file: PosixObject.File) throws(Nfsstat4)
    -> CallerIdentity
  {
    try identity(of: caller, on: file.mount, of: file.export)
  }

  package func identity(of caller: Caller, on mount: FileSystemMount, of export: Export)
    throws(Nfsstat4)
    -> CallerIdentity
  {
    let user = try export.identity(of: caller, on: mount, accounts: accounts)
    if caller.relay != nil {
      admission.reportLimit(of: caller, in: export.rules(on: mount, for: caller).definition)
    }
    return user
  }

  // MARK: Export rules

  /// - Throws: NFS4ERR_ACCESS if the caller may not see the object, or NFS4ERR_STALE if its export
  ///   was withdrawn.
  package func checkAllowed(_ object: PosixObject, _ caller: Caller) throws(Nfsstat4) {
    let file = object.backing
    guard !file.export.isWithdrawn else { throw .NFS4ERR_STALE }
    let rules = file.rules(for: caller)
    if rules.definition.admits(caller) { return }
    if rules.definition.hasLookup(.pending, for: caller) { throw .NFS4ERR_DELAY }
    // Clients must pass through the root export's root to reach the other exports.
    if let node = registry.node(of: object), node.isRoot,
      node.exports.contains(where: { $0.admits(caller) })
    {
      return
    }
    try checkAdmitted(caller, by: rules)
  }

  package func checkAdmitted(_ caller: Caller, by rules: Export.Rules) throws(Nfsstat4) {
    if !rules.definition.admits(caller) { try admission.check(caller, by: rules.definition) }
  }

  /// Returns an object's file and the caller's identity if the export lets the caller modify it.
  package func checkModifiable(
    _ object: PosixObject, _ caller: Caller
  ) throws(Nfsstat4) -> (PosixObject.File, CallerIdentity) {
    try checkAllowed(object, caller)
    let file = object.backing
    try checkAdmitted(caller, by: file.rules(for: caller))
    guard file.isWritable(for: caller) else { throw .NFS4ERR_ROFS }
    return (file, try identity(of: caller, on: file))
  }

  /// Returns a directory's file and the caller's identity if the export lets the caller modify its
  /// entries.
  /// - Parameter names: the entry names, which are validated.
  package func checkModifiableDirectory(
    _ directory: PosixObject, _ names: [[UInt8]], _ caller: Caller
  ) throws(Nfsstat4) -> (PosixObject.File, CallerIdentity) {
    guard directory.type == .NF4DIR else {
      throw directory.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    for name in names { try NFS4.checkName(name) }
    if names.contains(RemovedFiles.directoryName) { throw .NFS4ERR_ACCESS }
    let (file, identity) = try checkModifiable(directory, caller)
    _ = try host.liveStatus(of: directory, file)
    try host.checkInExport(directory, file)
    return (file, identity)
  }

  // MARK: Modes and ACLs

  /// Whether the caller may access the object according to its mode bits and ACLs.
  /// - Parameter seen: the object's status, if it was just read.
  package func isGranted(
    _ mode: Int32, to identity: CallerIdentity, _ object: PosixObject, _ file: PosixObject.File,
    seen: FileStatus? = nil
  ) throws(Nfsstat4) -> Bool {
    switch host.callers {
    case .checking:
      return identity.isGranted(mode, by: file.descriptor, try host.liveStatus(of: object, file))
    case .switching:
      guard file.mount.traits.isLocal else { return try askKernel(mode, as: identity, file) }
      let seen = if let seen { seen } else { try host.status(of: file.descriptor) }
      return try grantedModes(mode, to: identity, file, seen) == mode
    }
  }

  /// Returns those of `modes` that the kernel grants on a local file system. They are checked
  /// together, because a switch of identity costs several times as much as a check.
  /// - Throws: NFS4ERR_ROFS for `W_OK` alone on a read-only mount.
  private func grantedModes(
    _ modes: Int32, to identity: CallerIdentity, _ file: PosixObject.File, _ seen: FileStatus
  ) throws(Nfsstat4) -> Int32 {
    let now = HostClock.realtimeNanoseconds
    let changed = seen.changed
    let key = AccessKey(
      object: file.identity, device: seen.device, exportID: file.export.id, caller: identity,
      mode: modes)
    let known: Int32? = rights.withLock {
      $0.value(for: key, stamp: changed, now: now, lifetime: Self.rightsLifetime)
    }
    if let known { return known }
    func check(_ mode: Int32) throws(Errno) -> Int32 {
      guard modes & mode != 0 else { return 0 }
      do throws(Errno) {
        return try Linux.isAccessible(file.descriptor, mode: mode) ? mode : 0
      } catch {
        guard error.code == EROFS, modes != W_OK else { throw error }
        return 0
      }
    }
    let granted = try host.callers.run(as: identity) { () throws(Errno) in
      try check(R_OK) | check(W_OK) | check(X_OK)
    }
    rights.withLock { $0.record(granted, for: key, changed: changed, now: now) }
    return granted
  }

  /// See `ExportPolicy.isWorldReadable`. The result is cached, because a change of the mode or the
  /// ACL makes a new version.
  package func isWorldReadable(_ object: PosixObject, change: Changeid4) -> Bool {
    // The server of a remote file system may apply rules that are not visible here.
    let file = object.backing
    guard file.mount.traits.isLocal else { return false }
    if let known = object.worldReadable.withLock({ $0 }), known.change == change {
      return known.isReadable
    }
    guard let status = try? host.status(of: file.descriptor),
      let isReadable = try? WorldRights(of: file.descriptor, status, in: file.export, host)
        .contains(.read)
    else { return false }
    object.worldReadable.withLock { $0 = (change, isReadable) }
    return isReadable
  }

  /// Returns the ACCESS bits for reading and executing a world-readable object if they are the same
  /// for all users, or else 0.
  package func commonAccess(to object: PosixObject) throws(Nfsstat4) -> UInt32 {
    let file = object.backing
    let status = try host.status(of: file.descriptor)
    // Root may search a directory whatever its mode.
    let isExecutable = status.isDirectory || status.mode & 0o111 != 0
    guard
      try WorldRights(of: file.descriptor, status, in: file.export, host)
        == (isExecutable ? [.read, .execute] : .read)
    else { return 0 }
    // The mount's options and the server of a network file system can still withhold rights.
    guard let rule = file.export.definition.clients.first else { return 0 }
    let anonymous = CallerIdentity(.none, rule)
    guard try isGranted(R_OK, to: anonymous, object, file, seen: status) else { return 0 }
    let read = Access.read | Access.readXattr | Access.listXattr
    guard try isGranted(X_OK, to: anonymous, object, file, seen: status) else {
      return status.isDirectory ? 0 : read
    }
    return read | (status.isDirectory ? Access.lookup : Access.execute)
  }

  private func askKernel(
    _ mode: Int32, as identity: CallerIdentity, _ file: PosixObject.File
  ) throws(Nfsstat4) -> Bool {
    let isGranted = try host.isAccessible(file.descriptor, mode: mode, to: identity)
    if isGranted, mode != W_OK { host.recordReader(identity, of: file.descriptor, on: file.mount) }
    return isGranted
  }

  /// Whether the mode or an ACL lets the caller open a file.
  package func isGranted(
    _ access: FileAccess, to identity: CallerIdentity, _ object: PosixObject,
    _ file: PosixObject.File, _ seen: FileStatus
  ) throws(Nfsstat4) -> Bool {
    if access.contains(.write),
      try !isGranted(W_OK, to: identity, object, file, seen: seen)
    {
      return false
    }
    guard access.contains(.read), try !isGranted(R_OK, to: identity, object, file, seen: seen)
    else { return true }
    // Execute permission does not cover an open for writing, which could truncate before the client
    // notices.
    guard !access.contains(.write) else { return false }
    return try isGranted(X_OK, to: identity, object, file, seen: seen)
  }

  /// See `FileReading.mayUse`.
  /// - Parameter opener: the user who opened the descriptor; nil for the server itself.
  package func mayUse(
    _ descriptor: Descriptor, openedBy opener: CallerIdentity?, of object: PosixObject,
    _ access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Bool {
    let file = object.backing
    let user: CallerIdentity
    do throws(Nfsstat4) {
      user = try identity(of: caller, on: file)
    } catch {
      // An outage of the name service must not fail a principal's cached writes.
      throw error == .NFS4ERR_ACCESS && caller.usesKerberos ? .NFS4ERR_DELAY : error
    }
    if let opener, opener.uid != user.uid || opener.gid != user.gid { return false }
    let status = try host.lastSeenStatus(of: descriptor)
    if status.uid == user.uid { return true }
    return try isGranted(access, to: user, object, file, status)
  }

  /// Returns the caller's permissions according to the kernel or the mode bits. A read-only export
  /// grants no write permissions. `open` allows reading a file that may be executed, but ACCESS
  /// reports only the mode bits. DELETE is the permission to remove a directory's entries, ignoring
  /// the sticky bit.
  package func access(
    to object: PosixObject, wanted: UInt32, for caller: Caller
  ) throws(Nfsstat4) -> UInt32 {
    try checkAllowed(object, caller)
    let searchBit = object.type == .NF4DIR ? Access.lookup : Access.execute
    let file = object.backing
    if !file.admits(caller) { return wanted & (Access.read | Access.lookup) }
    let seen = try host.liveStatus(of: object, file)
    let identity = try identity(of: caller, on: file)
    let isWritable = file.isWritable(for: caller)
    var modes: Int32?
    if file.mount.traits.isLocal, case .switching = host.callers {
      modes = try grantedModes(R_OK | X_OK | (isWritable ? W_OK : 0), to: identity, file, seen)
    }
    func has(_ mode: Int32) throws(Nfsstat4) -> Bool {
      if let modes { return modes & mode != 0 }
      return try isGranted(mode, to: identity, object, file, seen: seen)
    }
    var granted: UInt32 = 0
    let readable = wanted & (Access.read | Access.readXattr | Access.listXattr)
    if readable != 0, try has(R_OK) { granted |= readable }
    if wanted & searchBit != 0, try has(X_OK) { granted |= searchBit }
    if readable != 0, granted == Access.lookup {
      file.mount.remote?.needsPaths.store(true, ordering: .relaxed)
    }
    guard isWritable else { return granted }
    granted |= try modifyingRights(wanted, to: object, has)
    return granted
  }

  /// Returns the write permissions in `wanted` that are granted.
  private func modifyingRights(
    _ wanted: UInt32, to object: PosixObject, _ has: (Int32) throws(Nfsstat4) -> Bool
  ) throws(Nfsstat4) -> UInt32 {
    let isDirectory = object.type == .NF4DIR
    let entries = Access.modify | Access.extend | (isDirectory ? Access.delete : 0)
    let wanted = wanted & (entries | Access.writeXattr)
    guard wanted != 0 else { return 0 }
    do {
      guard try has(W_OK) else { return 0 }
    } catch {
      if error == .NFS4ERR_ROFS { return 0 }
      throw error
    }
    guard isDirectory, try !has(X_OK) else { return wanted }
    return wanted & ~entries
  }

  /// The bits of ACCESS4args (RFC 8881 §18.1, RFC 8276 §8.4.1).
  private enum Access {
    static let read: UInt32 = 0x01
    static let lookup: UInt32 = 0x02
    static let modify: UInt32 = 0x04
    static let extend: UInt32 = 0x08
    static let delete: UInt32 = 0x10
    static let execute: UInt32 = 0x20
    static let readXattr: UInt32 = 0x40
    static let writeXattr: UInt32 = 0x80
    static let listXattr: UInt32 = 0x100
  }

  package func expire(now: Instant) { rights.withLock { $0.expire(now: now) } }

  package var tableSizes: [TableSize] { [TableSize("access_checks", rights.withLock { $0.count })] }
}

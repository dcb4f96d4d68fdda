import Exports
import Glibc
import Linux
import NFSv4
import Support
import VFS

/// Implements LOOKUP and LOOKUPP, and caches recent lookups.
final class NameResolver: Sendable {
  private let host: HostFiles
  private let cache: DescriptorCache
  private let mountTracker: MountTracker
  private let registry: DiskExports
  private let resolver: ObjectResolver
  private let permissions: AccessControl
  private let lookups = TableLock(LookupCache(limit: 16_384))
  private let mountWatch = MountWatch()

  init(
    host: HostFiles, cache: DescriptorCache, mountTracker: MountTracker, registry: DiskExports,
    resolver: ObjectResolver, permissions: AccessControl
  ) {
    self.host = host
    self.cache = cache
    self.mountTracker = mountTracker
    self.registry = registry
    self.resolver = resolver
    self.permissions = permissions
  }

  func lookup(
    _ name: [UInt8], in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> LookupResult {
    guard directory.type == .NF4DIR else {
      throw directory.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    try NFS4.checkName(name)
    if let child = registry.node(of: directory)?.child(name),
      registry.covers(child, in: directory, for: caller)
    {
      return try enter(child, from: directory, for: caller)
    }
    guard name != RemovedFiles.directoryName else { throw .NFS4ERR_NOENT }
    let file = directory.backing
    try permissions.checkAdmitted(caller, by: file.rules(for: caller))
    let identity = try permissions.identity(of: caller, on: file)
    let now = HostClock.realtimeNanoseconds
    let above = try host.liveStatus(of: directory, file)
    let key = LookupKey(
      directory: file.identity, device: above.device, exportID: file.export.id, caller: identity,
      name: name, table: registry.table.serial)
    if let known = recentObject(key, above, now: now) { return .object(ExportedObject(known)) }
    let began = lookups.withLock { $0.begin(mountsHaveChanged: mountWatch.haveChanged) }
    try host.checkInExport(directory, file)
    guard host.callers.permits(X_OK, of: file.descriptor, above, to: identity) else {
      throw .NFS4ERR_ACCESS
    }
    var child: Descriptor
    do throws(Nfsstat4) {
      child = try host.open(name, file, as: identity)
      // The kernel may still have the name of a file that was replaced by another host.
      if file.mount.remote != nil, (try? host.status(of: child).nlink) ?? 0 == 0 {
        try host.revalidate(file, maxAge: .zero)
        child = try host.open(name, file, as: identity)
      }
    } catch {
      // If the directory itself was removed, return NFS4ERR_STALE rather than NFS4ERR_NOENT.
      if error == .NFS4ERR_NOENT { _ = try host.liveStatus(of: directory, file) }
      throw error
    }
    var status = try host.status(of: child)
    // With O_PATH, only O_DIRECTORY makes the kernel mount it.
    if file.mount.isAutomount(status) {
      child = try host.open(name, file, as: identity, flags: O_DIRECTORY)
      status = try host.status(of: child)
    }
    let nested = status.isDirectory ? registry.table.node(at: status, in: file.export) : nil
    if let nested, !nested.yields(to: file.export, for: caller) {
      return try enter(nested, from: directory, for: caller)
    }
    if let empty = resolver.placeholder(for: name, status, in: file) {
      return .object(ExportedObject(empty))
    }
    let mount = try mountTracker.mount(of: status, file.export, near: file.mount)
    let found = try resolver.object(
      child, status, file.export, mount,
      seenAs: PathIndex.Location(parent: file.identity, name: name))
    if mount !== file.mount, file.export.leavesToNestedExport(mount) {
      try permissions.checkAllowed(found, caller)
    } else if file.mount.traits.isLocal, nested == nil {
      lookups.withLock {
        $0.insert(found.handle, for: key, changed: above.changed, now: now, since: began)
      }
    }
    return .object(ExportedObject(found))
  }

  /// Returns what the caller finds at a pseudo directory or a nested export.
  private func enter(_ child: PseudoNode, from directory: PosixObject, for caller: Caller)
    throws(Nfsstat4) -> LookupResult
  {
    try checkSearchable(directory, for: caller)
    return try resolver.pseudo.enter(child, for: caller)
  }

  /// Returns the cached result of a lookup if it is still valid.
  private func recentObject(
    _ key: LookupKey, _ directory: FileStatus, now: Int64
  ) -> PosixObject? {
    let handle = lookups.withLock {
      $0.value(for: key, changed: directory.changed, now: now)
    }
    guard let handle, let found = cache.objects.withLock({ $0.object(handle) }) else { return nil }
    // A pinned object may belong to an export that was withdrawn and then added again.
    return found.backing.isRetired ? nil : found
  }

  func cachedLookup(
    _ name: [UInt8], in directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> PosixObject? {
    let file = directory.backing
    guard directory.type == .NF4DIR, registry.node(of: directory)?.child(name) == nil,
      file.mount.traits.isLocal, file.admits(caller)
    else { return nil }
    let now = HostClock.realtimeNanoseconds
    let above = try host.liveStatus(of: directory, file)
    let key = LookupKey(
      directory: file.identity, device: above.device, exportID: file.export.id,
      caller: try permissions.identity(of: caller, on: file), name: name,
      table: registry.table.serial)
    guard let found = recentObject(key, above, now: now), found.backing.mount.traits.isLocal
    else { return nil }
    return found
  }

  /// Returns the parent of a directory below an export's root.
  func parent(
    of directory: PosixObject, for caller: Caller
  ) throws(Nfsstat4) -> PosixObject {
    guard directory.type == .NF4DIR else {
      throw directory.type == .NF4LNK ? .NFS4ERR_SYMLINK : .NFS4ERR_NOTDIR
    }
    let file = directory.backing
    try permissions.checkAdmitted(caller, by: file.rules(for: caller))
    try host.checkInExport(directory, file)
    let identity = try permissions.identity(of: caller, on: file)
    if case .checking = host.callers {
      let status = try host.liveStatus(of: directory, file)
      guard identity.isGranted(X_OK, by: file.descriptor, status) else { throw .NFS4ERR_ACCESS }
    }
    let dot = UInt8(ascii: ".")
    let above = try host.open([dot, dot], file, as: identity)
    // The directory may have been moved out of the export in the meantime.
    guard file.export.contains(above, host.procFD) else { throw .NFS4ERR_STALE }
    let status = try host.status(of: above)
    let mount = try mountTracker.mount(of: status, file.export, near: file.mount)
    let parent = try resolver.object(above, status, file.export, mount, seenAs: nil)
    return parent
  }

  /// The mode of a directory also guards the exports in it against the clients of its own export.
  private func checkSearchable(_ directory: PosixObject, for caller: Caller) throws(Nfsstat4) {
    let file = directory.backing
    guard file.admits(caller) else { return }
    let identity = try permissions.identity(of: caller, on: file)
    guard try permissions.isGranted(X_OK, to: identity, directory, file) else {
      throw .NFS4ERR_ACCESS
    }
  }

  func expire(now: Instant) { lookups.withLock { $0.expire(now: now) } }

  var tableSizes: [TableSize] { lookups.withLock { $0.tableSizes } }
}

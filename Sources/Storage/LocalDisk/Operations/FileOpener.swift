import Exports
import Glibc
import Linux
import NFSv4
import Synchronization
import VFS

/// Opens regular files, and pins their objects in the cache while they are open.
final class FileOpener: Sendable {
  static let openFlags = O_CLOEXEC | O_NONBLOCK | O_NOCTTY

  private let host: HostFiles
  private let cache: DescriptorCache
  private let removedFiles: RemovedFiles
  private let permissions: AccessControl
  let events: TreeEvents
  private let storage: StableStorage

  init(
    host: HostFiles, cache: DescriptorCache, removedFiles: RemovedFiles, permissions: AccessControl,
    events: TreeEvents, storage: StableStorage
  ) {
    self.host = host
    self.cache = cache
    self.removedFiles = removedFiles
    self.permissions = permissions
    self.events = events
    self.storage = storage
  }

  /// Opens a regular file with the caller's permissions.
  ///
  /// Execute permission is enough to open a file for reading, even with mode 0111, because a client
  /// must read a program to run it (RFC 8881 §18.22.4).
  func open(
    _ object: PosixObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> PosixFile {
    let file = try checkAndOpen(
      object, access, ownerOverride: ownerOverride, caller, extending: nil)
    // The file is being removed, and will be gone when the client retries.
    if file.racedWithRemoval { throw .NFS4ERR_DELAY }
    return file
  }

  func checkAndOpen(
    _ object: PosixObject, _ access: FileAccess, ownerOverride: Bool, _ caller: Caller,
    extending other: PosixFile?
  ) throws(Nfsstat4) -> PosixFile {
    let file = try object.regularFile()
    try permissions.checkAllowed(object, caller)
    if access.contains(.write), !file.isWritable(for: caller) { throw .NFS4ERR_ROFS }
    let identity = try permissions.identity(of: caller, on: file)
    let status = try host.liveStatus(of: object, file)
    let isGranted = try permissions.isGranted(access, to: identity, object, file, status)
    guard isGranted || (ownerOverride && status.uid == identity.uid) else {
      throw .NFS4ERR_ACCESS
    }
    // Permissions are checked. The descriptor's identity matters only for writes and on remote file
    // systems.
    let isIdle = access.contains(.later) && file.mount.showsWriters && mayOpenLater(status)
    if access.contains(.write) ? isIdle : file.mount.traits.isLocal {
      return try openShared(object, file, writer: identity, extending: other)
    }
    do throws(Nfsstat4) {
      return try open(object, file, access, as: identity, for: identity, extending: other)
    } catch {
      guard error == .NFS4ERR_ACCESS else { throw error }
      if object.isRemote {
        guard try exceedsOpen(access, of: file, for: identity, ownerOverride: ownerOverride) else {
          throw error
        }
      }
    }
    return try open(object, file, access, as: nil, for: identity, extending: other)
  }

  /// Whether a user may do I/O on a remote file for which open(2) gives that user no descriptor:
  /// reading an execute-only program, or an owner's continued use of an open file whose mode
  /// forbids it. Any other refusal is final.
  private func exceedsOpen(
    _ access: FileAccess, of file: PosixObject.File, for identity: CallerIdentity,
    ownerOverride: Bool
  ) throws(Nfsstat4) -> Bool {
    try host.revalidate(file, maxAge: .zero)
    let status = try host.status(of: file.descriptor)
    let mode = (access.contains(.read) ? R_OK : 0) | (access.contains(.write) ? W_OK : 0)
    if ownerOverride, status.uid == identity.uid,
      !identity.isGranted(mode, by: file.descriptor, status)
    {
      return true
    }
    guard mode == R_OK else { return false }
    return try host.isAccessible(file.descriptor, mode: X_OK, to: identity)
  }

  /// Opens a file with a descriptor of its own. On a remote mount, the server also reads through
  /// that for peers, because it may be unable to open the file itself.
  private func open(
    _ object: PosixObject, _ file: PosixObject.File, _ wanted: FileAccess,
    as opener: CallerIdentity?, for user: CallerIdentity, extending other: PosixFile?
  ) throws(Nfsstat4) -> PosixFile {
    let access = wanted.subtracting(.later)
    let descriptor = try reopen(file, access: access, as: opener)
    let opened = PosixFile(
      descriptor, object, file, access: access, writer: user, extending: other, opener: self)
    guard file.mount.remote != nil else { return opened }
    dropOutdatedPages(of: opened, isOpening: true)
    if access.contains(.read), let opener {
      host.recordReader(opener, of: descriptor, on: file.mount)
      cache.objects.withLock { $0.share(descriptor, of: object) }
    }
    return opened
  }

  /// Drops the cached pages of a remote file if they may belong to an earlier version.
  ///
  /// The kernel may not notice a change that keeps the ctime.
  func dropOutdatedPages(of file: PosixFile, isOpening: Bool = false) {
    guard let remote = file.backing.mount.remote,
      let status = try? host.lastSeenStatus(of: file.descriptor)
    else { return }
    let ends = Int64(truncatingIfNeeded: file.backing.mount.generation.ended.count(of: status))
    let now = HostClock.coarse
    let expires = remote.expires(status)
    let changed =
      expires ? Int64(bitPattern: remote.settledChange(of: status, now: now)) : status.changed
    let current = (changed: changed &+ ends, isSettled: remote.isSettled(status, now: now))
    // Other readers of this file must wait until the pages are gone.
    file.backing.pagesVersion.withLock { known in
      if known.map({ $0 != current }) ?? (ends != 0 || expires) || isOpening && !current.isSettled {
        Linux.dropPages(of: file.descriptor)
      }
      known = current
    }
  }

  /// Whether opening a local file for writing can wait until it is written. Any writable descriptor
  /// counts as a local writer, and so keeps the file from peers.
  func mayOpenLater(_ status: FileStatus) -> Bool {
    // Without privileges, a later chmod would lock the server out.
    guard case .switching = host.callers else { return false }
    // An executable could be started meanwhile, and opening it would then fail with ETXTBSY.
    return status.mode & 0o111 == 0 && status.attributes & Permissions.inodeFlags == 0
  }

  /// See `FileWriting.prepareWriting`.
  func prepareWriting(_ file: PosixFile) throws(Nfsstat4) -> PosixFile {
    guard file.writing == nil else { return file }
    let user = file.object.isRemote ? file.writer : nil
    do throws(Nfsstat4) {
      return PosixFile(
        try reopen(file.backing, access: .write, as: user), file.object, file.backing,
        access: .write, writer: file.writer, extending: file, opener: self)
    } catch {
      // I/O operations may not return these errors (RFC 8881 §15.2).
      throw [.NFS4ERR_PERM, .NFS4ERR_SHARE_DENIED].contains(error) ? .NFS4ERR_ACCESS : error
    }
  }

  /// A file that was just created through `made`, which is open for reading and writing.
  ///
  /// The kernel counts a writable descriptor as a writer. If the creator only reads, keeping `made`
  /// would prevent leases and make the server take itself for a local program that writes the file.
  func openCreated(
    _ made: Descriptor, _ object: PosixObject, _ file: PosixObject.File, access: FileAccess,
    as identity: CallerIdentity
  ) -> PosixFile {
    var access = access
    if file.mount.showsWriters, !access.contains(.write) {
      if let reading = try? openShared(object, file, writer: identity, extending: nil) {
        return reading
      }
      access.insert(.write)
    }
    setFlags(of: made)
    let opened = PosixFile(made, object, file, access: access, writer: identity, opener: self)
    dropOutdatedPages(of: opened)
    return opened
  }

  /// Opens a file for reading with the server's identity, sharing the descriptor with other
  /// readers.
  func openShared(
    _ object: PosixObject, _ file: PosixObject.File, writer: CallerIdentity?,
    extending other: PosixFile?
  ) throws(Nfsstat4) -> PosixFile {
    let shared = cache.objects.withLock { $0.reader(of: object) }
    let descriptor =
      if let shared { shared } else { try openForReading(file) }
    let opened = PosixFile(
      descriptor, object, file, access: .read, writer: writer, extending: other, opener: self)
    if shared == nil { cache.objects.withLock { $0.share(descriptor, of: object) } }
    return opened
  }

  private func openForReading(_ file: PosixObject.File) throws(Nfsstat4) -> Descriptor {
    let opened = try host.reopenAsReader(file, flags: O_RDONLY | Self.openFlags)
    setFlags(of: opened)
    return opened
  }

  /// Opens a regular file for I/O.
  private func reopen(_ file: PosixObject.File, access: FileAccess, as identity: CallerIdentity?)
    throws(Nfsstat4) -> Descriptor
  {
    let mode = access.contains(.write) ? access.contains(.read) ? O_RDWR : O_WRONLY : O_RDONLY
    let opened = try host.reopen(file.descriptor, flags: mode | Self.openFlags, as: identity)
    setFlags(of: opened)
    return opened
  }

  /// Sets O_NOATIME if the process is allowed to, so that serving a file does not update its atime.
  private func setFlags(of descriptor: Descriptor) {
    _ = fcntl(descriptor.number, F_SETFL, O_NONBLOCK | Linux.noAccessTimeFlag)
  }

  /// - Returns: see `ObjectCache.pin`.
  func pin(_ object: PosixObject, for access: FileAccess) -> Bool {
    cache.objects.withLock { $0.pin(object, for: access) }
  }

  /// Called when the last reference to a `PosixFile` is released.
  func close(
    _ descriptor: Descriptor, of object: PosixObject, access: FileAccess, isUncommitted: Bool
  ) {
    // Commit data from a request that outlived CLOSE or that opened the file only for itself.
    if isUncommitted { try? storage.synchronize(descriptor) }
    if access.contains(.write) { events.observer?.written(ExportedObject(object)) }
    guard let last = cache.objects.withLock({ $0.unpin(object, for: access) }) else { return }
    removedFiles.release(last)
  }
}

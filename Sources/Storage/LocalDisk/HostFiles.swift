import Exports
import Glibc
import Linux
import NFSv4
import Support

/// Opens exported objects and reads their status, reporting failures as NFS status codes.
///
/// Objects are held as `O_PATH` descriptors, and are reopened through `procFD` (`/proc/self/fd`).
package final class HostFiles: Sendable {
  package let procFD: Descriptor
  package let callers: CallerMode
  private let cache: DescriptorCache
  private let removedFiles: RemovedFiles
  package let readers: KnownReaders<CallerIdentity> = KnownReaders(keyLimit: 16_384, userLimit: 8)

  package init(
    procFD: Descriptor, callers: CallerMode, cache: DescriptorCache, removedFiles: RemovedFiles
  ) {
    self.procFD = procFD
    self.callers = callers
    self.cache = cache
    self.removedFiles = removedFiles
  }

  /// The status as clients see it: the hidden link of a removed file is not counted.
  package func status(of descriptor: Descriptor) throws(Nfsstat4) -> FileStatus {
    do throws(Errno) {
      return removedFiles.asClientsSee(try Linux.status(of: descriptor))
    } catch {
      throw Nfsstat4(error)
    }
  }

  /// The status that this host's kernel has cached. A remote file system is not contacted.
  package func lastSeenStatus(of descriptor: Descriptor) throws(Nfsstat4) -> FileStatus {
    do throws(Errno) {
      return try Linux.status(of: descriptor, asLastSeen: true)
    } catch {
      throw Nfsstat4(error)
    }
  }

  /// Returns an object's status, or throws NFS4ERR_STALE if it is unlinked and not open.
  package func liveStatus(of object: PosixObject, _ file: PosixObject.File) throws(Nfsstat4)
    -> FileStatus
  {
    let status = try status(of: file.descriptor)
    if isGone(status, object.handle) {
      cache.forget(object)
      throw .NFS4ERR_STALE
    }
    return status
  }

  /// Whether an object is unlinked, is not open, and has no open that could still be reclaimed.
  func isGone(_ status: FileStatus, _ handle: NfsFh4) -> Bool {
    status.nlink == 0 && !cache.objects.withLock { $0.isPinned(handle) }
      && (removedFiles.isSettled || !removedFiles.contains(status))
  }

  /// - Throws: NFS4ERR_STALE if the directory has been moved out of its export.
  package func checkInExport(_ directory: PosixObject, _ file: PosixObject.File) throws(Nfsstat4) {
    guard file.export.contains(file.descriptor, procFD) else {
      cache.forget(directory)
      throw .NFS4ERR_STALE
    }
  }

  /// Ensures that the kernel's attributes of a remote object are no older than `maxAge`, or than
  /// `RemoteMount.cacheTime`.
  package func revalidate(_ file: PosixObject.File, maxAge: Duration = RemoteMount.cacheTime)
    throws(Nfsstat4)
  {
    guard let remote = file.mount.remote else { return }
    file.export.recordUse()
    if remote.hasShortCache, maxAge >= RemoteMount.cacheTime { return }
    let now = MonotonicClock.now()
    if let last = file.revalidatedAt.withLock({ $0 }),
      now - last < min(maxAge, RemoteMount.cacheTime)
    {
      return
    }
    do throws(Errno) {
      try Linux.revalidate(file.descriptor)
    } catch {
      // A removed file may still be open.
      guard error.code == ESTALE, try status(of: file.descriptor).nlink == 0 else {
        throw Nfsstat4(error)
      }
    }
    file.revalidatedAt.withLock { $0 = now }
  }

  /// Asks the kernel whether a user has all of `mode` (`R_OK`, `W_OK`, `X_OK`).
  package func isAccessible(_ object: Descriptor, mode: Int32, to user: CallerIdentity)
    throws(Nfsstat4)
    -> Bool
  {
    try callers.run(as: user) { () throws(Errno) in
      try Linux.isAccessible(object, mode: mode)
    }
  }

  /// Records that a user may read or search an object, for `asReader`.
  package func recordReader(
    _ identity: CallerIdentity, of descriptor: Descriptor, on mount: FileSystemMount?
  ) {
    guard mount?.remote != nil, let status = try? lastSeenStatus(of: descriptor) else { return }
    readers.record(identity, under: Self.readerKeys(of: status))
  }

  /// Only directories have keys of their own.
  private static func readerKeys(of status: FileStatus) -> [KnownReaders<CallerIdentity>.Key] {
    (status.isDirectory ? [status.ino, 0] : [0]).map {
      KnownReaders.Key(
        device: status.device, owner: .id(status.uid), group: .id(status.gid),
        mode: UInt32(status.mode), fileid: $0)
    }
  }

  /// Runs `body` as the server and, while it is refused, as each of the object's `KnownReaders`.
  /// - Parameter serverFirst: false to try the server last.
  package func asReader<R>(
    of descriptor: Descriptor, serverFirst: Bool = true, _ body: () throws(Errno) -> R
  ) throws(Errno) -> R {
    func attempt(as identity: CallerIdentity?) throws(Errno) -> R? {
      do throws(Errno) {
        return try callers.attempt(as: identity, body)
      } catch {
        guard error.code == EACCES || error.code == EPERM else { throw error }
        return nil
      }
    }
    if serverFirst, let result = try attempt(as: nil) { return result }
    let status = try Linux.status(of: descriptor, asLastSeen: true)
    for user in readers.users(under: Self.readerKeys(of: status)) {
      if let result = try attempt(as: user) { return result }
    }
    if serverFirst { throw Errno(EACCES) }
    return try body()
  }

  /// Opens a directory entry of any type with a caller's identity, or with `asReader` if it is nil.
  package func open(
    _ name: [UInt8], _ file: PosixObject.File, as identity: CallerIdentity?, flags: Int32 = 0
  ) throws(Nfsstat4) -> Descriptor {
    let opened = try open(for: file.descriptor, as: identity) { () throws(Errno) in
      try Linux.open(name, in: file.descriptor, flags: Linux.pathFlags | flags)
    }
    if let identity { recordReader(identity, of: file.descriptor, on: file.mount) }
    return opened
  }

  /// Opens a path below a directory without following symbolic links. See `asReader`.
  package func open(path: [UInt8], below root: Descriptor) throws(Errno) -> Descriptor {
    do throws(Errno) {
      return try Linux.openBeneath(path, in: root)
    } catch {
      guard error.code == EACCES else { throw error }
    }
    var found = root
    for name in path.split(separator: UInt8(ascii: "/")) {
      found = try asReader(of: found) { [found] () throws(Errno) in
        try Linux.openBeneath(Array(name), in: found)
      }
    }
    return found
  }

  private func open(
    for object: Descriptor, as identity: CallerIdentity?, _ body: () throws(Errno) -> Descriptor
  ) throws(Nfsstat4) -> Descriptor {
    try cache.withDescriptors { () throws(Errno) in
      guard let identity else { return try asReader(of: object, body) }
      return try callers.attempt(as: identity, body)
    }
  }

  /// Opens a directory for listing with a caller's identity, or with `asReader` if it is nil.
  package func openListing(of directory: Descriptor, as identity: CallerIdentity?) throws(Nfsstat4)
    -> Descriptor
  {
    try open(for: directory, as: identity) { () throws(Errno) in
      try Linux.open(
        Array("\(directory.number)".utf8), in: procFD, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    }
  }

  /// Returns an object's extended attributes, with the values of those that can affect its
  /// permissions.
  package func securityAttributes(of file: Descriptor) throws(Nfsstat4) -> SecurityAttributes {
    do throws(Errno) {
      return try asReader(of: file) { () throws(Errno) in try SecurityAttributes(of: file) }
    } catch {
      throw Nfsstat4(error)
    }
  }

  /// Reopens a regular file with `asReader`.
  package func reopenAsReader(_ file: PosixObject.File, flags: Int32) throws(Nfsstat4) -> Descriptor
  {
    let isPrivate =
      file.mount.remote != nil ? try lastSeenStatus(of: file.descriptor).mode & 0o004 == 0 : false
    return try cache.withDescriptors { () throws(Errno) in
      try asReader(of: file.descriptor, serverFirst: !isPrivate) { () throws(Errno) in
        try Linux.open(Array("\(file.descriptor.number)".utf8), in: procFD, flags: flags)
      }
    }
  }

  /// Reopens an `O_PATH` descriptor with a caller's identity, or with the server's if it is nil.
  package func reopen(
    _ descriptor: Descriptor, flags: Int32, as identity: CallerIdentity?
  ) throws(Nfsstat4) -> Descriptor {
    let name = Array("\(descriptor.number)".utf8)
    return try cache.withDescriptors { () throws(Errno) in
      try callers.attempt(as: identity) { () throws(Errno) in
        try Linux.open(name, in: procFD, flags: flags)
      }
    }
  }
}

import CLinux
import Glibc
import Linux
import NFSv4
import Synchronization
import VFS

extension PosixTree: FileReading {
  public func open(
    _ object: PosixObject, access: FileAccess, ownerOverride: Bool, for caller: Caller
  ) throws(Nfsstat4) -> PosixFile {
    let file = try opener.open(object, access: access, ownerOverride: ownerOverride, for: caller)
    // A shared descriptor recalls no write delegation of nfsd, which can hide an overwrite.
    if file.traits.hasOtherServer, file.traits.isLocal {
      _ = try host.reopenAsReader(file.backing, flags: O_RDONLY | FileOpener.openFlags)
    }
    return file
  }

  public func openUnchecked(_ object: PosixObject) throws(Nfsstat4) -> PosixFile {
    try opener.openShared(object, try object.regularFile(), writer: nil, extending: nil)
  }

  public func mayUse(
    _ file: PosixFile, of object: PosixObject, _ access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> Bool {
    try permissions.mayUse(file.descriptor, openedBy: file.writer, of: object, access, for: caller)
  }

  public func keepAlive(_ object: PosixObject) -> PosixFile {
    let file = object.backing
    return PosixFile(file.descriptor, object, file, access: [], writer: nil, opener: opener)
  }

  public func keepAlive(removed handle: NfsFh4) -> PosixFile? {
    guard let filehandle = try? registry.decode(handle),
      let export = registry.export(id: filehandle.exportID),
      let object = try? resolver.resolve(filehandle, handle, export, mayBeRemoved: true),
      object.type == .NF4REG
    else { return nil }
    // Only the reference may hold the file, so that its space is freed with the last close.
    defer { cache.forget(object) }
    return keepAlive(object)
  }

  public func exportID(of file: PosixFile) -> UInt32 { file.backing.export.id }

  public func isReplaced(_ file: PosixFile) -> Bool {
    let backing = file.backing
    guard backing.isRetired,
      let current = registry.export(id: backing.export.id)?.mount(id: backing.mount.id)
    else { return false }
    return current.generation !== backing.mount.generation
  }

  public func version(of file: PosixFile) throws(Nfsstat4) -> ContentVersion {
    if isReplaced(file) { throw .NFS4ERR_STALE }
    return try changes.version(
      try host.status(of: file.descriptor), file.backing.mount, file.descriptor
    ) {
      () throws(Nfsstat4) in
      try host.status(of: file.descriptor)
    }
  }

  /// - Throws: NFS4ERR_OPENMODE for a file that is open for writing only.
  public func read(
    _ file: PosixFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int {
    guard let reading = file.reading else { throw .NFS4ERR_OPENMODE }
    guard let start = Int64(exactly: offset) else { return 0 }
    let count = Int(min(Int64(buffer.count), .max - start))
    if file.isLockLost.load(ordering: .acquiring) { throw .NFS4ERR_IO }
    if file.traits.hasOtherServer { _ = silentChanges.watch(forClient: file, mayBlock: true) }
    opener.dropOutdatedPages(of: file)
    let part = UnsafeMutableRawBufferPointer(rebasing: buffer[..<count])
    do throws(Errno) {
      return try Linux.read(reading, at: start, into: part)
    } catch {
      throw error.code == EINVAL ? .NFS4ERR_IO : Nfsstat4(error)
    }
  }

  /// Reads only data that is in the page cache. Safe on event loops.
  /// - Returns: the number of bytes read, which may be short; nil if the read would block.
  /// - Throws: NFS4ERR_OPENMODE for a file that is open for writing only, or an I/O error.
  public func readCached(
    _ file: PosixFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Nfsstat4) -> Int? {
    if file.traits.hasOtherServer, !silentChanges.watch(forClient: file, mayBlock: false) {
      return nil
    }
    guard let reading = file.reading else { throw .NFS4ERR_OPENMODE }
    guard let start = Int64(exactly: offset) else { return 0 }
    let count = Int(min(Int64(buffer.count), .max - start))
    do throws(Errno) {
      return try Linux.readCached(
        reading, at: start, into: UnsafeMutableRawBufferPointer(rebasing: buffer[..<count]))
    } catch {
      throw Nfsstat4(error)
    }
  }

  /// Starts reading a range into the page cache.
  func willRead(_ file: PosixFile, at offset: UInt64, byteCount: Int) {
    guard let reading = file.reading, let start = Int64(exactly: offset) else { return }
    opener.dropOutdatedPages(of: file)
    // Linux shortens a longer range to the size of the device's largest request.
    let step = 256 << 10
    for done in stride(from: 0, to: byteCount, by: step) {
      Linux.adviseReading(reading, at: start &+ Int64(done), byteCount: min(step, byteCount - done))
    }
  }

  public func seek(
    _ file: PosixFile, from offset: UInt64, to what: DataContent4
  ) throws(Nfsstat4) -> (isEnd: Bool, offset: UInt64) {
    let size = try host.status(of: file.descriptor).size
    guard offset < size, let start = Int64(exactly: offset) else { throw .NFS4ERR_NXIO }
    do throws(Errno) {
      let found = try Linux.seek(file.descriptor, toHole: what == .NFS4_CONTENT_HOLE, from: start)
      return (UInt64(found) >= size, UInt64(found))
    } catch {
      switch error.code {
      // No data follows the offset.
      case ENXIO: return (true, size)
      // Everything counts as data if the file system has no holes or does not reveal them.
      case EINVAL, EOPNOTSUPP, EBADF, EACCES:
        return what == .NFS4_CONTENT_HOLE ? (true, size) : (false, offset)
      default: throw Nfsstat4(error)
      }
    }
  }

  /// The age at which the kernel's `relatime` updates an atime in any case.
  private static let relatimeSeconds: Int64 = 24 * 3600

  /// The export option `atime: relatime`.
  ///
  /// Files are served through `O_NOATIME` descriptors, so that prefetching and cache warming do not
  /// count as use. When a client reads, the server reads one byte through an ordinary descriptor
  /// and the kernel updates the atime. utimensat(2) would also change the ctime, and with it the
  /// version.
  /// - Throws: an I/O error if the file's times cannot be read.
  public func needsAccessTimeUpdate(_ file: PosixFile) throws(Nfsstat4) -> Bool {
    let backing = file.backing
    guard backing.export.updatesAccessTimes, backing.mount.recordsAccessTimes else { return false }
    // Some files never get a new atime (`chattr +A`, lower layers), so try only once a second.
    guard file.accessRecordedAt.load(ordering: .relaxed) != HostClock.uptime else { return false }
    let status = try host.status(of: file.descriptor)
    return status.atime.change <= max(status.mtime.change, status.ctime.change)
      || status.atime.seconds <= options.now().seconds &- Self.relatimeSeconds
  }

  public func updateAccessTime(of file: PosixFile) {
    let backing = file.backing
    file.accessRecordedAt.store(HostClock.uptime, ordering: .relaxed)
    // A remote file system may refuse this server's own identity.
    let identity = backing.mount.traits.isLocal ? nil : file.writer
    let flags = O_RDONLY | FileOpener.openFlags
    // A failure here must not fail the client's read.
    guard let reader = try? host.reopen(backing.descriptor, flags: flags, as: identity) else {
      return
    }
    var byte: UInt8 = 0
    withExtendedLifetime(reader) { _ = clinux_pread(reader.number, &byte, 1, 0) }
  }
}

extension PosixTree: LocalWriterDetection {
  public func revalidateTime(of object: PosixObject) -> Duration? {
    object.isRemote ? object.backing.export.definition.revalidateTime : nil
  }

  public func revalidate(_ object: PosixObject, maxAge: Duration) throws(Nfsstat4) {
    try host.revalidate(object.backing, maxAge: maxAge)
  }

  public func isBeingWritten(_ file: PosixFile) -> Bool {
    // Peers do not check locks, so reads must come here while a client relies on a lost one.
    if file.object.isRemote, remoteLocks.areLocksLost(on: file.object.handle) == true {
      return true
    }
    // A remote file system reveals its writers only through its own delegations, if at all.
    guard file.backing.mount.showsWriters, let reading = file.reading else { return false }
    return !file.traits.hasOtherServer && WriterWatch.isBeingWritten(reading)
  }

  public func takeReadLease(on file: PosixFile) -> PosixFile? {
    let backing = file.backing
    // Kernel leases do not cover other clients of a remote file system.
    guard file.traits.isLocal, !file.traits.hasOtherServer, let reading = file.reading,
      let onBreak = localWriters.onLeaseBreak,
      let lease = WriterWatch.lease(on: reading, of: file.object.handle, onBreak)
    else { return nil }
    let now = HostClock.coarse
    let start = UInt64(clamping: now.seconds) << 30 | UInt64(now.nanoseconds)
    return PosixFile(
      backing.descriptor, file.object, backing, access: [], writer: nil, lease: lease,
      opener: opener
    ) { [names = changes.names] in names.delegationsEnded(of: backing, since: start) }
  }

  public func trackLocalWriter(of file: PosixFile) {
    let isOwn = cache.objects.withLock { $0.isOpenForWriting(file.object) }
    guard !isOwn, isBeingWritten(file), let reading = file.reading else { return }
    localWriters.record(file.object.handle, reading, on: file.backing.mount)
  }
}

extension PosixTree: DescriptorManagement {
  public func closesWithoutBlocking(_ file: PosixFile) -> Bool {
    guard file.traits.isLocal else { return false }
    return (try? host.status(of: file.descriptor).nlink) ?? 0 > 0
  }

  public func handleIfRemoved(_ file: PosixFile) -> NfsFh4? {
    let status =
      file.object.isRemote
      ? try? host.lastSeenStatus(of: file.descriptor) : try? host.status(of: file.descriptor)
    return status?.nlink == 0 ? file.object.handle : nil
  }

  public var descriptorQuotaPerHost: Int? { cache.budget.scarceShare }

  public func releaseCachedDescriptors() { cache.releaseAll() }
}

import CLinux
import Glibc
import Linux
import NFSv4
import Support
import Synchronization
import VFS

/// Byte-range locks on the exported file itself, so that clients and local processes exclude each
/// other.
///
/// Each lock set has its own open file description, whose locks the kernel manages (`F_OFD_SETLK`).
/// The kernel splits, merges and converts ranges, detects conflicts between descriptions, and
/// releases all locks when a description is closed.
struct RangeLocker: ByteRangeLocking {
  let host: HostFiles
  let opener: FileOpener
  /// Whether `proxies` are locked instead of the files of a shared file system.
  let hasLocalLocks: Bool
  let remote: RemoteLocks
  let proxies = LockProxies()

  typealias Object = PosixObject
  typealias OpenFile = PosixFile

  /// Returns what is locked instead of a file; nil if the file itself is locked.
  private func lockProxy(for file: PosixFile) throws(Nfsstat4) -> LockProxies.Reference? {
    guard hasLocalLocks, file.traits.isSharedBetweenHosts else { return nil }
    do throws(Errno) {
      return try proxies.reference(to: file.backing)
    } catch {
      throw Nfsstat4(error)
    }
  }

  func makeLockHolder(on file: PosixFile, owner: UInt64 = 0) throws(Nfsstat4) -> any RangeLockHolder
  {
    if let proxy = try lockProxy(for: file) {
      let opened = try host.reopen(proxy.descriptor, flags: O_RDWR | O_CLOEXEC, as: nil)
      return PosixRangeLocks(opened, file: nil, proxy: proxy)
    }
    if separatesOwners(of: file) { return try makeRemoteHolder(on: file) }
    // A write lock needs a writable descriptor, which counts as a writer and so keeps the file from
    // peers.
    let isWatched = WriterWatch.isWatched(file.object.handle)
    let mayWrite = file.access.contains(.write) && file.backing.export.isWritable && !isWatched
    for mode in mayWrite ? [O_RDWR, O_RDONLY] : [O_RDONLY] {
      // The server usually has more permissions than the opener.
      for identity in [nil, file.writer] {
        do {
          let opened = try host.reopen(
            file.backing.descriptor, flags: mode | FileOpener.openFlags, as: identity)
          guard mode == O_RDWR else { return PosixRangeLocks(opened, file: nil) }
          let writing = PosixFile(
            opened, file.object, file.backing, access: .write, writer: identity, opener: opener)
          return PosixRangeLocks(opened, file: writing)
        } catch {
          // A delegation's lease blocks opening for writing, but a read-only open still works.
          if error == .NFS4ERR_DELAY, mode == O_RDWR { continue }
          let passing: [Nfsstat4] = [
            .NFS4ERR_ACCESS, .NFS4ERR_PERM, .NFS4ERR_ROFS, .NFS4ERR_SHARE_DENIED, .NFS4ERR_STALE,
          ]
          guard passing.contains(error) else { throw error }
        }
      }
    }
    throw .NFS4ERR_ACCESS
  }

  /// Opens a description as the user of `file`. It is writable in advance if possible, because the
  /// file system may refuse to open the file later.
  private func makeRemoteHolder(on file: PosixFile) throws(Nfsstat4) -> PosixRangeLocks {
    let mayWrite = file.writer != nil && file.backing.export.isWritable
    for mode in mayWrite ? [O_RDWR, O_RDONLY] : [O_RDONLY] {
      let flags = mode | FileOpener.openFlags
      if let opened = try? host.reopen(file.backing.descriptor, flags: flags, as: file.writer) {
        let holder = PosixFile(
          opened, file.object, file.backing, access: mode == O_RDWR ? [.read, .write] : .read,
          writer: file.writer, opener: opener)
        return PosixRangeLocks(opened, file: holder, remote: remote)
      }
      // The file has been replaced, or its mode refuses what the client's open already has.
      if let shared = mode == O_RDWR ? file.writing : file.reading {
        let holder = PosixFile(
          shared, file.object, file.backing, access: [], writer: file.writer, extending: file,
          opener: opener)
        return PosixRangeLocks(shared, file: holder, remote: remote)
      }
    }
    throw .NFS4ERR_ACCESS
  }

  func conflict(
    with range: LockRange, isExclusive: Bool, on file: PosixFile
  ) throws(Nfsstat4) -> RangeConflict? {
    let wanted = try PosixRangeLocks.lock(range, isExclusive ? F_WRLCK : F_RDLCK)
    let proxy = try lockProxy(for: file)
    return try PosixRangeLocks.conflict(wanted, proxy?.descriptor ?? file.descriptor)
  }

  func confirmReclaim(on file: PosixFile, isLocked: Bool) -> Bool {
    isLocked && !separatesOwners(of: file) || remote.confirmReclaim(on: file, isLocked: isLocked)
  }

  func awaitsReclaims(_ file: NfsFh4) -> Bool { remote.awaitsReclaims(file) }

  func separatesOwners(of file: PosixFile) -> Bool { file.object.isRemote && !hasLocalLocks }

  func lockedFile(of holder: any RangeLockHolder, for file: PosixFile) -> PosixFile? {
    guard let locked = (holder as? PosixRangeLocks)?.file else { return file }
    if locked.isLockLost.load(ordering: .acquiring) { return nil }
    // A process can use the opens of several users, and the file system must see the right one.
    let isSuitable =
      locked.access.isSuperset(of: file.access) && locked.writer?.uid == file.writer?.uid
    return isSuitable ? locked : file
  }
}

/// The processes on this host that are blocked on a byte-range lock.
public struct LocalLockWaiters {
  /// Devices are not compared, because stat(2) reports other numbers on Btrfs and overlayfs.
  private var inodes: Set<UInt64> = []

  /// Reads /proc/locks. Returns nil if no process waits.
  public init?() {
    let text = String(decoding: (try? WholeFile.read("/proc/locks")) ?? [], as: UTF8.self)
    for line in text.split(separator: "\n") {
      // For example: "1: -> POSIX  ADVISORY  WRITE 812 08:01:5251 0 EOF".
      let fields = line.split { $0 == " " || $0 == ":" }
      guard fields.count > 8, fields[1] == "->", ["POSIX", "OFDLCK"].contains(fields[2]) else {
        continue
      }
      if let inode = UInt64(fields[8]) { inodes.insert(inode) }
    }
    if inodes.isEmpty { return nil }
  }

  /// Whether one of the processes waits for a lock on this file.
  public func wait(for file: PosixFile) -> Bool { inodes.contains(file.backing.identity.inode) }
}

/// The byte-range locks of one open file description.
final class PosixRangeLocks: RangeLockHolder {
  let descriptor: Descriptor
  /// Marks a writable descriptor as the server's own, so that it is not taken for a local writer.
  fileprivate let file: PosixFile?
  private let remote: RemoteLocks?
  private let proxy: LockProxies.Reference?

  init(
    _ descriptor: Descriptor, file: PosixFile?, proxy: LockProxies.Reference? = nil,
    remote: RemoteLocks? = nil
  ) {
    self.proxy = proxy
    self.descriptor = descriptor
    self.file = file
    self.remote = remote
    if let file { remote?.add(file) }
  }

  deinit {
    if let file { remote?.remove(file) }
  }

  var descriptionID: ObjectIdentifier { ObjectIdentifier(descriptor) }

  func lock(
    _ range: LockRange, isExclusive: Bool
  ) throws(Nfsstat4) -> RangeConflict? {
    let wanted = try Self.lock(range, isExclusive ? F_WRLCK : F_RDLCK)
    // Retry, because the conflicting lock may be released before it can be queried.
    for _ in 0..<8 {
      do throws(Errno) {
        try Linux.setLock(descriptor, wanted)
        return nil
      } catch {
        switch error.code {
        case EAGAIN, EACCES: break
        // The file's mode has left only a write-only description, which Linux gives no shared lock.
        // A second description could not convert the locks of this one atomically.
        case EBADF where !isExclusive: return try lock(range, isExclusive: true)
        case EBADF: throw .NFS4ERR_OPENMODE
        case ENOLCK: throw .NFS4ERR_DELAY
        case EOVERFLOW, EINVAL: throw .NFS4ERR_BAD_RANGE
        default: throw Nfsstat4(error)
        }
      }
      if let conflict = try Self.conflict(wanted, descriptor) { return conflict }
    }
    throw .NFS4ERR_DELAY
  }

  func conflict(
    with range: LockRange, isExclusive: Bool
  ) throws(Nfsstat4) -> RangeConflict? {
    try Self.conflict(try Self.lock(range, isExclusive ? F_WRLCK : F_RDLCK), descriptor)
  }

  func unlock(_ range: LockRange) throws(Nfsstat4) {
    let wanted = try Self.lock(range, F_UNLCK)
    do throws(Errno) {
      try Linux.setLock(descriptor, wanted)
    } catch {
      throw error.code == ENOLCK ? .NFS4ERR_DELAY : Nfsstat4(error)
    }
  }

  fileprivate static func conflict(
    _ wanted: clinux_lock, _ descriptor: Descriptor
  ) throws(Nfsstat4) -> RangeConflict? {
    do throws(Errno) {
      guard let found = try Linux.conflictingLock(descriptor, of: wanted) else { return nil }
      return RangeConflict(
        range: LockRange(
          offset: UInt64(max(0, found.start)),
          count: found.bytes == 0 ? .max : UInt64(clamping: found.bytes)),
        isExclusive: Int32(found.type) == F_WRLCK, processID: found.pid > 0 ? found.pid : nil)
    } catch {
      throw Nfsstat4(error)
    }
  }

  /// - Throws: the error of `LockRange.requireLockable`.
  fileprivate static func lock(_ range: LockRange, _ type: Int32) throws(Nfsstat4) -> clinux_lock {
    try range.requireLockable()
    var lock = clinux_lock()
    lock.start = Int64(range.offset)
    lock.type = Int16(type)
    if range.count != .max { lock.bytes = Int64(range.count) }
    return lock
  }
}

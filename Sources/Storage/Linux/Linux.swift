import CLinux
import Glibc
import NFSv4
import Synchronization

/// An open file descriptor that is closed when its last reference is released.
package final class Descriptor: Sendable {
  package let number: Int32
  private static let open = Atomic<Int>(0)
  /// The number of open instances.
  package static var count: Int { open.load(ordering: .relaxed) }

  package init(_ number: Int32) {
    self.number = number
    Self.open.add(1, ordering: .relaxed)
  }

  deinit {
    _ = close(number)
    Self.open.subtract(1, ordering: .relaxed)
  }
}

/// The result of statx(2).
package typealias FileStatus = clinux_statx

extension clinux_statx {
  static let typeMask: UInt16 = 0o170000

  /// The object's NFS file type; nil if NFS has no equivalent.
  package var type: NfsFtype4? {
    switch mode & Self.typeMask {
    case 0o100000: .NF4REG
    case 0o040000: .NF4DIR
    case 0o120000: .NF4LNK
    case 0o060000: .NF4BLK
    case 0o020000: .NF4CHR
    case 0o010000: .NF4FIFO
    case 0o140000: .NF4SOCK
    default: nil
    }
  }

  package var isDirectory: Bool { mode & Self.typeMask == 0o040000 }

  /// The device number as one value, for comparison only.
  package var device: UInt64 { UInt64(dev_major) << 32 | UInt64(dev_minor) }
}

/// An inode of this host.
package struct InodeKey: Hashable {
  package var device: UInt64
  package var inode: UInt64

  package init(_ status: FileStatus) {
    device = status.device
    inode = status.ino
  }
}

/// System calls with typed errors. Callers must have checked that names contain no NUL bytes.
package enum Linux {
  package static let pathFlag = Int32(CLINUX_O_PATH)
  package static let noAccessTimeFlag = Int32(CLINUX_O_NOATIME)
  package static let pathFlags = pathFlag | O_NOFOLLOW | O_CLOEXEC
  /// It omits STATX_ATIME, which every file system reports anyway. A network file system could ask
  /// its server for it after each read.
  static let statusMask =
    UInt32(CLINUX_STATX_BASIC_STATS) & ~0x20 | UInt32(CLINUX_STATX_BTIME)
    | UInt32(CLINUX_STATX_MNT_ID)
  package static let mountMask = UInt32(CLINUX_STATX_MNT_ID)
  private static let emptyPath = Int32(CLINUX_AT_EMPTY_PATH)
  /// `AT_STATX_FORCE_SYNC`
  private static let forceSyncFlag: Int32 = 0x2000
  private static let statusFlags = Int32(CLINUX_AT_SYMLINK_NOFOLLOW) | Int32(CLINUX_AT_NO_AUTOMOUNT)

  /// Opens a single name, or a path, below a directory. Never creates.
  package static func open(
    _ name: [UInt8], in directory: borrowing Descriptor, flags: Int32
  ) throws(Errno) -> Descriptor {
    let result = withCString(name) { clinux_openat(directory.number, $0, flags) }
    return Descriptor(try check(result))
  }

  /// Opens an absolute path from the configuration, following symbolic links.
  package static func open(path: String, flags: Int32) throws(Errno) -> Descriptor {
    Descriptor(try check(clinux_openat(Int32(CLINUX_AT_FDCWD), path, flags)))
  }

  /// Opens a path below a directory without leaving the directory or following symbolic links.
  package static func openBeneath(
    _ path: [UInt8], in directory: borrowing Descriptor
  ) throws(Errno) -> Descriptor {
    let resolve =
      UInt64(CLINUX_RESOLVE_BENEATH) | UInt64(CLINUX_RESOLVE_NO_SYMLINKS)
      | UInt64(CLINUX_RESOLVE_NO_MAGICLINKS)
    var result: Int32 = 0
    // EAGAIN means that a concurrent rename left the kernel unsure whether ".." was safe.
    for _ in 0..<8 {
      result = withCString(path) {
        clinux_openat2(directory.number, $0, UInt64(UInt32(pathFlags)), resolve)
      }
      if result != -EAGAIN { break }
    }
    return Descriptor(try check(result))
  }

  /// Returns the status of an open object.
  /// - Parameter asLastSeen: whether to accept cached attributes on a network file system.
  package static func status(
    of descriptor: borrowing Descriptor, asLastSeen: Bool = false
  ) throws(Errno) -> FileStatus {
    var status = FileStatus()
    let flags = emptyPath | (asLastSeen ? Int32(CLINUX_AT_STATX_DONT_SYNC) : 0)
    let result = clinux_statx(descriptor.number, "", flags, statusMask, &status)
    // Linux 6.1 refuses even an empty path to an open file that another NFS client has removed.
    if result == -ESTALE, clinux_fstat(descriptor.number, &status) == 0, status.nlink == 0 {
      return status
    }
    _ = try check(result)
    return status
  }

  /// Makes a network file system fetch the attributes of an object, or of its entry with a name. If
  /// they have changed, the kernel also drops the object's cached names.
  @discardableResult
  package static func revalidate(_ descriptor: borrowing Descriptor, entry name: [UInt8] = [])
    throws(Errno)
    -> FileStatus
  {
    var status = FileStatus()
    let flags = statusFlags | emptyPath | forceSyncFlag
    _ = try check(
      withCString(name) { clinux_statx(descriptor.number, $0, flags, statusMask, &status) })
    return status
  }

  /// Drops the clean pages of a file.
  package static func dropPages(of descriptor: borrowing Descriptor) {
    _ = posix_fadvise(descriptor.number, 0, 0, POSIX_FADV_DONTNEED)
  }

  /// Whether the page cache may have any of a file's first `byteCount` bytes (mincore(2)).
  package static func hasPages(_ descriptor: borrowing Descriptor, byteCount: Int) -> Bool {
    let window = 1 << 30
    for offset in stride(from: 0, to: byteCount, by: window) {
      let length = min(window, byteCount - offset)
      let start = mmap(nil, length, PROT_NONE, MAP_SHARED, descriptor.number, offset)
      guard start != MAP_FAILED else { return true }
      defer { munmap(start, length) }
      var pages = [UInt8](repeating: 0, count: length / Int(getpagesize()) + 1)
      if mincore(start, length, &pages) != 0 || pages.contains(where: { $0 & 1 != 0 }) {
        return true
      }
    }
    return false
  }

  /// Returns the status of a directory entry, without following a symbolic link.
  package static func status(
    of name: UnsafePointer<CChar>, in directory: borrowing Descriptor
  ) throws(Errno) -> FileStatus {
    var status = FileStatus()
    _ = try check(clinux_statx(directory.number, name, statusFlags, statusMask, &status))
    return status
  }

  package static func status(
    of name: [UInt8], in directory: borrowing Descriptor
  ) throws(Errno) -> FileStatus {
    var status = FileStatus()
    _ = try check(
      withCString(name) {
        clinux_statx(directory.number, $0, statusFlags, statusMask, &status)
      })
    return status
  }

  /// The status of the file system an object is on.
  package static func fileSystemStatus(
    of descriptor: borrowing Descriptor
  ) throws(Errno) -> clinux_statfs {
    var status = clinux_statfs()
    _ = try check(clinux_fstatfs(descriptor.number, &status))
    return status
  }

  /// Returns the file system ID (`f_fsid`); 0 if it is unavailable.
  package static func fileSystemID(of descriptor: borrowing Descriptor) -> UInt {
    var status = statvfs()
    return fstatvfs(descriptor.number, &status) == 0 ? status.f_fsid : 0
  }

  /// Returns the maximum number of hard links per file.
  package static func linkLimit(_ descriptor: borrowing Descriptor) -> UInt32 {
    let limit = fpathconf(descriptor.number, Int32(_PC_LINK_MAX))
    return limit > 0 ? UInt32(clamping: limit) : 255
  }

  /// The kernel's handle of an object, if it has one of at most `limitBytes`.
  ///
  /// - Parameter name: an entry of the directory `descriptor`; nil: the object itself.
  /// - Returns: the handle and the id of the mount it is on.
  package static func handle(
    of descriptor: borrowing Descriptor, name: UnsafePointer<CChar>? = nil, limitBytes: Int,
    flags: Int32 = 0
  ) throws(Errno) -> (type: Int32, bytes: [UInt8], mountID: Int32) {
    var handle = clinux_handle()
    handle.bytes = UInt32(limitBytes)
    var mountID: Int32 = 0
    let result =
      if let name {
        clinux_name_to_handle(descriptor.number, name, &handle, &mountID, flags)
      } else {
        clinux_name_to_handle(descriptor.number, "", &handle, &mountID, emptyPath | flags)
      }
    _ = try check(result)
    let count = min(Int(handle.bytes), limitBytes)
    let bytes = withUnsafeBytes(of: &handle.data) { Array($0.prefix(count)) }
    return (handle.type, bytes, mountID)
  }

  /// Opens an object by its kernel handle.
  ///
  /// While ext4 is reassigning a removed inode's number, it returns ENOMEM for the old handle. That
  /// error is retried for up to 1.6 s, after which it is taken as a real memory shortage.
  package static func open(
    handleType: Int32, bytes: some Collection<UInt8>, mount: borrowing Descriptor
  ) throws(Errno) -> Descriptor {
    var handle = clinux_handle()
    guard bytes.count <= Int(CLINUX_HANDLE_LIMIT_BYTES) else { throw Errno(EINVAL) }
    handle.bytes = UInt32(bytes.count)
    handle.type = handleType
    withUnsafeMutableBytes(of: &handle.data) { $0.copyBytes(from: bytes) }
    var result = clinux_open_by_handle(mount.number, &handle, pathFlags)
    for attempt in 0..<15 where result == -ENOMEM {
      usleep(50 << attempt)
      result = clinux_open_by_handle(mount.number, &handle, pathFlags)
    }
    return Descriptor(try check(result))
  }

  /// Whether the calling thread's file system identity may access the object.
  /// - Parameter mode: a combination of `R_OK`, `W_OK` and `X_OK`.
  /// - Throws: EROFS for `W_OK` on a read-only file system.
  package static func isAccessible(_ descriptor: borrowing Descriptor, mode: Int32) throws(Errno)
    -> Bool
  {
    let flags = Int32(CLINUX_AT_EACCESS) | emptyPath
    let result = clinux_faccessat2(descriptor.number, "", mode, flags)
    switch result {
    case 0: return true
    case -EACCES, -EPERM: return false
    default:
      _ = try check(result)
      return true
    }
  }

  /// Returns the target of a symbolic link opened with `O_PATH | O_NOFOLLOW`.
  package static func linkText(of descriptor: borrowing Descriptor) throws(Errno) -> [UInt8] {
    try linkText("", in: descriptor.number)
  }

  /// Returns the target of the link `name`. Fails with ENAMETOOLONG for 4,096 bytes or more.
  package static func linkText(_ name: String, in directory: Int32) throws(Errno) -> [UInt8] {
    let capacity = 4097
    var result = 0
    let text = [UInt8](unsafeUninitializedCapacity: capacity) { buffer, count in
      result = clinux_readlinkat(directory, name, buffer.baseAddress, capacity)
      count = max(result, 0)
    }
    guard result >= 0 else { throw Errno(Int32(-result)) }
    guard result < capacity else { throw Errno(ENAMETOOLONG) }
    return text
  }

  /// Reads at an offset, retrying short reads until the buffer is full or the file ends.
  package static func read(
    _ descriptor: borrowing Descriptor, at offset: Int64,
    into destination: UnsafeMutableRawBufferPointer
  ) throws(Errno) -> Int {
    var count = 0
    while count < destination.count {
      let result = clinux_pread(
        descriptor.number, destination.baseAddress.map { $0 + count }, destination.count - count,
        offset + Int64(count))
      if result == -Int(EINTR) { continue }
      if result < 0 { if count > 0 { break } else { throw Errno(Int32(-result)) } }
      if result == 0 { break }
      count += result
    }
    return count
  }

  /// Calls posix_fadvise(2) with POSIX_FADV_WILLNEED. A failure only makes reading slower.
  package static func adviseReading(
    _ descriptor: borrowing Descriptor, at offset: Int64, byteCount: Int
  ) {
    _ = posix_fadvise(descriptor.number, off_t(offset), off_t(byteCount), POSIX_FADV_WILLNEED)
  }

  /// Reads from the page cache only. Returns nil if the read would block.
  package static func readCached(
    _ descriptor: borrowing Descriptor, at offset: Int64,
    into destination: UnsafeMutableRawBufferPointer
  ) throws(Errno) -> Int? {
    let result = clinux_pread_nowait(
      descriptor.number, destination.baseAddress, destination.count, offset)
    switch result {
    case -Int(EAGAIN), -Int(EOPNOTSUPP), -Int(ENOSYS), -Int(EINTR): return nil
    case ..<0: throw Errno(Int32(-result))
    default: return result
    }
  }

  /// Reads directory records and returns their size in bytes; 0 at the end.
  static func readEntries(
    _ descriptor: borrowing Descriptor, into buffer: UnsafeMutableRawBufferPointer
  ) throws(Errno) -> Int {
    let result = clinux_getdents(descriptor.number, buffer.baseAddress, buffer.count)
    guard result >= 0 else { throw Errno(Int32(-result)) }
    return result
  }

  /// Calls `body` for each entry of a directory until it returns false, with the server's
  /// credentials.
  /// - Parameter descriptors: `/proc/self/fd`.
  package static func scan(
    _ directory: Descriptor, descriptors: Descriptor, _ body: (DirectoryRecord) -> Bool
  ) throws(Errno) {
    let stream = try open(
      Array("\(directory.number)".utf8), in: descriptors,
      flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    var buffer = DirectoryBuffer()
    while try buffer.refill(stream) {
      while let continues = buffer.next({ (isConsumed: true, result: body($0)) }) {
        if !continues { return }
      }
    }
  }

  package static func seek(_ descriptor: borrowing Descriptor, to offset: Int64) throws(Errno) {
    guard lseek(descriptor.number, off_t(offset), SEEK_SET) >= 0 else { throw Errno(errno) }
  }

  /// The contents of a short file in `/proc` or `/sys`, without the final newline.
  package static func line(at path: String) -> String? {
    guard let file = try? open(path: path, flags: O_RDONLY | O_CLOEXEC) else { return nil }
    var bytes = [UInt8](repeating: 0, count: 4096)
    let count = Glibc.read(file.number, &bytes, bytes.count)
    return count > 1 ? String(decoding: bytes.prefix(count - 1), as: UTF8.self) : nil
  }

  package static func withCString<R>(_ name: [UInt8], _ body: (UnsafePointer<CChar>) -> R) -> R {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: name.count + 1) { buffer in
      for index in name.indices { buffer[index] = CChar(bitPattern: name[index]) }
      buffer[name.count] = 0
      // The allocation holds at least the terminating NUL, so it has an address.
      return body(UnsafePointer(buffer.baseAddress.unsafelyUnwrapped))
    }
  }

  package static func check(_ result: Int32) throws(Errno) -> Int32 {
    guard result >= 0 else { throw Errno(-result) }
    return result
  }
}

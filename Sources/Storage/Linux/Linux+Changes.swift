import CLinux
import Glibc
import NFSv4

/// System calls that modify files. An object is given as a descriptor, or as a single name in a
/// directory. Symbolic links are never followed.
extension Linux {
  /// - Parameter mode: the process's umask is applied to it.
  package static func create(
    _ name: [UInt8], in directory: borrowing Descriptor, mode: UInt32
  ) throws(Errno) -> Descriptor {
    let flags = O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC
    return Descriptor(
      try check(withCString(name) { clinux_openat_mode(directory.number, $0, flags, mode) }))
  }

  /// Creates an unnamed file (O_TMPFILE) that inherits what a new file in the directory would.
  package static func createUnnamed(
    in directory: borrowing Descriptor, mode: UInt32
  ) throws(Errno) -> Descriptor {
    let flags = clinux_tmpfile_flag() | O_RDWR | O_NONBLOCK | O_CLOEXEC
    return Descriptor(try check(clinux_openat_mode(directory.number, ".", flags, mode)))
  }

  /// Returns a file system's maximum file size, found by seeking in an unnamed file. Returns 2^63 -
  /// 1 if no such file can be created.
  package static func maxFileBytes(_ directory: borrowing Descriptor) -> UInt64 {
    guard let file = try? createUnnamed(in: directory, mode: 0o600) else {
      return UInt64(Int64.max)
    }
    var taken = Int64(0)
    var refused = Int64.max
    if (try? seek(file, to: refused)) != nil { return UInt64(refused) }
    while taken < refused - 1 {
      let middle = taken + (refused - taken) / 2
      if (try? seek(file, to: middle)) != nil { taken = middle } else { refused = middle }
    }
    return UInt64(taken)
  }

  package static func makeDirectory(
    _ name: [UInt8], in directory: borrowing Descriptor, mode: UInt32
  ) throws(Errno) {
    _ = try check(withCString(name) { clinux_mkdirat(directory.number, $0, mode) })
  }

  /// - Parameter mode: includes the file type bits.
  package static func makeNode(
    _ name: [UInt8], in directory: borrowing Descriptor, mode: UInt32, device: Specdata4
  ) throws(Errno) {
    _ = try check(
      withCString(name) {
        clinux_mknodat(directory.number, $0, mode, device.specdata1, device.specdata2)
      })
  }

  package static func makeLink(
    _ name: [UInt8], in directory: borrowing Descriptor, text: [UInt8]
  ) throws(Errno) {
    _ = try check(
      withCString(name) { name in
        withCString(text) { clinux_symlinkat($0, directory.number, name) }
      })
  }

  /// Creates a hard link to the object that a descriptor refers to.
  /// - Parameter descriptors: `/proc/self/fd`.
  package static func link(
    _ descriptor: borrowing Descriptor, as name: [UInt8], in directory: borrowing Descriptor,
    descriptors: borrowing Descriptor
  ) throws(Errno) {
    let flags = Int32(CLINUX_AT_SYMLINK_FOLLOW)
    _ = try check(
      withCString(name) {
        clinux_linkat(
          descriptors.number, "\(descriptor.number)", directory.number, $0, flags)
      })
  }

  package static func remove(
    _ name: [UInt8], in directory: borrowing Descriptor, isDirectory: Bool
  ) throws(Errno) {
    let flags = isDirectory ? Int32(CLINUX_AT_REMOVEDIR) : 0
    _ = try check(withCString(name) { clinux_unlinkat(directory.number, $0, flags) })
  }

  package static func rename(
    _ name: [UInt8], in directory: borrowing Descriptor, to newName: [UInt8],
    in newDirectory: borrowing Descriptor
  ) throws(Errno) {
    _ = try check(
      withCString(name) { name in
        withCString(newName) {
          clinux_renameat(directory.number, name, newDirectory.number, $0)
        }
      })
  }

  // MARK: Attributes

  /// - Parameters:
  ///   - uid: nil leaves the file's owner unchanged.
  ///   - gid: nil leaves the group unchanged.
  package static func setOwner(
    of descriptor: borrowing Descriptor, uid: UInt32?, gid: UInt32?
  ) throws(Errno) {
    _ = try check(clinux_chown(descriptor.number, uid ?? .max, gid ?? .max))
  }

  /// - Parameter descriptors: `/proc/self/fd`.
  package static func setMode(
    of descriptor: borrowing Descriptor, to mode: UInt32, descriptors: borrowing Descriptor
  ) throws(Errno) {
    _ = try check(clinux_chmodat(descriptors.number, "\(descriptor.number)", mode))
  }

  /// A time argument of utimensat(2).
  package enum NewTime: Hashable {
    case unchanged
    case now
    case at(seconds: Int64, nanoseconds: UInt32)

    fileprivate var parts: (Int64, UInt32) {
      switch self {
      case .unchanged: (0, UInt32(CLINUX_UTIME_OMIT))
      case .now: (0, UInt32(CLINUX_UTIME_NOW))
      case .at(let seconds, let nanoseconds): (seconds, nanoseconds)
      }
    }
  }

  /// Sets the atime and mtime, which also updates the ctime.
  package static func setTimes(
    of descriptor: borrowing Descriptor, access: NewTime, modify: NewTime
  ) throws(Errno) {
    let (atime, mtime) = (access.parts, modify.parts)
    _ = try check(clinux_utimens(descriptor.number, atime.0, atime.1, mtime.0, mtime.1))
  }

  /// - Parameter descriptor: open for writing.
  package static func setSize(of descriptor: borrowing Descriptor, to size: Int64) throws(Errno) {
    _ = try retrying { clinux_ftruncate(descriptor.number, size) }
  }

  // MARK: Content

  /// Writes all of `data`, unless an error occurs part way.
  /// - Returns: the number of bytes written. Throws only if none were.
  package static func write(
    _ descriptor: borrowing Descriptor, at offset: Int64, _ data: UnsafeRawBufferPointer
  ) throws(Errno) -> Int {
    var count = 0
    while count < data.count {
      let result = clinux_pwrite(
        descriptor.number, data.baseAddress.map { $0 + count }, data.count - count,
        offset + Int64(count), 0)
      if result == -Int(EINTR) { continue }
      if result < 0 { if count > 0 { break } else { throw Errno(Int32(-result)) } }
      // This cannot happen for a regular file, but must not cause an endless loop.
      if result == 0 { if count > 0 { break } else { throw Errno(EIO) } }
      count += result
    }
    return count
  }

  /// Flushes a file's content and attributes to stable storage.
  package static func synchronize(_ descriptor: borrowing Descriptor) throws(Errno) {
    _ = try retrying { clinux_fsync(descriptor.number) }
  }

  /// Writes a file's dirty pages back, without flushing the disk's cache. FIEMAP does that also
  /// through an overlay, where sync_file_range(2) has no effect.
  package static func writeBack(_ descriptor: borrowing Descriptor) throws(Errno) {
    let fiemap: UInt = 0xc020_660b  // FS_IOC_FIEMAP
    // A `struct fiemap` for the first byte, with FIEMAP_FLAG_SYNC and no extents.
    var request: (UInt64, UInt64, UInt32, UInt32, UInt64) = (0, 1, 1, 0, 0)
    guard ioctl(descriptor.number, fiemap, &request) == 0 else { throw Errno(errno) }
  }

  /// Flushes the whole file system to stable storage.
  package static func synchronizeFileSystem(of descriptor: borrowing Descriptor) throws(Errno) {
    _ = try retrying { clinux_syncfs(descriptor.number) }
  }

  /// Returns the offset of the next data or hole at or after an offset.
  package static func seek(
    _ descriptor: borrowing Descriptor, toHole: Bool, from offset: Int64
  ) throws(Errno) -> Int64 {
    let whence = Int32(toHole ? CLINUX_SEEK_HOLE : CLINUX_SEEK_DATA)
    let result = clinux_seek(descriptor.number, offset, whence)
    guard result >= 0 else { throw Errno(Int32(-result)) }
    return result
  }

  /// Allocates space for a range, extending the file if needed.
  package static func allocate(
    _ descriptor: borrowing Descriptor, at offset: Int64, count: Int64
  ) throws(Errno) {
    _ = try retrying { clinux_fallocate(descriptor.number, 0, offset, count) }
  }

  /// Punches a hole without changing the file size.
  package static func deallocate(
    _ descriptor: borrowing Descriptor, at offset: Int64, count: Int64
  ) throws(Errno) {
    let mode = Int32(CLINUX_FALLOC_FL_PUNCH_HOLE | CLINUX_FALLOC_FL_KEEP_SIZE)
    _ = try retrying { clinux_fallocate(descriptor.number, mode, offset, count) }
  }

  /// - Returns: the number of bytes copied; 0 at the end of the source.
  package static func copy(
    from source: borrowing Descriptor, at sourceOffset: Int64, to target: borrowing Descriptor,
    at targetOffset: Int64, count: Int
  ) throws(Errno) -> Int {
    while true {
      let result = clinux_copy_range(
        source.number, sourceOffset, target.number, targetOffset, count)
      if result == -Int(EINTR) { continue }
      guard result >= 0 else { throw Errno(Int32(-result)) }
      return result
    }
  }

  /// - Parameter count: 0 means up to the end of the source.
  package static func clone(
    from source: borrowing Descriptor, at sourceOffset: UInt64, to target: borrowing Descriptor,
    at targetOffset: UInt64, count: UInt64
  ) throws(Errno) {
    _ = try retrying {
      clinux_clone_range(source.number, sourceOffset, count, target.number, targetOffset)
    }
  }

  private static func retrying(_ call: () -> Int32) throws(Errno) -> Int32 {
    while true {
      let result = call()
      if result != -EINTR { return try check(result) }
    }
  }

  // MARK: Locks

  /// Sets an open file description lock, or releases one with `F_UNLCK`. Fails with EAGAIN on a
  /// conflict.
  package static func setLock(
    _ descriptor: borrowing Descriptor, _ lock: clinux_lock
  ) throws(Errno) {
    var lock = lock
    _ = try check(clinux_set_lock(descriptor.number, &lock))
  }

  /// Returns the first conflicting lock, if any.
  package static func conflictingLock(
    _ descriptor: borrowing Descriptor, of lock: clinux_lock
  ) throws(Errno) -> clinux_lock? {
    var lock = lock
    _ = try check(clinux_get_lock(descriptor.number, &lock))
    return Int32(lock.type) == F_UNLCK ? nil : lock
  }

  // MARK: Extended attributes, with full names including the namespace

  private static func path(_ descriptor: borrowing Descriptor) -> String {
    "/proc/self/fd/\(descriptor.number)"
  }

  /// The kernel's size limit for a value and for a list of names.
  private static let attributeLimitBytes = 65_536

  package static func extendedAttribute(
    _ name: [UInt8], of descriptor: borrowing Descriptor
  ) throws(Errno) -> [UInt8] {
    let path = path(descriptor)
    return try filling { buffer, bytes in
      withCString(name) { clinux_getxattr(path, $0, buffer, bytes) }
    }
  }

  package static func setExtendedAttribute(
    _ name: [UInt8], of descriptor: borrowing Descriptor, to value: UnsafeRawBufferPointer,
    flags: Int32
  ) throws(Errno) {
    let path = path(descriptor)
    _ = try check(
      withCString(name) {
        clinux_setxattr(path, $0, value.baseAddress, value.count, flags)
      })
  }

  package static func removeExtendedAttribute(
    _ name: [UInt8], of descriptor: borrowing Descriptor
  ) throws(Errno) {
    let path = path(descriptor)
    _ = try check(withCString(name) { clinux_removexattr(path, $0) })
  }

  /// Returns all names, in the kernel's order.
  package static func extendedAttributes(of descriptor: borrowing Descriptor) throws(Errno)
    -> [[UInt8]]
  {
    let path = path(descriptor)
    let list = try filling { buffer, bytes in
      clinux_listxattr(path, buffer?.assumingMemoryBound(to: CChar.self), bytes)
    }
    return list.split(separator: 0).map(Array.init)
  }

  private static func filling(
    _ call: (UnsafeMutableRawPointer?, Int) -> Int
  ) throws(Errno) -> [UInt8] {
    // Most values are short, so try a small buffer first.
    for limitBytes in [256, attributeLimitBytes] {
      var result = 0
      let bytes = [UInt8](unsafeUninitializedCapacity: limitBytes) { buffer, count in
        result = call(UnsafeMutableRawPointer(buffer.baseAddress), limitBytes)
        count = max(0, result)
      }
      if result >= 0 { return bytes }
      if result != -Int(ERANGE) { throw Errno(Int32(-result)) }
    }
    throw Errno(ERANGE)
  }
}

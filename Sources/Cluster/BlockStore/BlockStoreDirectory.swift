import Glibc

/// The cache directory: its lock and the names of its files.
///
///     lock                          held by the one process that has the cache open
///     0000000000000001.segment      block records
///     0000000000000001.checkpoint   the segment's index entries
///     0000000000000001.new          a checkpoint that is being written
///     probe                         exists while a failed disk is being tested
final class BlockStoreDirectory: Sendable {
  let path: String
  /// Holds the lock until it is closed.
  private let lock: OpenFile?
  /// The device and inode number of the lock file.
  private let lockIdentity: (device: dev_t, inode: ino_t)

  /// Names a directory without touching it.
  init(unopened path: String) {
    self.path = path
    lock = nil
    lockIdentity = (0, 0)
  }

  /// Creates the directory with mode 0700, but not its parents, and locks it.
  init(path: String) throws(BlockStoreError) {
    self.path = path
    if mkdir(path, 0o700) != 0, errno != EEXIST {
      throw .refused(operation: "mkdir", path: path, errno: errno)
    }
    let lockPath = path + "/lock"
    let lock: OpenFile
    do throws(BlockFileError) {
      _ = try OpenFile(path: path, flags: O_RDONLY | O_DIRECTORY)
      lock = try OpenFile(path: lockPath, flags: O_RDWR | O_CREAT | O_NOFOLLOW)
    } catch {
      throw .refused(operation: error.operation, path: path, errno: error.errno)
    }
    self.lock = lock
    var status = stat()
    _ = fstat(lock.descriptor, &status)
    lockIdentity = (status.st_dev, status.st_ino)
    guard flock(lock.descriptor, LOCK_EX | LOCK_NB) == 0 else {
      let code = errno
      guard code == EWOULDBLOCK else {
        throw .refused(operation: "flock", path: lockPath, errno: code)
      }
      throw .inUse(directory: path, pid: Self.pid(in: lock))
    }
    // The PID is used only in the error above, so a failure to write it is harmless.
    let text = Array("\(getpid())\n".utf8)
    if ftruncate(lock.descriptor, 0) == 0 {
      _ = pwrite(lock.descriptor, text, text.count, 0)
    }
  }

  /// A descriptor for querying the file system.
  var descriptor: CInt { lock?.descriptor ?? -1 }

  /// Releases the lock so that another process can open the cache.
  func unlock() {
    _ = flock(descriptor, LOCK_UN)
  }

  /// Whether `path` no longer leads to the lock file that this process holds: the directory was
  /// removed, emptied, replaced, unmounted or mounted over. An I/O error does not count.
  var isLost: Bool {
    var status = stat()
    guard stat(path + "/lock", &status) == 0 else { return Self.meansMissing(errno) }
    return (status.st_dev, status.st_ino) != lockIdentity
  }

  /// Whether an open segment was removed, replaced or emptied by another process.
  func hasLost(_ segment: SegmentFile) -> Bool {
    var (named, held) = (stat(), stat())
    guard stat(segmentPath(segment.header.number), &named) == 0 else {
      return Self.meansMissing(errno)
    }
    guard fstat(segment.file.descriptor, &held) == 0 else { return false }
    return (named.st_dev, named.st_ino) != (held.st_dev, held.st_ino) || held.st_size == 0
  }

  private static func meansMissing(_ code: CInt) -> Bool {
    code == ENOENT || code == ENOTDIR || code == ESTALE
  }

  /// Creates the missing directories above `path`, but only on the file system that held the cache.
  /// If that one was unmounted, the cache must not fill the file system underneath.
  func recreateParents() {
    var parents: [String] = []
    var parent = path.hasPrefix("/") ? "" : "."
    for name in path.split(separator: "/").dropLast() {
      parent += "/\(name)"
      parents.append(parent)
    }
    var status = stat()
    _ = stat(path.hasPrefix("/") ? "/" : ".", &status)
    for parent in parents {
      let device = status.st_dev
      if stat(parent, &status) == 0 { continue }
      guard device == lockIdentity.device, mkdir(parent, 0o755) == 0, stat(parent, &status) == 0
      else { return }
    }
  }

  private static func pid(in lock: OpenFile) -> Int32? {
    var bytes = [UInt8](repeating: 0, count: 16)
    let count = pread(lock.descriptor, &bytes, bytes.count, 0)
    return Int32(String(decoding: bytes.prefix(max(0, count)).prefix { $0 != 10 }, as: UTF8.self))
  }

  func segmentPath(_ number: UInt64) -> String { file(number, "segment") }
  func checkpointPath(_ number: UInt64) -> String { file(number, "checkpoint") }
  func newCheckpointPath(_ number: UInt64) -> String { file(number, "new") }

  var probePath: String { path + "/probe" }

  private func file(_ number: UInt64, _ kind: String) -> String {
    let digits = String(number, radix: 16)
    let zeros = String(repeating: "0", count: max(0, 16 - digits.count))
    return "\(path)/\(zeros)\(digits).\(kind)"
  }

  /// Deletes files left by an interrupted writer and returns the segment numbers in ascending
  /// order. Files with other names are ignored.
  func segments() throws(BlockStoreError) -> [UInt64] {
    guard let stream = opendir(path) else {
      throw .refused(operation: "opendir", path: path, errno: errno)
    }
    defer { closedir(stream) }
    var segments: Set<UInt64> = []
    var checkpoints: Set<UInt64> = []
    while let entry = readdir(stream) {
      let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
        String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
      }
      let parts = name.split(separator: ".", omittingEmptySubsequences: false)
      guard parts.count == 2, parts[0].utf8.count == 16,
        let number = UInt64(parts[0], radix: 16), number <= Int64.max
      else { continue }
      switch parts[1] {
      case "segment": segments.insert(number)
      case "checkpoint": checkpoints.insert(number)
      case "new": unlink(newCheckpointPath(number))
      default: break
      }
    }
    for number in checkpoints.subtracting(segments) { unlink(checkpointPath(number)) }
    return segments.sorted()
  }

  /// Deletes a segment and its checkpoint. A missing file is not an error.
  func delete(_ number: UInt64) throws(BlockFileError) {
    for path in [checkpointPath(number), segmentPath(number)] {
      if unlink(path) != 0, errno != ENOENT {
        throw BlockFileError(operation: "unlink", errno: errno)
      }
    }
  }
}

import BlockCache
import CLinux
import Glibc
import Synchronization

/// A file descriptor that is closed when its last reference is released. A reader holds a
/// reference, so a segment can safely be deleted during a read.
final class OpenFile: Sendable {
  let descriptor: CInt
  /// The state for O_DIRECT appends to a segment.
  let tail = DirectTail()
  /// Whether records were appended through the page cache, which a direct read would have to flush.
  let hasBufferedRecords = Atomic(false)
  /// Nil until it is needed, and -1 if the file system does not support it.
  private let directDescriptor = Mutex<CInt?>(nil)

  /// A second descriptor for the file, opened with O_DIRECT; nil if that is not possible.
  var direct: CInt? {
    let direct = directDescriptor.withLock { direct in
      let flags = O_RDWR | CInt(CLINUX_O_DIRECT) | O_CLOEXEC | CInt(CLINUX_O_NOATIME)
      if direct == nil {
        let opened = open("/proc/self/fd/\(descriptor)", flags)
        if opened >= 0 || (errno != EMFILE && errno != ENFILE) { direct = opened }
      }
      return direct ?? -1
    }
    return direct >= 0 ? direct : nil
  }

  init(descriptor: CInt) {
    self.descriptor = descriptor
  }

  /// Opens `path` with O_CLOEXEC. An existing file also gets `mode`.
  convenience init(
    path: String, flags: CInt, mode: mode_t = 0o600
  ) throws(BlockFileError) {
    // Updating the access time could block on the disk. Only the file's owner may use O_NOATIME.
    var descriptor = open(path, flags | O_CLOEXEC | CInt(CLINUX_O_NOATIME), mode)
    if descriptor < 0, errno == EPERM { descriptor = open(path, flags | O_CLOEXEC, mode) }
    guard descriptor >= 0 else { throw BlockFileError(operation: "open", errno: errno) }
    if flags & O_DIRECTORY == 0 { fchmod(descriptor, mode) }
    self.init(descriptor: descriptor)
  }

  deinit {
    close(descriptor)
    if let direct = directDescriptor.withLock({ $0 }), direct >= 0 { close(direct) }
  }

  /// The length of the file in bytes.
  func byteCount() throws(BlockFileError) -> Int {
    var status = stat()
    guard fstat(descriptor, &status) == 0 else {
      throw BlockFileError(operation: "fstat", errno: errno)
    }
    return Int(status.st_size)
  }

  /// Flushes the file to stable storage.
  func synchronize() throws(BlockFileError) {
    guard fsync(descriptor) == 0 else { throw BlockFileError(operation: "fsync", errno: errno) }
  }
}

/// An open segment file and its decoded header.
struct SegmentFile: Sendable {
  let header: SegmentHeader
  let file: OpenFile
}

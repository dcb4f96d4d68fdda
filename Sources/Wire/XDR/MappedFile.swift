import Glibc
import NIOCore

/// A file that is written with stores to memory. What has been stored outlasts the process.
///
/// Keep the file on a tmpfs, because a store to any other may wait for a disk. It is not
/// thread-safe, and conforms to `Sendable` only so that it can be kept behind a lock.
public final class MappedFile: @unchecked Sendable {
  private let descriptor: CInt
  private var start: UnsafeMutableRawPointer?
  /// The size of the file.
  public private(set) var byteCount = 0

  /// Creates an empty file that only its owner can use.
  /// - Throws: the error of open(2); EEXIST if the file exists.
  public init(creating path: String) throws(IOError) {
    descriptor = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "open") }
  }

  deinit {
    munmap(start, byteCount)
    if descriptor >= 0 { close(descriptor) }
  }

  /// Appends zeros. Their space is allocated now, so that no store to a tmpfs can fail.
  /// - Throws: the error of posix_fallocate(3) or mmap(2). The earlier bytes then stay usable.
  public func grow(to size: Int) throws(IOError) {
    precondition(size > byteCount)
    let failure = posix_fallocate(descriptor, byteCount, size - byteCount)
    guard failure == 0 else { throw IOError(errnoCode: failure, reason: "posix_fallocate") }
    let mapped = mmap(nil, size, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0)
    guard mapped != MAP_FAILED else { throw IOError(errnoCode: errno, reason: "mmap") }
    munmap(start, byteCount)
    start = mapped
    byteCount = size
  }

  /// Stores values in a range of the file. A range beyond its end is a programming error, and
  /// traps. An aligned integer is stored in one step.
  @inline(__always) public func store(in range: Range<Int>, _ write: (inout XDRFields) -> Void) {
    guard let start, range.lowerBound >= 0, range.upperBound <= byteCount else {
      preconditionFailure("a store beyond the mapped file")
    }
    var fields = XDRFields(start: start + range.lowerBound, limitBytes: range.count)
    write(&fields)
  }
}

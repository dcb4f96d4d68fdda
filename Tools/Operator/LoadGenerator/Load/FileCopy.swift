import Glibc

/// A memory-mapped local copy of a file, for verifying the data that a server returns.
public final class FileCopy {
  public let bytes: UnsafeRawBufferPointer

  /// - Throws: if the file cannot be read.
  public init(path: String) throws {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw PlainSocket.Failure(path) }
    defer { close(descriptor) }
    var status = stat()
    guard fstat(descriptor, &status) == 0, status.st_size > 0,
      let start = mmap(
        nil, Int(status.st_size), PROT_READ, MAP_SHARED | MAP_POPULATE, descriptor, 0),
      start != MAP_FAILED
    else { throw PlainSocket.Failure(path) }
    bytes = UnsafeRawBufferPointer(start: start, count: Int(status.st_size))
  }

  deinit { munmap(UnsafeMutableRawPointer(mutating: bytes.baseAddress), bytes.count) }
}

import Glibc
import NIOCore

/// Reads and replaces small files in one piece. The calls block.
public enum WholeFile {
  /// Returns the contents of a file, or nil if it does not exist.
  /// - Throws: the error of a system call, or EFBIG if the file is longer than `limitBytes`.
  public static func read(_ path: String, limitBytes: Int = .max) throws(IOError) -> [UInt8]? {
    let file = open(path, O_RDONLY | O_CLOEXEC)
    if file < 0, errno == ENOENT { return nil }
    try require(file >= 0)
    defer { close(file) }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 64 << 10)
    while true {
      let count = Glibc.read(file, &chunk, chunk.count)
      if count == 0 { return bytes }
      try require(count > 0 || errno == EINTR)
      bytes += chunk.prefix(max(0, count))
      guard bytes.count <= limitBytes else { throw IOError(errnoCode: EFBIG, reason: path) }
    }
  }

  /// Creates or replaces a file with mode 0600. After a crash, it has the old or the new contents;
  /// call ``synchronizeDirectory(of:)`` to rule out the old ones. Calls for the same path must not
  /// overlap.
  /// - Throws: the error of a system call. The file is then unchanged.
  public static func replace(_ path: String, with bytes: [UInt8]) throws(IOError) {
    let temporary = path + ".new"
    unlink(temporary)
    let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    try require(file >= 0)
    defer {
      close(file)
      unlink(temporary)
    }
    try write(bytes, to: file)
    try require(fsync(file) == 0 && rename(temporary, path) == 0)
  }

  /// Adds bytes to an existing file, without waiting for stable storage.
  /// - Throws: the error of a system call. Some of the bytes may have been added.
  public static func append(_ bytes: [UInt8], to path: String) throws(IOError) {
    let file = open(path, O_WRONLY | O_APPEND | O_CLOEXEC)
    try require(file >= 0)
    defer { close(file) }
    try write(bytes, to: file)
  }

  /// Flushes a file's contents to stable storage.
  /// - Throws: the error of a system call.
  public static func synchronize(_ path: String) throws(IOError) {
    let file = open(path, O_WRONLY | O_CLOEXEC)
    try require(file >= 0)
    defer { close(file) }
    try require(fdatasync(file) == 0)
  }

  /// Flushes the directory that contains a file to stable storage.
  /// - Throws: the error of a system call; EINVAL if the file system cannot flush directories.
  public static func synchronizeDirectory(of path: String) throws(IOError) {
    let parent = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    let directory = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    try require(directory >= 0)
    defer { close(directory) }
    try require(fsync(directory) == 0)
  }

  private static func write(_ bytes: [UInt8], to file: CInt) throws(IOError) {
    var rest = bytes[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
      try require(count > 0 || errno == EINTR)
      rest = rest.dropFirst(max(0, count))
    }
  }

  private static func require(_ hasSucceeded: Bool) throws(IOError) {
    guard hasSucceeded else { throw IOError(errnoCode: errno, reason: "file access") }
  }
}

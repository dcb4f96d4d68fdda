import Glibc
import Support

/// Reads and writes small files in one piece, with errors that can be shown to the user.
package enum FileContents {
  /// The reason why a file could not be read or written.
  package struct Failure: Error {
    /// The problem and its remedy, without the path.
    package var message: String
    /// Whether the file does not exist.
    var isNotFound = false
  }

  /// The contents and permissions of a file.
  package struct Contents {
    package var bytes: [UInt8]
    /// The permission bits of `st_mode`.
    var permissions: UInt32
    var owner: UInt32
    var group: UInt32

    /// Whether the file may hold a secret. Only its owner has access, or root lets the primary
    /// group of an unprivileged user read it, which is how Kubernetes mounts a Secret.
    func isPrivate(toUser user: UInt32 = geteuid(), group: UInt32 = getegid()) -> Bool {
      let forbidden: UInt32 = owner == 0 && user != 0 && self.group == group ? 0o037 : 0o077
      return permissions & forbidden == 0
    }
  }

  /// Reads a regular file (or a pipe) of at most `limit` bytes.
  package static func read(_ path: String, limit: Int) throws(Failure) -> Contents {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw failure(errno) }
    defer { close(descriptor) }
    var status = stat()
    guard fstat(descriptor, &status) == 0 else { throw failure(errno) }
    if status.st_mode & S_IFMT == S_IFDIR {
      throw Failure(message: "is a directory, not a file")
    }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 64 << 10)
    while true {
      let count = Glibc.read(descriptor, &chunk, chunk.count)
      if count < 0 {
        if errno == EINTR { continue }
        throw failure(errno)
      }
      if count == 0 { break }
      guard count <= limit - bytes.count else {
        throw Failure(message: "the file is larger than \(ByteSize(bytes: limit))")
      }
      bytes.append(contentsOf: chunk[..<count])
    }
    return Contents(
      bytes: bytes, permissions: UInt32(status.st_mode) & 0o7777, owner: status.st_uid,
      group: status.st_gid)
  }

  /// Reads a configuration file or another hand-written file of at most `limit` bytes.
  /// - Throws: a single problem, without a line number, if the file cannot be read.
  package static func configuration(
    _ path: String, limit: Int
  ) throws(ConfigurationError) -> [UInt8] {
    do {
      return try read(path, limit: limit).bytes
    } catch {
      throw ConfigurationError(error, of: path)
    }
  }

  /// Whether `path` exists.
  static func exists(_ path: String) -> Bool {
    access(path, F_OK) == 0
  }

  /// Creates a file with mode 0600. Fails if `path` already exists.
  static func createPrivate(_ path: String, _ bytes: [UInt8]) throws(Failure) {
    let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else {
      switch errno {
      case EEXIST:
        throw Failure(message: "the file already exists and will not be overwritten")
      case ENOENT:
        throw Failure(message: "cannot create the file because its directory does not exist")
      case let code:
        throw Failure(message: "cannot create the file: \(String(cString: strerror(code)))")
      }
    }
    defer { close(descriptor) }
    var written = 0
    while written < bytes.count {
      let count = bytes[written...].withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
      if count < 0 {
        if errno == EINTR { continue }
        let problem = failure(errno)
        unlink(path)
        throw problem
      }
      written += count
    }
    guard fsync(descriptor) == 0 else {
      let problem = failure(errno)
      unlink(path)
      throw problem
    }
  }

  /// Atomically replaces a file. The new file has mode 0600 and the same owner.
  static func replacePrivate(_ name: String, _ bytes: [UInt8]) throws(Failure) {
    var status = stat()
    guard stat(name, &status) == 0, let target = realpath(name, nil) else { throw failure(errno) }
    defer { free(target) }
    // Replace the target of a symbolic link, not the link itself.
    let path = String(cString: target)
    let new = path + ".new"
    unlink(new)
    try createPrivate(new, bytes)
    // Only root can get here with a file that another user owns.
    if status.st_uid != geteuid(), chown(new, status.st_uid, status.st_gid) != 0 {
      let problem = failure(errno)
      unlink(new)
      throw problem
    }
    guard rename(new, path) == 0 else {
      let problem = failure(errno)
      unlink(new)
      throw problem
    }
  }

  private static func failure(_ code: Int32) -> Failure {
    let reason = String(cString: strerror(code))
    return switch code {
    case ENOENT: Failure(message: "file not found; create it or correct the path", isNotFound: true)
    case EACCES, EPERM: Failure(message: "\(reason); check the file's owner and mode")
    default: Failure(message: "cannot access the file: \(reason)")
    }
  }
}

extension ConfigurationError {
  /// Creates an error for a file that could not be read or written.
  init(_ failure: FileContents.Failure, of file: String) {
    self.init(problems: [Problem(file: file, .other(failure.message))])
  }
}

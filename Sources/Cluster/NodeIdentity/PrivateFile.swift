import Glibc

/// Reads and writes the small text files that hold keys and certificates. The calls block.
public enum PrivateFile {
  private static let limitBytes = 64 << 20

  /// Returns the contents of a file of at most 64 MiB, or nil if the file does not exist.
  /// - Throws: ``CertificateError`` with the path.
  public static func read(_ path: String) throws -> String? {
    guard let file = fopen(path, "re") else {
      if errno == ENOENT { return nil }
      throw failure("read", path)
    }
    defer { fclose(file) }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 16 << 10)
    while feof(file) == 0 {
      let count = fread(&chunk, 1, 16 << 10, file)
      guard ferror(file) == 0 else { throw failure("read", path) }
      bytes += chunk.prefix(Int(count))
      guard bytes.count <= limitBytes else { throw failure("read", path, code: EFBIG) }
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// Creates or replaces a file with mode 0600. After a crash, it has the old or the new contents.
  /// Calls for the same path must not overlap.
  /// - Throws: ``CertificateError`` with the path.
  public static func write(_ text: String, to path: String) throws {
    let temporary = path + ".new"
    unlink(temporary)
    let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw failure("write", path) }
    defer {
      close(file)
      unlink(temporary)
    }
    var rest = ArraySlice(text.utf8)
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
      guard count >= 0 || errno == EINTR else { throw failure("write", path) }
      rest = rest.dropFirst(max(0, count))
    }
    guard fsync(file) == 0, rename(temporary, path) == 0 else { throw failure("write", path) }
    let parent = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    let directory = open(parent, O_RDONLY | O_CLOEXEC)
    guard directory >= 0 else { throw failure("write", path) }
    defer { close(directory) }
    guard fsync(directory) == 0 || errno == EINVAL else { throw failure("write", path) }
  }

  /// Parses a file that the configuration names.
  static func load<Value>(
    _ path: String, isSecret: Bool = false, _ parse: (String) throws -> Value
  ) throws -> Value {
    guard let text = try read(path) else {
      throw CertificateError("\(path): file not found; create it or correct the path")
    }
    var status = stat()
    if isSecret, stat(path, &status) == 0, status.st_mode & 0o007 != 0 {
      throw CertificateError("\(path): every user has access to this key; run chmod o= on it")
    }
    return try CertificateError.during(path) { try parse(text) }
  }

  private static func failure(
    _ verb: String, _ path: String, code: Int32 = errno
  ) -> CertificateError {
    CertificateError("cannot \(verb) \(path): \(String(cString: strerror(code)))")
  }
}

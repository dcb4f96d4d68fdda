import Glibc
import NIOCore
import Support

/// Reads and writes the small text files that hold keys and certificates. The calls block.
public enum PrivateFile {
  private static let limitBytes = 64 << 20

  /// Returns the contents of a file of at most 64 MiB, or nil if the file does not exist.
  /// - Throws: ``CertificateError`` with the path.
  public static func read(_ path: String) throws -> String? {
    do throws(IOError) {
      return try WholeFile.read(path, limitBytes: limitBytes).map(String.init(fileBytes:))
    } catch {
      throw CertificateError("cannot read \(path): \(error.reasonText)")
    }
  }

  /// Creates or replaces a file with mode 0600. After a crash, it has the old or the new contents.
  /// Calls for the same path must not overlap.
  /// - Throws: ``CertificateError`` with the path.
  public static func write(_ text: String, to path: String) throws {
    do throws(IOError) {
      try WholeFile.replace(path, with: Array(text.utf8))
      do {
        try WholeFile.synchronizeDirectory(of: path)
      } catch {
        if error.errnoCode != EINVAL { throw error }
      }
    } catch {
      throw CertificateError("cannot write \(path): \(error.reasonText)")
    }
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
}

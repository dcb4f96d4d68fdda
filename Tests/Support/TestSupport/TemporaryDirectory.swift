import Foundation

/// A new directory that every user may read. It is removed when this object is released.
public final class TemporaryDirectory: Sendable {
  /// The absolute path, without a trailing slash.
  public let path: String

  /// Creates the directory, or stops the program if that is impossible.
  public init(in parent: String = FileManager.default.temporaryDirectory.path) {
    var template = Array((parent + "/p2pnfs-XXXXXX").utf8CString)
    precondition(mkdtemp(&template) != nil, "cannot create a temporary directory")
    path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
    chmod(path, 0o755)
  }

  deinit {
    // A test may have withdrawn its own permissions.
    chmod(path, 0o700)
    try? FileManager.default.removeItem(atPath: path)
  }

  /// Creates or overwrites a file, and creates its parent directories.
  /// - Throws: the error of the file system.
  public func write(_ bytes: [UInt8], to name: String, mode: Int = 0o644) throws {
    let file = URL(filePath: path + "/" + name)
    try FileManager.default.createDirectory(
      at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
    try Data(bytes).write(to: file)
    try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: file.path)
  }
}

/// Runs `body` with the path of a temporary directory, and then removes the directory.
/// - Throws: what `body` throws.
public func withTemporaryDirectory(_ body: (String) throws -> Void) rethrows {
  let directory = TemporaryDirectory()
  defer { withExtendedLifetime(directory) {} }
  try body(directory.path)
}

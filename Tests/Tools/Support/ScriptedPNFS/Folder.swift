import Foundation

/// A temporary directory that is removed with this object.
final class Folder {
  let path: String

  init() throws {
    path = NSTemporaryDirectory() + "bench-tests-" + UUID().uuidString
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }

  /// Creates a file and its parent directories.
  func write(_ bytes: [UInt8], to name: String, mode: Int = 0o644) throws {
    let target = path + "/" + name
    let parent = (target as NSString).deletingLastPathComponent
    try FileManager.default.createDirectory(atPath: parent, withIntermediateDirectories: true)
    try Data(bytes).write(to: URL(fileURLWithPath: target))
    try FileManager.default.setAttributes([.posixPermissions: mode], ofItemAtPath: target)
  }
}

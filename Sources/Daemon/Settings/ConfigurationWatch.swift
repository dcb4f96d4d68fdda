import Glibc

/// Detects changes to a configuration file and to the keys, tokens and certificates that it names.
///
/// It compares the results of stat(2). Unlike inotify, that follows the symbolic links through
/// which Kubernetes replaces the files of a Secret or ConfigMap.
public struct ConfigurationWatch: Sendable {
  private let file: String
  private var versions: [String: [Int]]

  /// Records the current state of the files. Call it before loading them, so no change is missed.
  public init(file: String) {
    self.file = file
    versions = [file: Self.version(of: file)]
    let values = (try? NodeSettings.load(file: file))?.values ?? [:]
    for (key, path) in values where key.hasSuffix("_file") {
      versions[path] = Self.version(of: path)
    }
  }

  /// Returns whether a file was changed, replaced, created or removed since the last call.
  public mutating func poll() -> Bool {
    guard versions.contains(where: { Self.version(of: $0.key) != $0.value }) else { return false }
    self = ConfigurationWatch(file: file)
    return true
  }

  private static func version(of path: String) -> [Int] {
    var status = stat()
    guard stat(path, &status) == 0 else { return [] }
    let inode = Int(truncatingIfNeeded: status.st_ino)
    return [inode, status.st_size, status.st_ctim.tv_sec, status.st_ctim.tv_nsec]
  }
}

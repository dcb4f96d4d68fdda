import Foundation
import Glibc

/// A directory that an MDS sees through bindfs(1), a FUSE daemon that can be stopped.
public struct StallableExport: Sendable {
  /// The directory that holds the files.
  public let source: String
  /// The path to export. It is mounted only in the MDS's own mount namespace.
  public let path: String
  private let pidFile: String

  /// Creates the directories, and makes `mds` mount the file system when it starts.
  /// - Parameter options: further arguments of bindfs.
  /// - Throws: if a directory cannot be created.
  public init(for mds: Cluster.Server<MDSConfiguration>, options: String = "") throws {
    let directory = mds.node.network.directory
    source = directory + "/source"
    path = directory + "/fuse"
    pidFile = directory + "/fuse.pid"
    for folder in [source, path] {
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }
    let script = """
      (bindfs -f \(options) \(source) \(path) >/dev/null & echo $! >\(pidFile))
      until mountpoint -q \(path); do sleep 0.05; done
      exec "$@"
      """
    mds.prefix = ["unshare", "--mount", "sh", "-c", script, "sh"]
  }

  /// Makes the file system stop or resume replying.
  /// - Throws: if the MDS has not been started.
  public func setStalled(_ isStalled: Bool) throws {
    let text = try String(contentsOfFile: pidFile, encoding: .utf8)
    guard let pid = pid_t(text.dropLast()) else { throw LabError("bindfs has not started") }
    kill(pid, isStalled ? SIGSTOP : SIGCONT)
  }

  /// Makes the file system reply only once a second, until the task is cancelled.
  /// - Throws: if the MDS has not been started.
  public func slowDown() async throws {
    while !Task.isCancelled {
      try setStalled(true)
      try? await Task.sleep(for: .seconds(1))
      try setStalled(false)
      try? await Task.sleep(for: .milliseconds(1))
    }
  }
}

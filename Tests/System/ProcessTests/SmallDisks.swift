import Foundation
import Glibc
import Lab

/// File systems of a few megabytes in a private mount namespace. They are removed with the
/// cluster's network.
struct SmallDisks: Sendable {
  /// An idle process that keeps the mount namespace alive.
  private let keeper: Daemon

  /// - Parameter sizes: the size of each file system in bytes, by mount point.
  init(_ cluster: Cluster, _ sizes: [String: Int]) async throws {
    let mounts = sizes.map { path, bytes in
      "mkdir -p '\(path)' && mount -t tmpfs -o size=\(bytes),mode=755 tmpfs '\(path)' && "
    }
    keeper = try await Daemon.start(
      "disks", on: cluster.mdsNode,
      command: [
        "unshare", "--mount", "sh", "-c",
        mounts.joined() + "echo ready role=disks && exec sleep infinity",
      ])
  }

  /// Returns the URL at which this process can reach a path in the namespace.
  func url(_ path: String) -> URL { URL(fileURLWithPath: "/proc/\(keeper.pid)/root" + path) }

  /// Starts a daemon in the namespace.
  func start(_ name: String, _ configuration: String) async throws -> Daemon {
    let path = keeper.node.network.directory + "/\(name).yml"
    try configuration.write(toFile: path, atomically: true, encoding: .utf8)
    return try await Daemon.start(
      name, on: keeper.node,
      command: [
        "nsenter", "--mount=/proc/\(keeper.pid)/ns/mnt", "--", try Daemon.program("p2pnfsd"),
        "--config", path,
      ])
  }

  /// Fills the file system that contains `path`.
  func fill(_ path: String) throws {
    let file = open(filler(path), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw ProcessTestError("\(path): \(String(cString: strerror(errno)))") }
    defer { close(file) }
    let page = [UInt8](repeating: 1, count: 4096)
    while write(file, page, page.count) > 0 {}
    guard errno == ENOSPC else { throw ProcessTestError("\(path) does not become full") }
  }

  /// Removes the file that `fill` wrote.
  func free(_ path: String) throws {
    guard unlink(filler(path)) == 0 else { throw ProcessTestError("\(path) was not full") }
  }

  private func filler(_ path: String) -> String { url(path).path + "/filler" }
}

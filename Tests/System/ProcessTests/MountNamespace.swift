import Foundation
import Glibc
import Lab

/// A private mount namespace on the MDS's node. It is removed with the cluster's network.
struct MountNamespace: Sendable {
  /// An idle process that keeps the namespace alive.
  private let keeper: Daemon

  init(_ cluster: Cluster) async throws {
    let script = "echo ready role=mounts; exec sleep infinity"
    keeper = try await Daemon.start(
      "mounts", on: cluster.mdsNode, command: ["unshare", "--mount", "sh", "-c", script])
  }

  /// The command that starts a program in the namespace.
  var prefix: [String] { ["nsenter", "--mount=/proc/\(keeper.pid)/ns/mnt", "--"] }

  /// Runs a script in the namespace and in the cluster's directory, and returns its output.
  @discardableResult
  func shell(_ script: String) async throws -> String {
    let directory = keeper.node.network.directory
    return try await keeper.node.run(prefix + ["sh", "-ec", "cd \(directory)\n" + script])
  }

  /// Returns the URL at which this process can reach a path in the namespace.
  func url(_ path: String) -> URL { URL(fileURLWithPath: "/proc/\(keeper.pid)/root" + path) }

  /// Fills the file system that contains `path`.
  func fill(_ path: String) throws {
    let file = open(filler(path), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw LabError("\(path): \(String(cString: strerror(errno)))") }
    defer { close(file) }
    let page = [UInt8](repeating: 1, count: 4096)
    while write(file, page, page.count) > 0 {}
    guard errno == ENOSPC else { throw LabError("\(path) does not become full") }
  }

  /// Removes the file that `fill` wrote.
  func free(_ path: String) throws {
    guard unlink(filler(path)) == 0 else { throw LabError("\(path) was not full") }
  }

  private func filler(_ path: String) -> String { url(path).path + "/filler" }
}

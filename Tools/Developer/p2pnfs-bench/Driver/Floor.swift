import ArgumentParser
import Foundation
import Lab

/// Tools/lib/floor.c, which shows the least that a program in a peer's place can cost.
enum Floor: String, CaseIterable, ExpressibleByArgument, Sendable {
  /// It serves a directory that does not change, as `/env`.
  case server
  /// It passes bytes to the MDS without reading them.
  case relay

  /// Starts the program on a node's NFS port.
  /// - Parameter source: the directory for a server, and the MDS's address for a relay.
  /// - Throws: `LabError` if it cannot be compiled, or does not start.
  func start(on node: Node, from source: String, prefix: [String] = []) async throws
    -> Daemon
  {
    let program = node.network.directory + "/floor"
    if !FileManager.default.fileExists(atPath: program) {
      let code = URL(filePath: #filePath).deletingLastPathComponent().path + "/../../../lib/floor.c"
      try await node.run(["clang", "-O2", "-o", program, code])
    }
    let command = [program, self == .server ? "serve" : "relay", node.address, source]
    return try await Daemon.start("floor-" + node.name, on: node, command: prefix + command)
  }
}

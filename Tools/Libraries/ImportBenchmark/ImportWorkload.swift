import Foundation
import Lab

/// A directory to export, and a shell command that runs in it.
public struct ImportWorkload: Sendable {
  /// The directory in which Tools/lib/workloads.sh builds the workloads.
  public static let folder =
    ProcessInfo.processInfo.environment["P2PNFS_WORKLOADS"] ?? ".build-import"

  public var name: String
  /// The absolute path of the directory.
  public var root: String
  /// The command. Its output must be the same in any copy of the directory.
  public var command: String

  public init(name: String, root: String, command: String) {
    self.name = name
    self.root = URL(filePath: root).resolvingSymlinksInPath().path
    self.command = command
  }

  /// Loads a workload that Tools/lib/workloads.sh has built.
  /// - Throws: `LabError` if the workload has not been built.
  public init(named name: String) throws {
    let folder = Self.folder
    guard let command = try? String(contentsOfFile: "\(folder)/\(name)/command", encoding: .utf8)
    else { throw LabError("there is no workload \(name) in \(folder)") }
    self.init(name: name, root: "\(folder)/\(name)/tree", command: command)
  }

  /// Returns a script that runs the command in a directory, with the same environment everywhere.
  func script(in directory: String) -> String {
    func quoted(_ text: String) -> String { "'" + text.replacing("'", with: "'\\''") + "'" }
    return "cd \(quoted(directory)) && env -i PATH=/usr/local/bin:/usr/bin:/bin HOME=/nonexistent "
      + "/bin/sh -ec \(quoted(command))"
  }

  /// Builds an image of the directory, and returns a new directory that holds it as `image`.
  func makeImage(_ mode: ImportMode, on node: Node) async throws -> String {
    let folder = "\(node.network.directory)/\(name)-\(mode)"
    let words =
      mode == .squashfs
      ? ["mksquashfs", root, folder + "/new", "-comp", "lz4"]
      : ["mkfs.erofs", "-zlz4", folder + "/new", root]
    try await node.run(["mkdir", "-m", "755", folder])
    try await node.run(words, within: .seconds(1800))
    try await node.run(["chmod", "644", folder + "/new"])
    try await node.run(["mv", folder + "/new", folder + "/image"])
    return folder
  }
}

import Foundation
import Lab

/// A directory to export, and a shell command that runs in it.
public struct ImportWorkload: Sendable {
  /// The directory in which Tools/lib/workloads.sh builds the workloads.
  public static let folder =
    ProcessInfo.processInfo.environment["P2PNFS_WORKLOADS"] ?? ".build-import"

  /// A word in a workload's file `options`.
  public enum Option: String, Sendable {
    /// The command runs as an ordinary user, who is in the group 4200.
    case user
    /// The export has `serve.private`.
    case `private`
    /// The export is writable. It is the parent of the directory, and also holds an empty directory
    /// `home` in which every user may create files.
    case writable
    /// Each mode starts with a new copy of the directory, in which the command has never run.
    case fresh
    /// After the stage `first`, the server gives all files and directories a new atime and ctime.
    /// A new mtime would also make Python read sources that no node has needed before.
    case touched
    /// All nodes but the last run the stage `first` at once. The last is the additional node, and
    /// starts when their files have settled.
    case crowd
    /// In `Tools/bench assess`, all nodes run the command three times, each on a new mount.
    case epochs
  }

  /// What a job writes beside its program: a log while that runs, and results at the end. The
  /// number of writes is fixed, so that their cost can be measured without the program.
  private static func writing(around command: String) -> String {
    """
    job=$(mktemp -d ../home/XXXXXX)
    for line in $(seq 20); do echo $line >>$job/log; sleep 0.5; done &
    (
    \(command)
    )
    wait $!
    seq 150000 >$job/new; sync $job/new; mv $job/new $job/results; stat -c %s $job/log $job/results
    """
  }

  public var name: String
  /// The absolute path of the directory.
  public var root: String
  /// The command. Its output must be the same in any copy of the directory.
  public var command: String
  var options: Set<Option> = []
  /// A directory that is copied to each node. The command finds it in `$LOCAL`.
  var local: String?
  /// A command that the first node runs after the stage `first`, until the last stage has ended. It
  /// must create /tmp/ready, and end when that file is gone.
  var companion: String?
  /// The part of the command that only writes, if its cost is to be left out.
  var writes: String?

  /// The exported directory, unless the mode is an image.
  public var exported: String {
    options.contains(.writable) ? URL(filePath: root).deletingLastPathComponent().path : root
  }

  public init(name: String, root: String, command: String) {
    self.name = name
    self.root = URL(filePath: root).resolvingSymlinksInPath().path
    self.command = command
  }

  /// Loads a workload that Tools/lib/workloads.sh has built. If the name ends in `+writes`, the
  /// command also writes a log and results to the export.
  /// - Throws: `LabError` if the workload has not been built or has an unknown option.
  public init(named name: String) throws {
    let folder = Self.folder + "/" + name.replacing(/\+writes$/, with: "")
    guard let command = try? String(contentsOfFile: folder + "/command", encoding: .utf8)
    else { throw LabError("there is no workload \(name) in \(Self.folder)") }
    self.init(name: name, root: folder + "/tree", command: command)
    let words = (try? String(contentsOfFile: folder + "/options", encoding: .utf8)) ?? ""
    for word in words.split(whereSeparator: \.isWhitespace) {
      guard let option = Option(rawValue: String(word)) else {
        throw LabError("the workload \(name) has the unknown option \(word)")
      }
      options.insert(option)
    }
    if FileManager.default.fileExists(atPath: folder + "/local") {
      local = URL(filePath: folder + "/local").path
    }
    companion = try? String(contentsOfFile: folder + "/companion", encoding: .utf8)
    guard name.hasSuffix("+writes") else { return }
    options.insert(.writable)
    self.command = Self.writing(around: command)
    writes = Self.writing(around: "true")
  }

  /// Returns a script that runs the command, with the same environment everywhere.
  /// - Parameters:
  ///   - export: where the machine has the exported directory.
  ///   - local: where it has ``local``.
  func script(in export: String, local: String?) -> String {
    func quoted(_ text: String) -> String { "'" + text.replacing("'", with: "'\\''") + "'" }
    return "cd \(quoted(export + root.dropFirst(exported.count))) && "
      + "env -i PATH=/usr/local/bin:/usr/bin:/bin HOME=/nonexistent "
      + (local.map { "LOCAL=\(quoted($0)) " } ?? "") + "/bin/sh -ec \(quoted(command))"
  }

  /// Returns the workload for one run: with its own copy of the directory if it needs one, and with
  /// an empty directory `home` if it is writable.
  func prepared(on node: Node) async throws -> ImportWorkload {
    var copy = self
    if options.contains(.fresh) {
      copy.root = node.network.directory + "/fresh/tree"
      let script = "rm -rf ${1%/*}; mkdir -m 755 ${1%/*}; cp -a \"$0\" $1"
      try await node.run(["sh", "-ec", script, root, copy.root], within: .seconds(1800))
    }
    guard options.contains(.writable) else { return copy }
    try await node.run(["rm", "-rf", copy.exported + "/home"], within: .seconds(300))
    try await node.run(["mkdir", "-m", "1777", copy.exported + "/home"])
    return copy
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

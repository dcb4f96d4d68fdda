import Foundation
import Lab

/// A directory to export, and the shell commands that clients run in it.
struct Workload: Sendable {
  /// The directory in which Tools/lib/workloads.sh builds the workloads.
  static let folder: String =
    ProcessInfo.processInfo.environment["P2PNFS_WORKLOADS"] ?? ".build-import"

  /// A word in a workload's file `options`.
  enum Option: String, Sendable {
    /// The command runs as an ordinary user, who is in the group 4200.
    case user
    /// The export has `serve.private`.
    case `private`
    /// The export is writable.
    case writable
    /// The commands run in a new copy of the directory, in which they have never run.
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

  /// A command whose output must be the same on a client as on the server.
  ///
  /// `$RUN_NAME` distinguishes it from the job's other stages and nodes. On a client, `$RUN_NODE`
  /// is the index of the node, and `$RUN_EPOCH` the number of the epoch.
  struct Job: Sendable {
    var name: String
    var command: String
    /// The command that gives the expected output on the server, if that is another one.
    var reference: String?
  }

  /// One repetition of the stage `together`.
  struct Epoch: Sendable {
    /// The indices of the nodes that run it, or nil for all.
    var nodes: Range<Int>?
    /// A script that the server runs before it.
    var preparation: String?
  }

  /// What the figures of a run include.
  enum Timing: Sendable {
    /// The time is from the start of the mount to the end of the command. The counts include the
    /// mount and the unmount.
    case withMount
    /// The counts are the same, but the command reports its own time. The last line of its standard
    /// error has the seconds, which the number of bytes that it has read may follow.
    case reported
    /// The command reports its time in the same way, and CPU times and bytes cover only the
    /// command. Requests also include the unmount, which returns the delegations. Each job first
    /// runs once without being measured, so that the clients have its programs in memory.
    case commandAlone
  }

  var name: String
  /// The absolute path of the directory.
  var root: String
  /// The jobs, which run one after the other at the same server.
  var jobs: [Job]
  var options: Set<Option> = []
  var timing: Timing = .withMount
  /// What the stage `together` consists of.
  var epochs: [Epoch] = [Epoch()]
  /// Whether the nodes divide a job between them. They print numbers, whose sums must be the
  /// numbers that the server prints.
  var isDivided: Bool = false

  /// Whether the export is the parent of the directory, and also holds an empty directory `home`
  /// in which every user may create files.
  var hasHome: Bool = false
  /// A directory that is copied to each node. The commands find it in `$LOCAL`.
  var local: String?
  /// Options to add to `vers=4.2`, and to `ro` unless the export is writable.
  var mountOptions: String?
  /// The `read_ahead_kb` of the clients' mounts, or nil for the kernel's.
  var readAheadKiB: Int?
  /// A program that runs on the node, instead of a command in a Linux client. It also gets the
  /// server's address, the mode and the node's name as arguments, and prints its time in seconds.
  var userspaceClient: [String]?

  /// A script that the server runs before it starts. `$RUN_NAMES` has `JOB.RUN_NAME` for each run
  /// to come. If the script prints anything, the runs wait until its files have settled.
  var preparation: String?
  /// A script that the server runs after the last job, to check what the jobs have written.
  var verification: String?
  /// Whether one copy of the directory serves all modes and rounds, because the jobs do not change
  /// it or the two scripts restore it.
  var isReusable: Bool = false
  /// A command that the first node runs after the stage `first`, until the last stage has ended. It
  /// must create /tmp/ready, and end when that file is gone.
  var companion: String?

  /// The exported directory, unless the mode is an image.
  var exported: String { hasHome ? URL(filePath: root).deletingLastPathComponent().path : root }

  /// Creates a workload with one job, which has the same name.
  init(name: String, root: String, command: String, reference: String? = nil) {
    self.name = name
    self.root = URL(filePath: root).resolvingSymlinksInPath().path
    jobs = [Job(name: name, command: command, reference: reference)]
  }

  /// Loads a workload that Tools/lib/workloads.sh has built.
  /// - Throws: `LabError` if the workload has not been built or has an unknown option.
  init(named name: String) throws {
    let folder: String = Self.folder + "/" + name
    func text(of file: String) -> String? {
      try? String(contentsOfFile: folder + "/" + file, encoding: .utf8)
    }
    guard let command = text(of: "command") else {
      throw LabError("there is no workload \(name) in \(Self.folder)")
    }
    self.init(name: name, root: folder + "/tree", command: command)
    for word in (text(of: "options") ?? "").split(whereSeparator: \.isWhitespace) {
      guard let option = Option(rawValue: String(word)) else {
        throw LabError("the workload \(name) has the unknown option \(word)")
      }
      options.insert(option)
    }
    if FileManager.default.fileExists(atPath: folder + "/local") {
      local = URL(filePath: folder + "/local").path
    }
    companion = text(of: "companion")
    hasHome = options.contains(.writable)
  }

  /// Returns a script that runs a command in the directory, with the same environment everywhere.
  /// - Parameters:
  ///   - export: where the machine has the exported directory.
  ///   - local: where it has ``local``.
  func script(
    _ command: String, in export: String, local: String?, variables: [String: String] = [:]
  ) -> String {
    func quoted(_ text: String) -> String { "'" + text.replacing("'", with: "'\\''") + "'" }
    var environment: [String: String] = variables
    environment["PATH"] = "/usr/local/bin:/usr/bin:/bin"
    environment["HOME"] = "/nonexistent"
    environment["LOCAL"] = local
    let settings: [String] = environment.map { "\($0.key)=\(quoted($0.value))" }.sorted()
    return "cd \(quoted(export + root.dropFirst(exported.count))) && "
      + "env -i \(settings.joined(separator: " ")) /bin/sh -ec \(quoted(command))"
  }
}

import Exports
import Glibc
import Telemetry

extension Problem.Kind {
  static let stateRestored = Self(
    "state_restored",
    summary: "state_dir was empty, so the MDS has taken its secrets from their copy",
    remedy: "if the copy is from a backup, repeat the revocations that are newer than that; "
      + "restart the MDS to end this notice")
  static let secretsNotCopied = Self(
    "secrets_not_copied", summary: "mds.secrets and state_dir hold different secrets",
    remedy: "to use those of mds.secrets, delete ca.pem and filehandle.key in state_dir; to keep "
      + "those of state_dir, delete them in mds.secrets; then restart the MDS")
}

/// A copy of the secrets without which peers and mounts do not recognize a rebuilt server.
///
/// It is a directory beside the configuration, so that a site backs it up with that. It is used
/// only if it exists, which the systemd unit ensures.
struct ServerSecrets {
  private static let names = ["ca.pem", "filehandle.key"]

  private let directory: String
  private let stateDirectory: String
  private let problems: ProblemTracker
  private var copy: DirectoryStateStore { DirectoryStateStore(directory: directory) }
  private var state: DirectoryStateStore { DirectoryStateStore(directory: stateDirectory) }

  init?(directory: String?, stateDirectory: String, problems: ProblemTracker) {
    guard let directory, access(directory, F_OK) == 0 else { return nil }
    self.directory = directory
    self.stateDirectory = stateDirectory
    self.problems = problems
  }

  /// Puts the secrets back if `state_dir` has none. It blocks.
  /// - Throws: if the copy cannot be read, because new secrets would lock out all peers.
  func restore() throws {
    // The tree explains a failure.
    guard mkdir(stateDirectory, 0o700) == 0 || access(stateDirectory + "/.", W_OK) == 0 else {
      return
    }
    guard try Self.names.allSatisfy({ try state.read($0) == nil }) else { return }
    for name in Self.names {
      guard let bytes = try copy.read(name) else { continue }
      try state.replace(name, with: bytes)
      problems.report(Problem(.stateRestored, subject: directory), for: .seconds(Int32.max))
    }
  }

  /// Copies the secrets that have no copy, and reports those that differ from theirs. It blocks.
  /// - Returns: the copy, in which `NodeAuthority` may keep its table; nil if it has other secrets.
  func save() -> DirectoryStateStore? {
    var failures: [String] = []
    for name in Self.names {
      do {
        guard let bytes = try state.read(name) else { continue }
        let known = try copy.read(name)
        if known == nil { try copy.replace(name, with: bytes) }
        if known ?? bytes != bytes { failures.append("\(name) differs") }
      } catch {
        failures.append("\(error)")
      }
    }
    guard !failures.isEmpty else { return copy }
    problems.report(
      Problem(.secretsNotCopied, subject: directory, detail: failures.joined(separator: "; ")),
      for: .seconds(Int32.max))
    return nil
  }
}

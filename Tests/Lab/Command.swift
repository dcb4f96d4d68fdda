import Foundation
import Glibc
import Subprocess

/// A program to start, with its arguments and network namespace.
struct Command {
  var arguments: [String]
  /// A name under /run/netns; nil for the caller's own namespace.
  var namespace: String?
  /// Variables that are added to this program's environment.
  var environment: [Environment.Key: String?] = [:]

  init(_ arguments: [String], in namespace: String? = nil) {
    self.arguments = arguments
    self.namespace = namespace
  }

  /// Returns the full path of a program, searching PATH, /usr/sbin and /sbin.
  static func locate(_ program: String) -> String? {
    if program.contains("/") { return access(program, X_OK) == 0 ? program : nil }
    let path = ProcessInfo.processInfo.environment["PATH"] ?? "/usr/bin:/bin"
    let folders = path.split(separator: ":").map(String.init) + ["/usr/sbin", "/sbin"]
    return folders.map { $0 + "/" + program }.first { access($0, X_OK) == 0 }
  }

  /// Returns the configuration that starts the program as the leader of a new session.
  /// - Throws: ``LabError`` if the program is missing.
  func configuration() throws -> Subprocess.Configuration {
    var words = arguments
    if let namespace {
      // nsenter execs the program without forking, so the process ID is the program's.
      words = ["nsenter", "--net=/run/netns/\(namespace)", "--"] + words
    }
    guard let name = words.first, let program = Command.locate(name) else {
      throw LabError("\(words.first ?? "an empty command") is not installed")
    }
    var options = PlatformOptions()
    options.createSession = true
    return Subprocess.Configuration(
      executable: .path(.init(program)),
      arguments: Arguments(executablePathOverride: name, remainingValues: Array(words.dropFirst())),
      environment: .inherit.updating(environment), platformOptions: options)
  }

  /// Runs the program to its end, and then kills the rest of its process group. Cancelling the
  /// task kills the program, and so does the end of this program.
  /// - Parameter started: called with the process ID.
  /// - Throws: ``LabError`` if the program is missing or cannot be started.
  func run<Output: ErrorOutputProtocol>(
    input: some InputProtocol, output: Output, started: (pid_t) -> Void = { _ in }
  ) async throws -> ExecutionResult<Void, Output, Output> {
    var group: pid_t?
    defer {
      if let group {
        // The kernel does not reuse the ID while the group has members.
        kill(-group, SIGKILL)
        Reaper.shared.forget(.process, "\(group)")
      }
    }
    do {
      return try await Subprocess.run(configuration(), input: input, output: output, error: output)
      {
        group = $0.processIdentifier.value
        Reaper.shared.watch(.process, "\($0.processIdentifier.value)")
        started($0.processIdentifier.value)
      }
    } catch let error as SubprocessError {
      throw LabError("\(arguments.joined(separator: " ")): \(error)")
    }
  }
}

import Glibc
import Subprocess

/// Runs the programs of Wireshark.
enum Wireshark {
  private static let errorLimitBytes = 1 << 20

  /// Each program has its own process group, so that Ctrl-C ends only the capture.
  private static var options: PlatformOptions {
    var options = PlatformOptions()
    options.processGroupID = 0
    return options
  }

  /// Returns the output of a program that succeeds.
  static func output(of program: String, _ arguments: [String], input: [UInt8], limitBytes: Int)
    async throws(AssessmentError) -> [UInt8]
  {
    do {
      let result = try await run(
        .name(program), arguments: Arguments(arguments), platformOptions: options,
        input: .array(input), output: .bytes(limit: limitBytes),
        error: .string(limit: errorLimitBytes))
      guard result.terminationStatus.isSuccess else {
        throw failure(of: program, result.terminationStatus, result.standardError)
      }
      return result.standardOutput
    } catch {
      throw explained(error, program)
    }
  }

  /// Calls `body` with the process ID and the output of a running program.
  /// - Returns: the program's complaint if it has failed.
  static func stream(
    _ program: String, _ arguments: [String],
    _ body: (pid_t, SubprocessOutputSequence) async throws -> Void
  ) async throws(AssessmentError) -> AssessmentError? {
    do {
      let result = try await run(
        .name(program), arguments: Arguments(arguments), platformOptions: options,
        input: .currentStandardInput, output: .sequence, error: .string(limit: errorLimitBytes)
      ) { try await body($0.processIdentifier.value, $0.standardOutput) }
      return result.terminationStatus.isSuccess
        ? nil : failure(of: program, result.terminationStatus, result.standardError)
    } catch {
      throw explained(error, program)
    }
  }

  private static func failure(of program: String, _ status: TerminationStatus, _ messages: String)
    -> AssessmentError
  {
    if program == "dumpcap", messages.contains("permission") {
      return AssessmentError("capturing needs root. Run this with sudo, or pass capture files.")
    }
    let lines = messages.split(separator: "\n").filter {
      !$0.hasPrefix("Running as user") && !$0.hasPrefix("Capturing on")
    }
    return AssessmentError(
      lines.isEmpty ? "\(program) has failed: \(status)" : lines.prefix(8).joined(separator: "\n"))
  }

  private static func explained(_ error: any Error, _ program: String) -> AssessmentError {
    if let error = error as? AssessmentError { return error }
    guard (error as? SubprocessError)?.code == .executableNotFound else {
      return AssessmentError("cannot run \(program): \(error)")
    }
    return AssessmentError(
      "\(program) is not installed. Install the package tshark (Debian) or wireshark-cli (RHEL).")
  }
}

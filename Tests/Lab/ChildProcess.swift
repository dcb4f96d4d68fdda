import Glibc
import Subprocess

/// A child process and its process group. The whole group is killed when this object is released or
/// this program exits.
public final class ChildProcess: Sendable {
  /// How a process ended.
  public enum Exit: Sendable, Equatable, CustomStringConvertible {
    case code(Int32)
    case signal(Int32)

    fileprivate init(_ status: TerminationStatus) {
      switch status {
      case .exited(let code): self = .code(code)
      case .signaled(let signal): self = .signal(signal)
      }
    }

    public var description: String {
      switch self {
      case .code(let code): "exit status \(code)"
      case .signal(let signal): "signal \(signal)"
      }
    }
  }

  /// The process ID, which is also the process group ID and session ID.
  public let pid: pid_t

  private let ended: Eventual<Exit>

  /// Starts a program.
  /// - Parameters:
  ///   - log: the file to which its standard output and standard error are appended. It is created
  ///     world-readable if it does not exist.
  ///   - input: its standard input, which the caller closes; by default /dev/null.
  /// - Throws: ``LabError`` if it cannot be started.
  init(_ command: Command, log path: String, input: Int32? = nil) async throws {
    let log = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
    guard log >= 0 else { throw LabError("\(path) cannot be written") }
    let null = open("/dev/null", O_RDWR | O_CLOEXEC)
    defer { for descriptor in [log, null] { close(descriptor) } }
    let ended = Eventual<Exit>()
    self.ended = ended
    pid = try await withCheckedThrowingContinuation {
      (start: CheckedContinuation<pid_t, any Error>) in
      Task.detached {
        var hasStarted = false
        do {
          let result = try await command.run(
            input: .fileDescriptor(
              .init(rawValue: input ?? null), closeAfterSpawningProcess: false),
            output: .fileDescriptor(.init(rawValue: log), closeAfterSpawningProcess: false)
          ) {
            hasStarted = true
            start.resume(returning: $0)
          }
          ended.resolve(Exit(result.terminationStatus))
        } catch {
          if hasStarted { ended.resolve(.signal(SIGKILL)) } else { start.resume(throwing: error) }
        }
      }
    }
  }

  deinit { send(SIGKILL, toGroup: true) }

  /// Whether the process is still running.
  public var isRunning: Bool { ended.current == nil }

  /// Waits for the process to exit. Returns nil if it is still running after `limit`.
  public func exit(within limit: Duration) async -> Exit? { await ended.value(within: limit) }

  /// Sends a signal to the process or its group. Does nothing if the process has exited.
  public func send(_ signal: Int32, toGroup: Bool = false) {
    if isRunning { Glibc.kill(toGroup ? -pid : pid, signal) }
  }

  /// Sends SIGTERM, then SIGKILL to the group if the process has not exited within `grace`.
  @discardableResult
  public func end(grace: Duration = .seconds(5)) async -> Exit? {
    send(SIGTERM)
    if let exit = await exit(within: grace) { return exit }
    send(SIGKILL, toGroup: true)
    return await exit(within: .seconds(10))
  }

  /// The exit status and output of a finished program.
  struct Output {
    var exit: Exit
    var output: [UInt8]
    var error: [UInt8]
  }

  /// Runs a program to completion and collects its output.
  /// - Throws: ``LabError`` if it cannot be started or runs longer than `limit`.
  static func run(
    _ arguments: [String], in namespace: String? = nil, within limit: Duration = .seconds(30)
  ) async throws -> Output {
    var command = Command(arguments, in: namespace)
    // As in a guest, keep sort order and messages independent of the caller's locale.
    command.environment = ["LC_ALL": "C.UTF-8"]
    let finished = Eventual<Result<Output, any Error>>()
    // The task is unstructured, because a killed program may stay blocked in the kernel.
    let task = Task.detached { [command] in
      do {
        let result = try await command.run(input: .none, output: .bytes(limit: .max))
        let exit = Exit(result.terminationStatus)
        finished.resolve(
          .success(Output(exit: exit, output: result.standardOutput, error: result.standardError)))
      } catch {
        finished.resolve(.failure(error))
      }
    }
    guard let result = await finished.value(within: limit) else {
      task.cancel()
      throw LabError("\(arguments.joined(separator: " ")): still running after \(limit)")
    }
    return try result.get()
  }

  /// Runs a program that has to succeed.
  /// - Returns: its standard output as text.
  /// - Throws: ``LabError`` with its standard error if its exit status is not 0.
  @discardableResult
  public static func check(
    _ arguments: [String], in namespace: String? = nil, within limit: Duration = .seconds(30)
  ) async throws -> String {
    let result = try await run(arguments, in: namespace, within: limit)
    guard result.exit == .code(0) else {
      throw LabError(
        "\(arguments.joined(separator: " ")): \(result.exit)",
        logTail: String(decoding: result.error.suffix(4000), as: UTF8.self))
    }
    return String(decoding: result.output, as: UTF8.self)
  }
}

import FoundationEssentials
import Glibc

/// An archive of diagnostic files from which secrets have been removed.
public struct SupportBundle: Sendable {
  /// One file of the archive.
  public struct Item: Sendable {
    /// The file's name, without a directory.
    public let name: String
    /// The contents before redaction, at most ``SupportBundle/itemLimitBytes``.
    public let bytes: [UInt8]
    /// Why the contents are missing or incomplete; nil if they are complete.
    public let failure: String?

    /// Creates an item. Contents above the limit are truncated.
    public init(_ name: String, _ bytes: [UInt8] = [], failure: String? = nil) {
      let limit = SupportBundle.itemLimitBytes
      self.name = name
      self.bytes = Array(bytes.prefix(limit))
      self.failure = bytes.count > limit ? "truncated to \(limit >> 20) MiB" : failure
    }
  }

  /// The archive could not be written.
  public struct Failure: Error, CustomStringConvertible {
    /// The cause and the remedy.
    public let description: String
  }

  /// The maximum size of one file.
  public static let itemLimitBytes = 8 << 20

  private let items: [Item]
  private let redactor: Redactor

  /// Creates a bundle whose items all pass through `redactor` when they are written.
  public init(_ items: [Item], redactor: Redactor) {
    self.items = items.sorted { $0.name < $1.name }
    self.redactor = redactor
  }

  /// One line for each item that is missing or incomplete. The archive has it as `missing.txt`.
  public var missing: String {
    items.compactMap { item in item.failure.map { "\(item.name): \($0)\n" } }.joined()
  }

  /// Writes a gzip-compressed tar file with mode 0600, using the `tar` program.
  /// - Parameter folder: the name of the archive's only directory.
  /// - Throws: if `path` exists, or it or the temporary directory cannot be written.
  public func write(to path: String, folder: String) async throws {
    let files = FileManager.default
    let staging = files.temporaryDirectory.path + "/p2pnfs-" + UUID().uuidString
    let advice = "set TMPDIR to a writable directory with free space"
    guard mkdir(staging, 0o700) == 0, mkdir(staging + "/" + folder, 0o700) == 0 else {
      throw Failure(description: "\(staging): \(String(cString: strerror(errno))); \(advice)")
    }
    defer { try? files.removeItem(atPath: staging) }
    for item in items + [Item("missing.txt", Array(missing.utf8))] {
      if item.bytes.isEmpty, item.failure != nil { continue }
      let file = "\(staging)/\(folder)/\(item.name)"
      guard files.createFile(atPath: file, contents: Data(redactor.redact(item.bytes))) else {
        throw Failure(description: "cannot write \(file); \(advice)")
      }
    }
    let archive = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard archive >= 0 else {
      throw Failure(
        description: "\(path): \(String(cString: strerror(errno))); choose another with --output")
    }
    close(archive)
    let absolute = path.hasPrefix("/") ? path : files.currentDirectoryPath + "/" + path
    let tar = await Item.output(
      "tar", of: ["tar", "-czf", absolute, "-C", staging, folder], within: .seconds(120))
    guard let failure = tar.failure else { return }
    unlink(path)
    throw Failure(
      description: "cannot write \(path): \(failure); check the free space, and that tar and gzip "
        + "are installed\n" + String(decoding: tar.bytes, as: UTF8.self))
  }
}

extension SupportBundle.Item {
  /// Runs a program and collects its standard output and error. A program that exceeds the time or
  /// size limit is killed but not awaited, because it may be blocked on a hung mount.
  /// - Parameter accepted: the exit statuses with which the output is complete.
  public static func output(
    _ name: String, of command: [String], within timeout: Duration, accepted: Set<Int32> = [0]
  ) async -> Self {
    let program = command.first ?? ""
    guard let (pid, descriptor) = spawn(command) else {
      return Self(name, failure: "cannot run \(program): \(String(cString: strerror(errno)))")
    }
    defer { close(descriptor) }
    let deadline = ContinuousClock.now + timeout
    var bytes: [UInt8] = []
    let chunkBytes = 64 << 10
    var chunk = [UInt8](repeating: 0, count: chunkBytes)
    while ContinuousClock.now < deadline, bytes.count <= SupportBundle.itemLimitBytes {
      let count = recv(descriptor, &chunk, chunkBytes, Int32(MSG_DONTWAIT))
      var status: Int32 = 0
      if count > 0 {
        bytes += chunk[..<count]
      } else if count == 0, waitpid(pid, &status, WNOHANG) != 0 {
        let signalNumber: Int32 = status & 0x7f
        let code: Int32 = signalNumber == 0 ? status >> 8 : 128 + signalNumber
        let failure = "\(program) exited with status \(code)"
        return Self(name, bytes, failure: accepted.contains(code) ? nil : failure)
      } else {
        try? await Task.sleep(for: .milliseconds(20))
      }
    }
    kill(pid, SIGKILL)
    return Self(name, bytes, failure: "\(program) did not finish within \(timeout)")
  }

  /// Returns the process ID and a socket with its output, or nil with `errno` set.
  private static func spawn(_ command: [String]) -> (pid_t, Int32)? {
    var ends: [Int32] = [0, 0]
    let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
    guard socketpair(AF_UNIX, type, 0, &ends) == 0 else { return nil }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO)
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDERR_FILENO)
    let arguments: [UnsafeMutablePointer<CChar>?] = command.map { strdup($0) }
    let variables: [UnsafeMutablePointer<CChar>?] = ProcessInfo.processInfo.environment.map {
      strdup("\($0.key)=\($0.value)")
    }
    var pid: pid_t = 0
    let program: String = command.first ?? ""
    let code = posix_spawnp(&pid, program, &actions, nil, arguments + [nil], variables + [nil])
    for pointer in arguments + variables { free(pointer) }
    posix_spawn_file_actions_destroy(&actions)
    close(ends[1])
    if code == 0 { return (pid, ends[0]) }
    close(ends[0])
    errno = code
    return nil
  }
}

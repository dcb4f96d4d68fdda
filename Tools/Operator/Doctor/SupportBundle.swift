import FoundationEssentials
import Glibc
import Subprocess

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
    let (events, sink) = AsyncStream.makeStream(of: Event.self)
    // These tasks are unstructured, because a task group would wait for the program.
    let runner = Task {
      do {
        let status = try await Subprocess.run(
          program.contains("/") ? .path(.init(program)) : .name(program),
          arguments: Arguments(Array(command.dropFirst())), input: .none,
          output: .sequence, error: .combinedWithOutput
        ) { execution in
          for try await chunk in execution.standardOutput {
            sink.yield(.output(chunk.withUnsafeBytes { Array($0) }))
          }
        }.terminationStatus
        let code: Int32 =
          switch status {
          case .exited(let code): code
          case .signaled(let signal): 128 + signal
          }
        sink.yield(.end(accepted.contains(code) ? nil : "\(program) exited with status \(code)"))
      } catch {
        sink.yield(.end("cannot run \(program): \(error)"))
      }
    }
    let timer = Task {
      try? await Task.sleep(for: timeout)
      sink.finish()
    }
    defer {
      runner.cancel()
      timer.cancel()
    }
    var bytes: [UInt8] = []
    for await event in events {
      switch event {
      case .output(let chunk): bytes += chunk
      case .end(let failure): return Self(name, bytes, failure: failure)
      }
      if bytes.count > SupportBundle.itemLimitBytes { break }
    }
    return Self(name, bytes, failure: "\(program) did not finish within \(timeout)")
  }

  private enum Event {
    case output([UInt8])
    /// The program has ended. The value describes its failure.
    case end(String?)
  }
}

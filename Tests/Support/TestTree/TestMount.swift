import Foundation
import Glibc
import Testing

/// The file systems that a test export can be on.
enum FileSystemKind: String, CaseIterable, CustomTestStringConvertible {
  /// The file system of the temporary directory.
  case local
  case tmpfs
  /// Has coarse timestamps, and neither file handles nor extended attributes.
  case ramfs
  case ext4
  /// Has coarse timestamps.
  case ext3
  case xfs
  case btrfs

  var testDescription: String { rawValue }

  /// The file systems that this host can create and this process can mount, always including
  /// `local`.
  static let available = allCases.filter { kind in
    if kind == .local { return true }
    return (try? TreeFixture(on: kind)) != nil
  }

  /// The reason why tests cannot run on this file system, or nil if they can.
  var obstacle: String? {
    if Self.available.contains(self) { return nil }
    if geteuid() != 0 { return "only root mounts \(rawValue)" }
    let isMade = self != .tmpfs && self != .ramfs
    let folders = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"]
    let program = "mkfs.\(rawValue)"
    if isMade, !folders.contains(where: { access("\($0)/\(program)", X_OK) == 0 }) {
      return "there is no \(program)"
    }
    return "this process cannot mount \(rawValue)" + (isMade ? " from an image" : "")
  }

  /// The available file systems that have coarse timestamps.
  static let coarse = available.filter { [.ramfs, .ext3].contains($0) }
}

extension Trait where Self == ConditionTrait {
  /// Skips the test unless this process can act as other users.
  static var needsRoot: Self {
    .enabled(if: isRoot, "needs root, to mount or to act as other users")
  }

  /// Skips the test, with the reason, if the file system is unavailable.
  static func needs(_ kind: FileSystemKind) -> Self {
    .enabled(if: kind.obstacle == nil, Comment(rawValue: kind.obstacle ?? ""))
  }
}

/// A file system mounted on a directory of a fixture, until it is unmounted or released.
final class TestMount: Sendable {
  let path: String

  /// Mounts a file system, or returns nil if this process may not.
  init?(_ type: String, on path: String, options: String? = nil) {
    self.path = path
    guard mount(type, path, type, 0, options) == 0 else { return nil }
  }

  /// Creates and mounts a file system, or returns nil if the kernel, the mkfs program or the
  /// privileges for that are missing.
  convenience init?(_ kind: FileSystemKind, on path: String) {
    switch kind {
    case .local: return nil
    case .tmpfs, .ramfs: self.init(kind.rawValue, on: path)
    case .ext4, .ext3, .xfs, .btrfs: self.init(image: kind.rawValue, on: path)
    }
  }

  private init?(image kind: String, on path: String) {
    self.path = path
    let image = path + ".image"
    // The image is sparse. XFS needs this minimum size.
    guard FileManager.default.createFile(atPath: image, contents: nil),
      truncate(image, 400 << 20) == 0,
      let make = try? RunningProgram("mkfs." + kind, ["-q", image]), make.succeeds(),
      let mount = try? RunningProgram("mount", ["-o", "loop", image, path]), mount.succeeds()
    else { return nil }
    unlink(image)
  }

  func unmount() { umount2(path, Int32(MNT_DETACH)) }

  deinit { unmount() }
}

/// A child process that runs a local program.
struct RunningProgram {
  private let process = Process()
  private let input = Pipe()
  private let output = Pipe()

  /// - Parameter program: a path, or a name to look up in PATH.
  init(_ program: String, _ arguments: [String]) throws {
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = [program] + arguments
    process.environment = ["PATH": "/usr/sbin:/usr/bin:/sbin:/bin"]
    process.standardInput = input
    process.standardOutput = output
    process.standardError = FileHandle.nullDevice
    try process.run()
  }

  /// Sends the program a line and waits for output, which proves that it is running.
  func replies() throws -> Bool {
    try input.fileHandleForWriting.write(contentsOf: Data("?\n".utf8))
    return try output.fileHandleForReading.read(upToCount: 1)?.isEmpty == false
  }

  /// Waits for the program to exit, and returns whether it succeeded.
  func succeeds() -> Bool {
    process.waitUntilExit()
    return process.terminationStatus == 0
  }

  func stop() {
    // SIGTERM may be blocked, because a child inherits the signal mask of the thread that started
    // it.
    kill(process.processIdentifier, SIGKILL)
    process.waitUntilExit()
  }
}

import CMount
import Dispatch
import Glibc
import NodeIdentity
import Subprocess
import Support

/// A private place where mounts are prepared, so that all that can block happens before or after a
/// path is closed to programs.
final class Stage {
  /// The time for a server to reply to a mount.
  static let patienceSeconds = 20
  private static let parent = AdoptionFiles.directory + "/stage"

  private let root = "\(parent)/\(UInt64.random(in: 0...(.max)))"
  private var count = 0

  init() throws {
    if !KernelMount.all(of: "self").contains(where: { $0.entry.directory == Self.parent }) {
      try LocalHost.makeDirectory(Self.parent, mode: 0o700)
      try Self.mount(Self.parent, on: Self.parent, CMOUNT_BIND)
      // Linux moves no mount out of a shared one.
      try Self.mount("", on: Self.parent, CMOUNT_PRIVATE)
    }
    try LocalHost.makeDirectory(root, mode: 0o700)
    try Self.mount("stage", on: root, 0, type: "tmpfs")
  }

  /// The last unmount of a file system waits for its server, which may be down.
  deinit {
    DispatchQueue(label: "p2pnfs.Stage").async { [root] in
      _ = cmount_unmount(root, Int32(CMOUNT_DETACH))
      rmdir(root)
    }
  }

  /// Removes what a process has left behind that was killed. No other one may be using a stage.
  static func clear() {
    _ = TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }.run {
      cmount_unmount(parent, Int32(CMOUNT_DETACH))
    }
    for name in (try? LocalHost.names(in: parent)) ?? [] { rmdir("\(parent)/\(name)") }
  }

  /// Returns a new empty directory.
  func place() throws -> String {
    count += 1
    try LocalHost.makeDirectory("\(root)/\(count)")
    return "\(root)/\(count)"
  }

  /// Mounts a copy of what is mounted at a path, with all that is below it.
  static func copy(_ path: String, to target: String) throws {
    try mount(path, on: target, CMOUNT_BIND | CMOUNT_RECURSIVE)
    // What later happens to the original must not happen to the copy.
    try mount("", on: target, CMOUNT_PRIVATE | CMOUNT_RECURSIVE)
  }

  static func move(_ path: String, to target: String) throws {
    try mount(path, on: target, CMOUNT_MOVE)
  }

  static func mount(_ source: String, on target: String, _ flags: Int, type: String = "") throws {
    let result: Int32 = cmount_mount(source, target, type, UInt(flags), "")
    guard result == 0 else { throw SetupError.system("mount on", target, code: -result) }
  }

  /// Mounts a line from the peer or, with the system's own helper, from the filer.
  static func mount(_ line: MountEntry, on target: String, by route: Route) async throws {
    let options: String = line.options(without: "bg", "retry", "addr", "mountaddr", "clientaddr")
    let words: [String] =
      route == .peer
      ? ["mount", "-i", "--no-canonicalize", "-t", "nfs4", line.source, target, "-o", line.options]
      : [MountHelper.original("mount." + line.type), line.source, target, "-n", "-s", "-o"]
        + [options + ",retry=0"]
    // An automounter admits only its own process group while it waits for a mount.
    let limit: [String] = ["--foreground", "-s", "KILL", "\(patienceSeconds)"]
    let result = try await Subprocess.run(
      .name("timeout"), arguments: Arguments(limit + words), output: .discarded,
      error: .string(limit: 65_536))
    guard !result.terminationStatus.isSuccess else { return }
    let text: String? = result.standardError
    let reason: Substring = text?.split(separator: "\n").first ?? "its server does not reply"
    throw SetupError(
      "cannot mount \(line.source) from \(route == .peer ? "the peer" : "the filer"): \(reason)")
  }

  /// Makes the kernel write the dirty pages of a mount's file system, and forget its cached names
  /// and attributes. Another mount may have kept those alive since this route was last used.
  static func refresh(_ path: String) throws {
    let calls = TimedBlockingCalls(timeLimit: .seconds(patienceSeconds)) { _ in }
    let result: Int32 = calls.run { cmount_refresh(path) } ?? -ETIMEDOUT
    guard result == 0 else { throw SetupError.system("refresh", "a mount", code: -result) }
  }

  /// Whether the kernel has pages of a file system that it has not written; nil if it does not say.
  static func hasDirtyPages(_ device: String) -> Bool? {
    guard let text = try? PrivateFile.read("/sys/kernel/debug/bdi/\(device)/stats") else {
      return nil
    }
    return text.contains(#/Bdi(Writeback|Reclaimable): +[1-9]/#)
  }
}

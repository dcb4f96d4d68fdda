import CMount
import Glibc
import NodeIdentity
import Subprocess
import Support
import Synchronization

/// A private place where mounts are prepared, so that all that can block happens before or after a
/// path is closed to programs.
final class Stage {
  /// The time for a server to reply to a mount.
  static let patienceSeconds = 20
  private static let parent = AdoptionFiles.directory + "/stage"
  private static let blocked = Mutex<[String: TimedBlockingCalls]>([:])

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
    _ = Self.limited(root, seconds: 1) { [root] in cmount_unmount(root, Int32(CMOUNT_DETACH)) }
    rmdir(root)
  }

  /// Removes what a process has left behind that was killed. No other one may be using a stage.
  static func clear() {
    _ = limited(parent, seconds: 1) { cmount_unmount(parent, Int32(CMOUNT_DETACH)) }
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
    let result: Int32 =
      limited(path, seconds: patienceSeconds) { cmount_refresh(path) } ?? -ETIMEDOUT
    guard result == 0 else { throw SetupError.system("refresh", "a mount", code: -result) }
  }

  /// Writes the data that a closed memory mapping has left in a mount's file system.
  /// - Returns: false if its server does not take that in time.
  static func writeBack(_ path: String, of mount: KernelMount, seconds: Int) -> Bool {
    limited(mount.device, seconds: seconds) { cmount_write_back(path) } == 0
  }

  /// Whether a path can be looked up now. It cannot if it leads through a mount that hangs.
  static func isReachable(_ path: String) -> Bool {
    limited(path, seconds: 2) {
      var byte: CChar = 0
      return Int32(readlink(path, &byte, 1))
    } != nil
  }

  /// Runs a call that may block for good, unless an earlier one with the same key still does.
  private static func limited(_ key: String, seconds: Int, _ call: @escaping @Sendable () -> Int32)
    -> Int32?
  {
    let isFree: Bool = blocked.withLock { blocked in
      blocked = blocked.filter(\.value.areOff)
      return blocked[key] == nil
    }
    guard isFree else { return nil }
    let calls = TimedBlockingCalls(timeLimit: .seconds(seconds)) { _ in }
    let result: Int32? = calls.run(call)
    if result == nil { blocked.withLock { $0[key] = calls } }
    return result
  }
}

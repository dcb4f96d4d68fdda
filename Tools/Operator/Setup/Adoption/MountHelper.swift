import AdminAPI
import CMount
import FoundationEssentials
import Glibc
import NodeIdentity
import Settings
import Subprocess
import Support
import Terminal

/// Takes the place of mount.nfs, through which fstab, systemd and autofs all make their mounts.
///
/// The site's files thus stay as they are, wherever they come from. A mount of another server, and
/// any mount for which this type is not sure, goes to the system's own helper.
public enum MountHelper {
  private static let names = ["mount.nfs", "mount.nfs4", "umount.nfs", "umount.nfs4"]
  private static let marker = "# p2pnfs has moved the system's helper"
  /// The system's helper chooses what to do by its name, so it keeps that in another directory.
  private static var home: String { LocalHost.canonical("/sbin").parentPath + "/lib/p2pnfs-direct" }
  private static var path: String { LocalHost.canonical("/sbin") + "/mount.nfs" }

  static func original(_ name: String) -> String {
    isInstalled ? "\(home)/\(name)" : "/sbin/\(name)"
  }

  static var isInstalled: Bool {
    guard let size = LocalHost.status(of: path)?.st_size, size < 4096 else { return false }
    return ((try? PrivateFile.read(path)) ?? "").contains(marker)
  }

  /// Puts the script in place. An upgrade of an RPM replaces it, so the service calls this often.
  static func install() async throws {
    guard !isInstalled, LocalHost.exists(path) else { return }
    try LocalHost.makeDirectory(home)
    for name in names.dropFirst() { symlink("mount.nfs", "\(home)/\(name)") }
    try await divert("--add")
    let program: String = LocalHost.canonical("/proc/self/exe").replacing(" (deleted)", with: "")
    let script: String = """
      #!/bin/sh
      \(marker) to \(home). 'p2pnfs leave' moves it back.
      if [ -w \(AdoptionFiles.directory)/policy ] && [ -x \(program.shellWord) ]; then
        exec \(program.shellWord) mount-helper -- "${0##*/}" "$@"
      fi
      exec "\(home)/${0##*/}" "$@"

      """
    try await replace("\(home)/mount.nfs", withCopyOf: path)
    try PrivateFile.write(script, to: path + ".p2pnfs")
    guard chmod(path + ".p2pnfs", 0o755) == 0, rename(path + ".p2pnfs", path) == 0 else {
      throw SetupError.system("replace", path)
    }
  }

  static func uninstall() async throws {
    guard LocalHost.exists(home) else { return }
    if isInstalled { try await replace(path, withCopyOf: "\(home)/mount.nfs") }
    try await divert("--remove")
    for name in names { unlink("\(home)/\(name)") }
    rmdir(home)
  }

  /// Keeps the mode, the times and the security label, and leaves no moment without a helper.
  private static func replace(_ target: String, withCopyOf source: String) async throws {
    let script: String = #"cp -a "$0" "$1.p2pnfs" && mv "$1.p2pnfs" "$1""#
    guard try await LocalHost.run("sh", ["-c", script, source, target]) else {
      throw SetupError("cannot replace \(target); adoption needs a writable \(target.parentPath)")
    }
  }

  /// Makes dpkg upgrade the helper in its new place. Debian 13 has moved it to /usr/sbin.
  private static func divert(_ action: String) async throws {
    guard LocalHost.exists("/usr/bin/dpkg-divert") else { return }
    let script: String = """
      file=$(dpkg-query -L nfs-common 2>/dev/null | grep -x '\\(/usr\\)*/sbin/mount.nfs') || exit 0
      exec dpkg-divert --quiet --local --no-rename --divert "$1" "$0" "$file"
      """
    guard try await LocalHost.run("sh", ["-c", script, action, "\(home)/mount.nfs"]) else {
      throw SetupError("dpkg-divert has failed for \(path); see its message above")
    }
  }

  // MARK: Running

  /// Does the work of a helper of mount(8) or umount(8).
  /// - Parameter words: the helper's name and its arguments.
  /// - Returns: the exit status.
  /// - Throws: ``SetupError`` if a mount must use the peer and cannot.
  public static func run(_ words: [String]) async throws -> Int32 {
    guard let name = words.first, names.contains(name) else {
      throw SetupError("only mount(8) and umount(8) run this command")
    }
    // The caller's PATH may have a directory on a mount that does not respond.
    setenv("PATH", "/usr/sbin:/usr/bin:/sbin:/bin", 1)
    let arguments = Array(words.dropFirst())
    let namespaces: [ino_t?] = ["self", "1"].map {
      LocalHost.status(of: "/proc/\($0)/ns/mnt")?.st_ino
    }
    if namespaces[0] == namespaces[1], let policy = RoutePolicy.load() {
      if name.hasPrefix("u") {
        if let status = try await unmount(arguments, policy) { return status }
      } else if let line = MountEntry(helper: name, arguments), let host = policy.filer(of: line) {
        let wanted = AdoptedMount(line: line, host: host, route: .filer)
        while true {
          if let status = try await mount(wanted, words) { return status }
          try await Task.sleep(for: .seconds(2))
        }
      }
    }
    return try await runOriginal(words)
  }

  private static func runOriginal(_ words: [String]) async throws -> Int32 {
    let result = try await Subprocess.run(
      .path(.init(original(words[0]))), arguments: Arguments(Array(words.dropFirst())),
      input: .currentStandardInput, output: .currentStandardOutput, error: .currentStandardError)
    guard case .exited(let status) = result.terminationStatus else { return 32 }
    return status
  }

  /// - Returns: the exit status; nil to try again.
  private static func mount(_ wanted: AdoptedMount, _ words: [String]) async throws -> Int32? {
    let directory: String = wanted.line.directory
    guard let choice = try await AdoptionFiles.exclusively({ try reserve(wanted) }) else {
      return 0
    }
    var mount: AdoptedMount = choice.mount
    func cancel() async throws {
      try await AdoptionFiles.exclusively {
        var table: AdoptedMount.Table = AdoptedMount.load()
        table[directory] = choice.previous
        try AdoptedMount.save(table)
      }
    }
    // The program waits for the MDS, or for the exchange of the mount that dictates the route.
    if choice.isBound, mount.route == .peer, choice.policy.isPeerSilent {
      try await cancel()
      return nil
    }
    if mount.route == .peer, let line = choice.policy.line(for: mount) {
      do {
        if choice.hasChanged { try await MDSLink.reachConsistency() }
        try await Stage.mount(line, on: directory, by: .peer)
      } catch  where choice.isBound && RoutePolicy.load()?.isPeerSilent == true {
        try await cancel()
        return nil
      } catch  where !choice.isBound {
        mount.route = .filer
        let isFree: Bool = try await AdoptionFiles.exclusively {
          var table: AdoptedMount.Table = AdoptedMount.load()
          guard route(bindingFor: mount, in: table) != .peer else { return false }
          table[directory] = mount
          try AdoptedMount.save(table)
          return true
        }
        guard isFree else { throw error }
      }
    }
    let status: Int32 = mount.route == .peer ? 0 : try await runOriginal(words)
    // Any user can make an automounter try names that do not exist.
    if status != 0 { try await cancel() }
    if status == 0, choice.hasChanged || mount.route != choice.mount.route,
      MountStack.visible()[directory]?.top.entry.server != nil
    {
      try Stage.refresh(directory)
    }
    return status
  }

  private struct Choice {
    var mount: AdoptedMount
    /// What the table had for the mount point.
    var previous: AdoptedMount?
    var policy: RoutePolicy
    /// Whether another mount dictates the route.
    var isBound: Bool
    /// Whether this node has recently used the same files by the other route.
    var hasChanged: Bool
  }

  /// Chooses a route, and records it for the mounts that are made meanwhile.
  /// - Returns: nil if the files are already mounted there.
  private static func reserve(_ wanted: AdoptedMount) throws -> Choice? {
    guard var policy = RoutePolicy.load() else {
      throw SetupError("this node has left its cluster")
    }
    if !AdoptionStatus.isServiceRunning { policy.absence = "the service is not running" }
    let directory: String = wanted.line.directory
    let stacks: [String: MountStack] = MountStack.visible()
    var table: AdoptedMount.Table = AdoptedMount.load().updated(to: stacks, policy)
    if let present = table[directory], present.endedAt == nil, present.path == wanted.path,
      stacks[directory]?.top.entry.server != nil
    {
      return nil
    }
    var mount: AdoptedMount = wanted
    mount.mounter = getpid()
    let isAllowed: Bool = policy.obstacle(to: mount) == nil
    let bound: Route? = isAllowed ? route(bindingFor: mount, in: table) : nil
    mount.route = bound ?? (isAllowed && policy.absence == nil ? .peer : .filer)
    let hasChanged: Bool = table.values.contains { $0.overlaps(mount) && $0.route != mount.route }
    let previous: AdoptedMount? = table.updateValue(mount, forKey: directory)
    try AdoptedMount.save(table)
    return Choice(
      mount: mount, previous: previous, policy: policy, isBound: bound != nil,
      hasChanged: hasChanged)
  }

  /// The route of the mounts that show the same files, if one of them or this one is writable.
  private static func route(bindingFor mount: AdoptedMount, in table: AdoptedMount.Table) -> Route?
  {
    table.values.first {
      $0.endedAt == nil && $0.line.directory != mount.line.directory && $0.overlaps(mount)
        && ($0.isWritable || mount.isWritable)
    }?.route
  }

  /// Removes all layers that exchanges have left at a path.
  /// - Returns: nil if there is only one mount.
  private static func unmount(_ arguments: [String], _ policy: RoutePolicy) async throws -> Int32? {
    guard let directory = arguments.first, AdoptedMount.load()[directory] != nil,
      let stack = MountStack.visible()[directory]
    else { return nil }
    let letters: String = arguments.dropFirst().filter { $0.hasPrefix("-") }.joined()
    let flags: Int =
      (letters.contains("l") ? CMOUNT_DETACH : 0) | (letters.contains("f") ? CMOUNT_FORCE : 0)
    // The next mount would not see the data.
    if flags == 0, policy.isPeerSilent, policy.route(of: stack.top) == .peer,
      !stack.top.entry.isReadOnly, !Stage.writeBack(directory, of: stack.top, seconds: 2)
    {
      throw SetupError("\(directory) has data that only the MDS can take; -f or -l loses it")
    }
    guard stack.ownLayers.count > 1 else { return nil }
    let stage = try Stage()
    try await AdoptionFiles.exclusively {
      let layers: [KernelMount] = MountStack.visible()[directory]?.ownLayers ?? []
      if flags == 0, let users = MountUsers(of: layers.contains).byDirectory[directory] {
        throw SetupError(
          TextTable.printable("\(directory) is busy: it is \(MountUsers.describe(users))"))
      }
      for layer in layers.reversed() {
        if !layer.isGate { try Stage.copy(directory, to: try stage.place()) }
        // Mounts that were below an earlier layer are hidden with it.
        let result: Int32 = cmount_unmount(
          directory, Int32(layer == layers.last ? flags : CMOUNT_DETACH))
        guard result == 0 else { throw SetupError.system("unmount", directory, code: -result) }
      }
    }
    return 0
  }
}

extension MountEntry {
  /// Reads the arguments of a helper (mount(8), "EXTERNAL HELPERS"); nil unless they make a mount.
  init?(helper name: String, _ arguments: [String]) {
    guard arguments.count >= 2, arguments[0].contains(":/"), arguments[1].hasPrefix("/") else {
      return nil
    }
    self.init(
      source: arguments[0], directory: arguments[1].normalizedPath, options: "defaults",
      type: String(name.dropFirst("mount.".count)))
    var rest: ArraySlice<String> = arguments.dropFirst(2)
    while let word = rest.popFirst() {
      if word == "-o", let value = rest.popFirst() {
        options = value
      } else if !["-s", "-n", "-v"].contains(word) {
        return nil
      }
    }
    if has("remount") { return nil }
  }
}

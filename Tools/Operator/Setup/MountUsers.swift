import CMount
import FoundationEssentials
import NodeIdentity
import Support

/// The processes, loop devices and mount namespaces that use some mounts.
///
/// No mounted path is looked up, because that would block while the mount's server is down.
struct MountUsers {
  private static let listedLimit = 20

  /// The users of each mount point that has any.
  private(set) var byDirectory: [String: [String]] = [:]
  /// The devices of the mounts in all namespaces.
  private(set) var devices: Set<String> = []

  init(of isWanted: (KernelMount) -> Bool) {
    let table: [KernelMount] = KernelMount.all(of: "self")
    let local: [KernelMount] = table.filter(isWanted)
    for device in (try? LocalHost.names(in: "/sys/block")) ?? [] {
      guard let file = try? PrivateFile.read("/sys/block/\(device)/loop/backing_file"),
        let directory = local.map(\.entry.directory).filter(file.isWithin).max()
      else { continue }
      byDirectory[directory, default: []].append("/dev/\(device)")
    }

    var namespaces: [String?: [KernelMount]] = [Self.link("/proc/self/ns/mnt"): local]
    for pid in Self.processes {
      // A process that waits for a mount may hold a lock that its files in /proc need.
      let calls = TimedBlockingCalls(timeLimit: .seconds(2)) { _ in }
      guard case let namespace?? = calls.run({ Self.link("/proc/\(pid)/ns/mnt") }) else { continue }
      let name: String = Self.text("/proc/\(pid)/comm").filter { $0 != "\n" } + " (\(pid))"
      if namespaces[namespace] == nil {
        let other: [KernelMount] = KernelMount.all(of: "\(pid)")
        let mounts: [KernelMount] = other.filter(isWanted)
        namespaces[namespace] = mounts
        for mount in mounts where !Self.isUnmounted(mount, in: other, with: table) {
          byDirectory[mount.entry.directory, default: []].append("the mount namespace of \(name)")
        }
      }
      guard let mounts = namespaces[namespace], !mounts.isEmpty else { continue }
      for directory in calls.run({ Self.directories(of: mounts, usedBy: pid) }) ?? [] {
        byDirectory[directory, default: []].append(name)
      }
    }
    devices = Set(namespaces.values.joined().map(\.device))
  }

  static func describe(_ users: [String]) -> String {
    let rest: Int = users.count - listedLimit
    let listed: [String] = users.prefix(listedLimit) + (rest > 0 ? ["and \(rest) more"] : [])
    return users.isEmpty ? "idle" : "used by " + listed.joined(separator: ", ")
  }

  /// Whether a thread is blocked in a call that may open or change something on a mount, which it
  /// does not show in any other way. A monitor that waits for `statfs` does not count.
  static var hasBlockedCall: Bool {
    processes.contains { pid in
      ((try? LocalHost.names(in: "/proc/\(pid)/task")) ?? []).contains { thread in
        let folder: String = "/proc/\(pid)/task/\(thread)/"
        let status: String = text(folder + "status")
        // Kernel threads have no memory of their own.
        guard status.contains("State:\tD"), status.contains("VmSize:"),
          !text(folder + "wchan").hasPrefix("autofs")
        else { return false }
        let number = Int(text(folder + "syscall").prefix { $0 != " " })
        return number.map { !cmount_is_passing($0) } ?? true
      }
    }
  }

  private static var processes: [Int] {
    ((try? LocalHost.names(in: "/proc")) ?? []).compactMap { Int($0) }.sorted()
  }

  /// Whether a mount in another namespace ends with its original, as in a service's sandbox.
  private static func isUnmounted(
    _ copy: KernelMount, in other: [KernelMount], with table: [KernelMount]
  ) -> Bool {
    guard let parent = other.first(where: { $0.id == copy.parent }), parent.isPropagated else {
      return false
    }
    return table.contains { original in
      guard original.device == copy.device,
        let outer = table.first(where: { $0.id == original.parent })
      else { return false }
      return copy.follows(original) && parent.follows(outer)
        || copy.entry.directory.hasSuffix(original.entry.directory) && outer.device == parent.device
    }
  }

  private static func directories(of mounts: [KernelMount], usedBy pid: Int) -> Set<String> {
    func directories(_ folder: String, _ others: [String]) -> Set<String> {
      let names = ((try? LocalHost.names(in: "/proc/\(pid)/\(folder)")) ?? []).map { folder + $0 }
      return Set(
        (names + others).compactMap { name -> String? in
          guard let path = link("/proc/\(pid)/\(name)"),
            let directory = mounts.map(\.entry.directory).filter(path.isWithin).max()
          else { return nil }
          guard path == directory, name.hasPrefix("fd/") else { return directory }
          // An automounter keeps a descriptor of its own file system, which the mount covers.
          let facts = text("/proc/\(pid)/fdinfo/\(name.dropFirst(3))").split(separator: "\n")
          return mounts.contains { facts.contains("mnt_id:\t\($0.id)") } ? directory : nil
        })
    }
    let open: Set<String> = directories("fd/", ["cwd", "root", "exe"])
    return open.isEmpty ? directories("map_files/", []) : open
  }

  private static func link(_ path: String) -> String? {
    try? FileManager.default.destinationOfSymbolicLink(atPath: path)
  }

  private static func text(_ file: String) -> String { (try? PrivateFile.read(file)) ?? "" }
}

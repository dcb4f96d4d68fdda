import NodeIdentity

/// A line of proc_pid_mountinfo(5).
struct KernelMount: Sendable, Equatable {
  let id: String
  let parent: String
  let device: String
  /// Tags such as `shared:1`.
  let propagation: [String]
  let entry: MountEntry

  /// Whether mounts and unmounts below this one are propagated to it.
  var isPropagated: Bool { propagation.contains { $0.contains(":") } }

  /// Whether what is mounted on another mount is propagated to this one.
  func follows(_ other: KernelMount) -> Bool {
    other.propagation.filter { $0.hasPrefix("shared:") }.contains { tag in
      propagation.contains(tag) || propagation.contains(tag.replacing("shared", with: "master"))
    }
  }

  static func all(of process: String) -> [KernelMount] {
    parse((try? PrivateFile.read("/proc/\(process)/mountinfo")) ?? "")
  }

  static func parse(_ table: String) -> [KernelMount] {
    MountTableRow.parse(table).map { row in
      // The file system's options begin with "ro" or "rw", which the mount's own override.
      let entry = MountEntry(
        source: row.source, directory: row.target,
        options: row.mountOptions + row.fileSystemOptions.dropFirst(2), type: row.type)
      return KernelMount(
        id: "\(row.id)", parent: "\(row.parentID)", device: row.device,
        propagation: row.optionalFields.split(separator: " ").map(String.init), entry: entry)
    }
  }
}

/// Checks whether the kernel's NFS client can read from peers.
public enum KernelCheck {
  static let layoutModule = "nfs_layout_nfsv41_files"

  /// Checks the kernel version, the NFS modules and the NFS version of each mount.
  public static func findings(_ machine: Machine) -> [Finding] {
    let release = machine.read("/proc/sys/kernel/osrelease")?.split(separator: "\n").first
      .map(String.init)
    guard let release else {
      return [Finding(.bad, "/proc is not mounted", remedy: "mount -t proc proc /proc")]
    }
    var findings = [version(release)]
    findings += [
      module("nfsv4", "the NFSv4 client", release, machine),
      module(layoutModule, "the pNFS layout driver needed to read from peers", release, machine),
    ]
    return findings + mounts(machine.mounts)
  }

  private static func version(_ release: String) -> Finding {
    let numbers = release.split { !$0.isNumber }.prefix(2).compactMap { Int($0) }
    guard numbers.count == 2 else { return Finding(.advice, "kernel \(release): unknown version") }
    return (numbers[0], numbers[1]) >= (4, 18)
      ? Finding(.good, "kernel \(release)")
      : Finding(
        .bad, "kernel \(release): reading from peers requires Linux 4.18 or later",
        remedy: "install a newer kernel; until then this node's clients read from the MDS")
  }

  private static func module(
    _ name: String, _ meaning: String, _ release: String, _ machine: Machine
  ) -> Finding {
    let loaded = (machine.read("/proc/modules") ?? "").split(separator: "\n")
      .contains { $0.hasPrefix(name + " ") }
    if loaded { return Finding(.good, "\(name), \(meaning), is loaded") }
    let folder = "/lib/modules/\(release)"
    let file = "/" + name + ".ko"
    if (machine.read(folder + "/modules.builtin") ?? "").contains(file) {
      return Finding(.good, "\(name), \(meaning), is built in")
    }
    if let source = ModprobeConfiguration(machine).blocker(of: name) {
      return Finding(
        .bad, "\(name), \(meaning), is disabled by \(source)",
        remedy: "remove that entry, then unmount and mount again")
    }
    // modules.dep still lists a module whose file was removed.
    let paths = (machine.read(folder + "/modules.dep") ?? "").split(separator: "\n")
      .map { line in String(line.prefix(while: { $0 != ":" })) }
    if let path = paths.first(where: { $0.contains(file) }),
      machine.read(path.hasPrefix("/") ? path : folder + "/" + path) != nil
    {
      return Finding(.good, "\(name), \(meaning), is loaded on demand")
    }
    return Finding(
      .bad, "\(name), \(meaning), is not installed for kernel \(release)",
      remedy: "install the modules of this kernel, such as: apt install --reinstall "
        + "linux-image-$(uname -r); in a container, check the host instead")
  }

  private static func mounts(_ lines: [Substring]) -> [Finding] {
    lines.compactMap { line -> Finding? in
      let fields = line.split(separator: " ")
      guard fields.count >= 4, fields[2] == "nfs4" || fields[2] == "nfs" else { return nil }
      let options = fields[3].split(separator: ",")
      let version = options.first { $0.hasPrefix("vers=") }?.dropFirst(5) ?? "?"
      let name = "\(fields[0]) on \(fields[1])"
      guard version.hasPrefix("4."), version != "4.0" else {
        return Finding(
          .advice, "\(name) is mounted with NFS version \(version), which does not support pNFS",
          remedy: "mount -t nfs4 -o vers=4.2,nosuid,nodev \(fields[0]) \(fields[1])")
      }
      return Finding(.good, "\(name) is mounted with NFS version \(version)")
    }
  }
}

import FoundationEssentials
import Glibc
import NodeIdentity

/// The metadata server's mount of another NFS server.
struct FilerMount: Sendable {
  /// The directory of all mount points. The unit's sandbox names it instead of them, because
  /// systemd would wait for a filer that is down.
  static let parent = "/srv/p2pnfs"
  /// p2pnfs-mount@.service mounts the entry. The ordering therefore applies only at shutdown.
  private static let unitOptions = ",noauto,x-systemd.before=p2pnfs-mds.service"

  let source: String
  let directory: String
  /// The path that nodes mount. It is the filer's, except that a root cannot have `serve.metadata`.
  let pseudo: String
  private let extraOptions: [String]

  /// - Parameter source: `HOST:/PATH`. Anything else returns nil.
  init?(_ source: String, options: String?) {
    let host = source.prefix { $0 != "/" }
    guard host.count > 1, host.hasSuffix(":"), host.count < source.count else { return nil }
    let path = String(source.dropFirst(host.count)).normalizedPath
    let words = source.split { !($0.isASCII && ($0.isLetter || $0.isNumber) || "._".contains($0)) }
    self.source = String(host) + path
    directory = Self.parent + "/" + words.joined(separator: "-")
    pseudo = path == "/" ? "/filer" : path
    extraOptions = (options ?? "").split(separator: ",").map(String.init)
  }

  /// The mount options for a kernel release, such as `6.15.2-amd64`.
  func options(kernel: String) -> String {
    let version = kernel.split { !$0.isNumber }.prefix(2).compactMap { Int($0) }
    let listing = version.lexicographicallyPrecedes([6, 15]) ? [] : ["rdirplus=force"]
    return (["hard,actimeo=1,nosuid,nodev"] + listing + extraOptions).joined(separator: ",")
  }

  /// Mounts the filer and then adds it to /etc/fstab, so that a failed mount leaves no entry. An
  /// existing entry is kept, and is left to the service to mount.
  func install() async throws {
    if let known = try MountEntry.find(directory, in: MountEntry.table) {
      let options = known.options.split(separator: ",").map(String.init)
      guard known.source == source, extraOptions.allSatisfy(options.contains) else {
        throw SetupError(
          "\(MountEntry.table) already mounts \(known.source) on \(directory) with "
            + "\(known.options); stop p2pnfs-mds, unmount it and remove that line")
      }
      return
    }
    guard MountEntry.hasHelper else {
      throw SetupError("mounting a filer needs nfs-common (Debian) or nfs-utils (RHEL)")
    }
    guard try mounted() == nil, try LocalHost.names(in: directory).isEmpty else {
      throw SetupError("\(directory) is a mount point or is not empty; unmount or rename it")
    }
    var options = options(kernel: try PrivateFile.read("/proc/sys/kernel/osrelease") ?? "")
    try LocalHost.makeDirectory(directory)
    LocalHost.report("Mounting \(source) on \(directory)")
    let command = ["mount", "-t", "nfs", "-o", "retry=0," + options, source, directory]
    guard try await LocalHost.run("timeout", ["60"] + command), let mounted = try mounted() else {
      rmdir(directory)
      throw SetupError(
        "cannot mount \(source). Check that the filer is reachable and exports that path to this "
          + "machine. --mount-options passes options such as vers=3. Nothing was changed.")
    }
    // p2pnfs-mount@.service does the same, but only after `init` has read the tree.
    let setting = "/sys/module/nfsv4/parameters/directory_delegations"
    if (try? "N".write(toFile: setting, atomically: false, encoding: .utf8)) != nil {
      LocalHost.report("Switched off NFS directory delegations, which can keep outdated names")
    }
    // A later mount must not negotiate another version, whose filehandles may differ.
    if !options.contains("vers="),
      let version = mounted.options.split(separator: ",").first(where: { $0.hasPrefix("vers=") })
    {
      options += ",\(version)"
    }
    LocalHost.report("Mounted it with \(options)")
    try await MountEntry(
      source: source, directory: directory, options: options + Self.unitOptions, type: "nfs"
    ).addToTable()
  }

  private func mounted() throws -> MountEntry? {
    try MountEntry.find(LocalHost.canonical(directory), in: MountEntry.kernelTable)
  }
}

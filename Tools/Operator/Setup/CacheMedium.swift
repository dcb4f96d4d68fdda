import Glibc

/// The storage under a cache directory, which need not exist yet.
struct CacheMedium {
  enum Kind { case disk, memory, network }

  private static let networkTypes = [
    "nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "gpfs", "beegfs", "fuse.glusterfs",
  ]

  let kind: Kind
  let freeBytes: Int

  /// Half of the free space, because the disk is usually shared with the operating system. A cache
  /// in RAM takes at most a tenth of it, because the kernel cannot reclaim that memory for jobs.
  var defaultBytes: Int {
    let memoryBytes = sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
    let bytes = max(min(freeBytes / 2, kind == .memory ? memoryBytes / 10 : .max), 16 << 20)
    let unit = bytes >= 1 << 30 ? 1 << 30 : 1 << 20
    return min(bytes / unit * unit, 100 << 30)
  }
}

extension CacheMedium {
  init(of path: String) {
    func space(_ path: String) -> statvfs {
      var status = statvfs()
      statvfs(path, &status)
      return status
    }
    let existing = sequence(first: path, next: \.parentPath).first(where: LocalHost.exists) ?? "/"
    let directory = LocalHost.canonical(existing)
    let table = KernelMount.all(of: "self").map(\.entry)
    let mount = table.reversed().filter { directory.isWithin($0.directory) }
      .max { $0.directory.count < $1.directory.count }
    let status = space(directory)
    freeBytes = Int(clamping: UInt64(status.f_bavail) &* UInt64(status.f_frsize))
    switch mount?.type ?? "" {
    case "tmpfs", "ramfs", "rootfs": kind = .memory
    case "overlay":
      // The upper layer's path may date from the initramfs, but the overlay reports its size.
      let sizes = table.filter { $0.type == "tmpfs" }.map { space($0.directory).f_blocks }
      kind = sizes.contains(status.f_blocks) ? .memory : .disk
    case let type where Self.networkTypes.contains(type): kind = .network
    default:
      kind =
        ["/dev/zram", "/dev/ram"].contains { mount?.source.hasPrefix($0) == true } ? .memory : .disk
    }
  }
}

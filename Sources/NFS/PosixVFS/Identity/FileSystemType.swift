/// The types of file system that the server treats differently. docs/reference/exports.md lists
/// how.
enum FileSystemType: String, Sendable {
  case ext4, xfs, btrfs, f2fs, zfs, tmpfs, ramfs
  case squashfs, erofs, iso9660, cramfs, romfs
  case overlay, nfs, ceph, fuse
  /// A FUSE daemon that serves one immutable image for the life of its mount.
  case fuseImage
  case other

  /// - Parameters:
  ///   - magic: `f_type` from statfs(2). ext2 and ext3 share the number of ext4.
  ///   - name: the type in `/proc/self/mountinfo`, which also names a FUSE daemon.
  init(magic: UInt64?, name: String?) {
    let imageDaemons = ["fuse.squashfuse", "fuse.squashfuse_ll", "fuse.erofsfuse"]
    self =
      switch magic {
      case 0xef53: .ext4
      case 0x5846_5342: .xfs
      case 0x9123_683e: .btrfs
      case 0xf2f5_2010: .f2fs
      case 0x2fc1_2fc1: .zfs
      case 0x0102_1994: .tmpfs
      case 0x8584_58f6: .ramfs
      case 0x7371_7368: .squashfs
      case 0xe0f5_e1e2: .erofs
      case 0x9660: .iso9660
      case 0x28cd_3d45: .cramfs
      case 0x7275: .romfs
      case 0x794c_7630: .overlay
      case 0x6969: .nfs
      case 0x00c3_6400: .ceph
      case 0x6573_5546: imageDaemons.contains(name ?? "") ? .fuseImage : .fuse
      default: .other
      }
  }

  /// Whether a tool builds the file system, choosing all inode numbers and timestamps.
  var isImage: Bool {
    switch self {
    case .squashfs, .erofs, .iso9660, .cramfs, .romfs, .fuseImage: true
    default: false
    }
  }

  /// Whether an open object's attributes are in this machine's memory.
  var isLocal: Bool { hasStableBirthTimes || self == .tmpfs }

  /// Whether only this kernel is known to change its directories, so that inotify misses no name.
  var reportsAllNames: Bool {
    switch self {
    case .ext4, .xfs, .btrfs, .f2fs, .zfs, .tmpfs, .ramfs, .overlay: true
    default: false
    }
  }

  /// Whether its pages are never written back.
  var isInMemory: Bool { self == .tmpfs || self == .ramfs }

  /// Whether a birth time, where one is reported, never changes during the object's life.
  var hasStableBirthTimes: Bool { self == .ext4 || self == .xfs || self == .btrfs }
}

/// Kernel pseudo file systems, which are never entered below an export.
enum KernelFileSystem {
  private static let types: Set<UInt64> = [
    0x9fa0,  // proc
    0x6265_6572,  // sysfs
    0x1cd1,  // devpts
    0x0027_e0eb,  // cgroup
    0x6367_7270,  // cgroup2
    0x6462_6720,  // debugfs
    0x7472_6163,  // tracefs
    0x7363_6673,  // securityfs
    0xcafe_4a11,  // bpf
    0x6265_6570,  // configfs
    0xde5e_81e4,  // efivarfs
    0x6165_676c,  // pstore
    0x1980_0202,  // mqueue
    0xf97c_ff8c,  // selinuxfs
    0x6e73_6673,  // nsfs
    0x0187,  // autofs
    0x4249_4e4d,  // binfmt_misc
  ]

  static func contains(_ type: UInt64) -> Bool { types.contains(type) }
}

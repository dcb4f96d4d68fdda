/// What the MDS may rely on in one kind of mounted file system, and what it must work around.
///
/// Only this file knows the kinds. Other code asks for the trait that it needs. The table in
/// docs/reference/exports.md describes the same for operators.
package struct FileSystemTraits: Hashable, Sendable {
  /// A kernel object that lives no longer than the superblock, so that it reveals a remount.
  package enum Superblock: Sendable {
    /// The directory `/sys/fs/NAME/DEVICE`.
    case sysfsByDevice
    /// The directory `/sys/fs/btrfs/UUID`.
    case sysfsByUUID
    /// The directory `/sys/class/bdi/DEVICE`.
    case backingDevice
    /// `f_fsid`. Only a running kernel writes such a file system, and it stamps every change with
    /// the current time. An inode and a ctime therefore identify the contents, also after a ZFS
    /// rollback.
    case fileSystemID
    /// The directory `work` of an overlay, which the kernel creates again at every mount.
    case workDirectory
    /// The ID that Ceph's monitors give each superblock's client. Linux shows it since 5.11.
    case cephClient
    /// The attachment of a loop device that is detached by the unmount.
    case loopAttachment
  }

  /// Whether lookups ignore case, or how to find that out.
  package enum CaseFolding: Sendable {
    case never, always
    /// It was chosen by mkfs, and XFS_IOC_FSGEOMETRY reports it.
    case byGeometry
    /// A directory has FS_CASEFOLD_FL.
    case byInodeFlag
  }

  /// For messages and sysfs. It is also stored in `state_dir`, so it must not change.
  package let name: String
  package private(set) var superblock = Superblock.loopAttachment
  package private(set) var caseFolding = CaseFolding.never
  /// False for a type that has no row.
  package private(set) var isSupported = true

  // MARK: Where the data is

  /// An open object's attributes are in this machine's memory, so reading them never blocks.
  package private(set) var isLocal = false
  /// Its pages are never written back.
  package private(set) var isInMemory = false
  /// A tool builds it, choosing all inode numbers and timestamps.
  package private(set) var isImage = false
  /// It can be mounted from a file without a loop device.
  package private(set) var mayLackDevice = false
  /// A change copies an object from a lower layer to the upper one.
  package private(set) var isLayered = false
  /// A daemon serves it from a source that may change while the MDS is stopped, and may decide
  /// about access by rules of its own.
  package private(set) var hasHiddenSource = false
  /// It is a mount of an NFS server. That is never exported, because the MDS calls a filer itself.
  package private(set) var isFiler = false
  /// Several machines can mount it at once, and get the same kernel handles.
  package private(set) var isSharedBetweenHosts = false
  /// Its files can change without this kernel's knowledge.
  package private(set) var isChangedElsewhere = false

  // MARK: Identity

  /// A birth time, where one is reported, never changes during the object's life.
  package private(set) var hasStableBirthTimes = false
  /// Its kernel handles are valid beyond one mount, so that another MDS can take them over.
  package private(set) var hasPortableHandles = false
  /// The kernel can open its handles, at least while it caches the inode.
  package private(set) var hasUsableHandles = true
  /// Its handles become stale when the kernel evicts an inode, unless a daemon prevents that.
  package private(set) var forgetsHandles = false
  /// The highest type of kernel handle that is safe to open.
  package private(set) var handleTypeLimit = Int32.max
  /// `f_fsid` is derived from its UUID, and inode generations may not be random.
  package private(set) var hasUUIDAsID = false
  /// It has subvolumes, which repeat each other's inode numbers.
  package private(set) var hasSubvolumes = false
  /// Directories with this inode number or a higher one may mount a snapshot on first use.
  package private(set) var firstAutomountInode: UInt64?

  // MARK: Changes

  /// Only this kernel changes its directories, so inotify misses no name.
  package private(set) var reportsAllNames = false
  /// The ctime of a file reveals every write, so that it can vouch for an image in that file.
  package private(set) var vouchesForImages = false
  /// Since Linux 6.13, a change after a query of the ctime gets a later one.
  package private(set) var hasMultigrainTimestamps = false
  /// A link or an unlink can nevertheless leave a directory's ctime as it is.
  package private(set) var repeatsDirectoryTimes = false
  /// It stores no ctime, and shows the mtime instead, which programs can set.
  package private(set) var lacksChangeTimes = false
  /// It shows what a daemon or a server gives as the ctime, which may be the mtime.
  package private(set) var mayLackChangeTimes = false
  /// If one of its files has a real ctime, all do. That is not so in a union or an object store.
  package private(set) var hasUniformChangeTimes = false
  /// Files can share blocks, so it supports CLONE.
  package private(set) var sharesBlocks = false
  /// The kernel's NFS server exports the same files. No lease is then taken, not even to test for
  /// writers, because that server makes an NFSv3 writer that meets one wait for five seconds.
  package var hasOtherServer = false

  /// Whether a file can change without its ctime, so that a shared file needs an inotify watch.
  package var hidesWrites: Bool { isInMemory || hasOtherServer }
}

extension FileSystemTraits {
  private static let ext4 = Self(
    name: "ext4", superblock: .sysfsByDevice, caseFolding: .byInodeFlag, isLocal: true,
    hasStableBirthTimes: true, hasPortableHandles: true, hasUUIDAsID: true, reportsAllNames: true,
    vouchesForImages: true, hasMultigrainTimestamps: true)
  private static let xfs = Self(
    name: "xfs", superblock: .sysfsByDevice, caseFolding: .byGeometry, isLocal: true,
    hasStableBirthTimes: true, hasPortableHandles: true, reportsAllNames: true,
    vouchesForImages: true, hasMultigrainTimestamps: true, sharesBlocks: true)
  private static let btrfs = Self(
    name: "btrfs", superblock: .sysfsByUUID, isLocal: true, hasStableBirthTimes: true,
    hasPortableHandles: true, hasSubvolumes: true, reportsAllNames: true, vouchesForImages: true,
    hasMultigrainTimestamps: true, sharesBlocks: true)
  private static let f2fs = Self(
    name: "f2fs", superblock: .sysfsByDevice, caseFolding: .byInodeFlag, hasPortableHandles: true,
    reportsAllNames: true)
  /// The directory `.zfs` has the highest inode numbers.
  private static let zfs = Self(
    name: "zfs", superblock: .fileSystemID, hasPortableHandles: true, firstAutomountInode: 1 << 47,
    reportsAllNames: true, vouchesForImages: true)
  private static let tmpfs = Self(
    name: "tmpfs", superblock: .fileSystemID, caseFolding: .byInodeFlag, isLocal: true,
    isInMemory: true, hasPortableHandles: true, reportsAllNames: true, vouchesForImages: true,
    hasMultigrainTimestamps: true, repeatsDirectoryTimes: true)
  private static let ramfs = Self(
    name: "ramfs", superblock: .fileSystemID, isInMemory: true, reportsAllNames: true)
  private static let erofs = Self(
    name: "erofs", superblock: .sysfsByDevice, isImage: true, mayLackDevice: true)
  private static let overlay = Self(
    name: "overlay", superblock: .workDirectory, isLayered: true, reportsAllNames: true,
    vouchesForImages: true)
  private static let nfs = Self(name: "nfs", isFiler: true)
  /// Linux 6.1.176 has crashed on handles other than the two generic types.
  private static let ceph = Self(name: "ceph", superblock: .cephClient, handleTypeLimit: 2)
  private static let fuse = Self(
    name: "fuse", superblock: .backingDevice, hasHiddenSource: true, forgetsHandles: true)
  /// A FUSE daemon that serves one immutable image. Its inode numbers are stable and never reused,
  /// which is all that the filehandle index needs.
  private static let fuseImage = Self(
    name: "fuseImage", superblock: .backingDevice, isImage: true, hasUsableHandles: false)

  /// - Parameters:
  ///   - magic: `f_type` from statfs(2). ext2 and ext3 share the number of ext4.
  ///   - mount: names the driver or the FUSE daemon, and the options.
  package init(magic: UInt64?, mount: MountInfo?) {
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
      case 0x7371_7368: Self(name: "squashfs", isImage: true)
      case 0xe0f5_e1e2: .erofs
      case 0x9660: Self(name: "iso9660", isImage: true)
      case 0x28cd_3d45: Self(name: "cramfs", isImage: true)
      case 0x7275: Self(name: "romfs", isImage: true)
      case 0x794c_7630: .overlay
      case 0x6969: .nfs
      case 0x00c3_6400: .ceph
      case 0x6573_5546: imageDaemons.contains(mount?.type ?? "") ? .fuseImage : .fuse
      default: Self(name: "other", isSupported: false)
      }
    apply(driver: mount?.type, options: mount?.superblockOptions ?? [])
  }

  /// Adds what only the driver's name and options tell.
  private mutating func apply(driver: String?, options: [String]) {
    guard let driver else {
      isChangedElsewhere = !isLocal && !isImage
      mayLackChangeTimes = hasHiddenSource
      hasMultigrainTimestamps = false
      return
    }
    let shared = ["ceph", "lustre", "gpfs", "gfs2", "ocfs2"]
    // Unknown types are taken to be local.
    let remote = [
      "9p", "afs", "beegfs", "cifs", "hostfs", "panfs", "pvfs2", "smb3", "virtiofs", "wekafs",
    ]
    let caseless = ["vfat", "msdos", "exfat", "cifs", "smb3", "nocase", "caseinsensitive"]
    isSharedBetweenHosts = shared.contains(driver)
    lacksChangeTimes = ["vfat", "msdos", "exfat"].contains(driver)
    mayLackChangeTimes =
      hasHiddenSource || ["9p", "afs", "cifs", "smb3", "virtiofs"].contains(driver)
    // bindfs has no subtype with libfuse 2.
    hasUniformChangeTimes = [
      "fuse", "fuseblk", "fuse.bindfs", "fuse.ceph-fuse", "fuse.glusterfs", "fuse.juicefs",
      "virtiofs",
    ].contains(driver)
    isChangedElsewhere =
      !isImage && (isSharedBetweenHosts || remote.contains(driver) || driver.hasPrefix("fuse"))
    if ([driver] + options).contains(where: caseless.contains) { caseFolding = .always }
    // ext3 and devtmpfs have the numbers of ext4 and tmpfs.
    if driver != name { hasMultigrainTimestamps = false }
    switch driver {
    case "nfs", "nfs4": isFiler = true
    case "fuseblk": forgetsHandles = false
    case "fuse.squashfuse": forgetsHandles = true
    default: break
    }
  }
}

/// Kernel pseudo file systems, which are never entered below an export.
package enum KernelFileSystem {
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

  package static func contains(_ type: UInt64) -> Bool { types.contains(type) }
}

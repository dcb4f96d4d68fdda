import Accounts
import Exports
import Glibc
import Linux
import Synchronization
import Telemetry

/// A file system that is mounted at an export's root or below it.
package final class FileSystemMount: Sendable {
  /// How far one mount is known to have been written back.
  package struct Flushes: Sendable {
    /// Files with an earlier ctime are on the disk.
    package var cleanBefore = HostClock.bootChange
    /// The uptime in seconds at which the next flush is due; nil if none is needed.
    package var due: Int64?
    package var isRunning = false
    /// The mount's root, if there is no `handleMount`. A descriptor reports the errors since it
    /// was opened, even if other programs have seen them.
    package var root: Descriptor?
    package var delaySeconds = FileSystemMount.flushDelaySeconds

    package mutating func request() { due = due ?? HostClock.uptime + delaySeconds }
  }

  /// The time from the hashing of a new version to the flush of its file system. A longer one
  /// combines more flushes, and lets peers serve lost data for longer.
  package static let flushDelaySeconds: Int64 = 5

  /// 0 for the export's root, otherwise a hash of the mount point's relative path. Stable across
  /// restarts.
  package let id: UInt32
  /// The components of its `MountInfo.effective` mount point below the export, which change if it
  /// is moved or a directory above it is renamed.
  package let path: Mutex<[ArraySlice<UInt8>]>
  /// The kernel's mount ID, valid until the file system is unmounted.
  package let kernelID: UInt64
  package let device: UInt64
  /// The identity of its root, which distinguishes it from other file systems mounted at the same
  /// point.
  package let rootIdentity: FileIdentity
  /// The inode number of its root.
  package var rootInode: UInt64 { rootIdentity.inode }
  /// The inode number of the directory that it covers.
  package let coveredFileid: UInt64?
  /// Its root (the exported directory for mount 0), opened with `O_PATH`.
  package let root: Descriptor
  package let traits: FileSystemTraits
  /// The mount's line in `/proc/self/mountinfo` when the server began to use it.
  let info: MountInfo?
  package let generation: FileSystemGeneration
  /// The time since which this mount point has been served from `generation`, in the format of a
  /// change attribute.
  package let servedSince: UInt64
  /// For an overlay, the reason why its handles may become stale.
  let overlayProblems: [Problem.Kind]
  /// Whether the server has detected that the file system was unmounted or mounted over.
  package let isRetired = Atomic<Bool>(false)
  /// Set if its files can change without this kernel's knowledge, or without a new ctime.
  package let remote: RemoteMount?
  /// The maximum number of hard links per file.
  package let linkLimit: UInt32
  /// Whether it supports POSIX ACLs.
  package let hasACLs: Bool
  /// Whether lookups in its root ignore case.
  package let ignoresCase: Bool
  /// Whether it supports user extended attributes.
  package let hasExtendedAttributes: Bool
  /// Whether inotify reports its changes.
  package var reportsChanges: Bool { remote == nil }
  /// Whether its files can have writers, all of which are processes of this host.
  package var showsWriters: Bool { remote == nil && !traits.isImage }
  package let flushes = Mutex(Flushes())
  /// The block size for CLONE; nil if the file system cannot share blocks.
  package let cloneBlockBytes: UInt32?
  private let grain: Atomic<TimeGrain>
  private let longest: Atomic<UInt64>
  /// Whether its root contains the server's hidden directory. See ``RemovedFiles``.
  package let hasHiddenDirectory = Atomic<Bool>(false)
  /// An object of the mount opened for reading, as `open_by_handle_at` requires. Nil if kernel
  /// handles cannot be used.
  package let handleMount: Descriptor?

  /// - Parameter probe: of its root. While that is open, umount fails with EBUSY.
  init(
    id: UInt32, path: [ArraySlice<UInt8>], probe: MountProbe,
    coveredFileid: UInt64?, options: DiskOptions, isWritable: Bool, export: ExportDefinition,
    generations: FileSystemGenerations
  ) {
    self.id = id
    self.path = Mutex(path)
    let root = probe.root
    let status = probe.status
    self.root = root
    linkLimit = Linux.linkLimit(root)
    let traits = probe.traits
    self.traits = traits
    info = probe.info
    remote =
      traits.isChangedElsewhere || traits.lacksChangeTimes
      ? RemoteMount(traits, root: status, lifetime: export.revalidateTime) : nil
    kernelID = status.mnt_id
    device = status.device
    rootIdentity = Self.identity(
      of: root, status, traits: traits, device: status.device, mountID: id)
    self.coveredFileid = coveredFileid
    let handleMount =
      options.forcesIndex || !traits.hasUsableHandles ? nil : Self.probeHandles(root)
    self.handleMount = handleMount
    // A snapshot has the same inode numbers and birth times as its source, so the index confuses
    // them.
    let subvolume = traits.hasSubvolumes && handleMount == nil ? Linux.fileSystemID(of: root) : 0
    (generation, servedSince) = generations.generation(
      of: probe, subvolume: subvolume, export: export, mountID: id)
    overlayProblems = traits.isLayered ? Self.overlayProblems(root, status, probe.info) : []
    ignoresCase = Self.ignoresCase(root, traits.caseFolding)
    hasACLs = Self.hasAttribute(PosixACL.accessName, root)
    hasExtendedAttributes = Self.hasAttribute(Array("user.p2pnfs".utf8), root)
    cloneBlockBytes = traits.sharesBlocks ? Self.blockBytes(root) : nil
    // A read-only export is never modified through this server, so skip the probes.
    grain = Atomic(isWritable ? TimeGrain.probe(root) : .fine)
    longest = Atomic(isWritable ? Linux.maxFileBytes(root) : UInt64(Int64.max))
    // The previous run may have sent files to peers without checking their write-back.
    if generation.ended.table.isShared, !traits.isInMemory { flushes.withLock { $0.request() } }
  }

  /// The maximum file size in bytes. A client that is told a larger one loses writes beyond this.
  package var maxFileBytes: UInt64 { longest.load(ordering: .relaxed) }

  package var timeGrain: TimeGrain { grain.load(ordering: .relaxed) }

  /// Runs the probes for a writable export after it was changed from read-only.
  func prepareForWriting() {
    grain.store(TimeGrain.probe(root), ordering: .relaxed)
    longest.store(Linux.maxFileBytes(root), ordering: .relaxed)
  }

  /// Records that the ctime could not be advanced, so that this is not attempted again.
  package func timesAreUnusable() { grain.store(.unusable, ordering: .relaxed) }

  /// Whether an object is the root of a btrfs subvolume, such as a snapshot, below this one.
  package func isOtherSubvolume(_ status: FileStatus) -> Bool {
    let subvolumeRoot: UInt64 = 256
    return traits.hasSubvolumes && status.ino == subvolumeRoot && status.device != device
  }

  /// Whether a directory may stand in for a file system that the kernel mounts on first use, such
  /// as anything in the directory `.zfs`.
  package func isAutomount(_ status: FileStatus) -> Bool {
    let automountFlag: UInt64 = 0x1000  // STATX_ATTR_AUTOMOUNT
    guard status.isDirectory else { return false }
    return status.attributes & automountFlag != 0
      || traits.firstAutomountInode.map { status.ino >= $0 } == true
  }

  private static func blockBytes(_ root: Descriptor) -> UInt32? {
    (try? Linux.fileSystemStatus(of: root)).map { UInt32(clamping: $0.block_bytes) }
  }

  private static func ignoresCase(_ root: Descriptor, _ folding: FileSystemTraits.CaseFolding)
    -> Bool
  {
    guard folding == .byGeometry || folding == .byInodeFlag,
      let opened = try? Linux.open([0x2e], in: root, flags: O_RDONLY | O_CLOEXEC)
    else { return folding == .always }
    // XFS_IOC_FSGEOMETRY_V1 has XFS_FSOP_GEOM_FLAGS_DIRV2CI; FS_IOC_GETFLAGS has FS_CASEFOLD_FL.
    let (request, word, flag): (UInt, Int, UInt32) =
      folding == .byGeometry ? (0x8070_5864, 23, 1 << 12) : (0x8008_6601, 0, 1 << 30)
    var result = [UInt32](repeating: 0, count: 28)
    return withExtendedLifetime(opened) { ioctl(opened.number, request, &result) } == 0
      && result[word] & flag != 0
  }

  /// Whether the file system supports this kind of attribute, even if the root does not have it.
  private static func hasAttribute(_ name: [UInt8], _ root: Descriptor) -> Bool {
    do throws(Errno) {
      _ = try Linux.extendedAttribute(name, of: root)
      return true
    } catch {
      return error.code == ENODATA || error.code == ERANGE
    }
  }

  /// Tests kernel handles by creating one for the root and opening it. This needs file system
  /// support and CAP_DAC_READ_SEARCH in the initial user namespace.
  static func probeHandles(_ root: Descriptor) -> Descriptor? {
    guard
      let mount = try? Linux.open(
        path: "/proc/self/fd/\(root.number)", flags: O_RDONLY | O_NONBLOCK | O_CLOEXEC),
      let handle = try? Linux.handle(of: root, limitBytes: Filehandle.kernelLimitBytes),
      (try? Linux.open(handleType: handle.type, bytes: handle.bytes, mount: mount)) != nil
    else { return nil }
    return mount
  }
}

extension FileSystemMount {
  var mountPoint: String? { info.map { String(decoding: $0.point, as: UTF8.self) } }

  /// Whether reading a file updates its atime.
  package var recordsAccessTimes: Bool {
    guard let info else { return true }
    return !info.options.contains("ro") && !info.options.contains("noatime")
      && !info.superblockOptions.contains("ro")
  }

  /// mountinfo shows the option only if it differs from the module's default.
  var hasOverlayIndex: Bool {
    info?.superblockOption("index").map { $0 == "on" }
      ?? (Linux.line(at: "/sys/module/overlay/parameters/index") == "Y")
  }

  /// Whether it is an overlay whose upper layer is on tmpfs or ramfs, or cannot be found.
  package var mayHaveUpperLayerInMemory: Bool {
    guard let path = info?.superblockOption("upperdir") else { return false }
    guard let upper = try? Linux.open(path: path, flags: Linux.pathFlag | O_CLOEXEC),
      let magic = try? Linux.fileSystemStatus(of: upper).type
    else { return true }
    return FileSystemTraits(magic: magic, mount: nil).isInMemory
  }

  /// Why handles of an overlay may not last as long as their objects.
  static func overlayProblems(
    _ root: Descriptor, _ status: FileStatus, _ info: MountInfo?
  ) -> [Problem.Kind] {
    var kinds: [Problem.Kind] = []
    if info?.superblockOption("upperdir") != nil, overlayIdentifier(of: root) == nil {
      kinds.append(.overlayCopyUpStale)
    }
    // Without persistent inode numbers, directories are listed with other numbers than statx has
    // and files have their layer's device. One number can match by chance, so sample several.
    guard let stream = try? Linux.open([0x2e], in: root, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    else { return kinds }
    var buffer = DirectoryBuffer()
    var isUnstable = false
    var sampled = 0
    while !isUnstable, sampled < 1024, (try? buffer.refill(stream)) == true {
      while let (name, inode) = buffer.next({ (isConsumed: true, result: ($0.nameBytes, $0.ino)) })
      {
        sampled += 1
        guard name != [0x2e, 0x2e], let entry = try? Linux.status(of: name, in: root),
          entry.mnt_id == status.mnt_id
        else { continue }
        if entry.isDirectory ? entry.ino != inode : entry.device != status.device {
          isUnstable = true
        }
      }
    }
    if isUnstable { kinds.append(.overlayInodesUnstable) }
    return kinds
  }
}

import CLinux
import Exports
import Foundation
import Glibc
import Linux

/// Facts that can prove a mounted file system to be one that the server has seen before.
///
/// Nothing stored in a file system is such a proof: UUIDs, inode numbers and timestamps are copied
/// with it and repeated by reproducible builds. Device numbers are reused. The evidence therefore
/// comes from kernel objects that a new mount cannot inherit, or from the image file. A fact that
/// is unavailable is nil and proves nothing.
struct MountEvidence: Codable, Hashable, Sendable {
  /// The type and, where handles do not name it, the btrfs subvolume. Necessary but not sufficient.
  var volume: String
  /// The boot ID and the unique mount ID. Differs between mount namespaces.
  var mount: String?
  /// The boot ID and a kernel object that lives no longer than the superblock.
  var superblock: String?
  /// The boot ID and the number that the loop device received when it was attached.
  var attachment: String?
  /// The identity and ctime of the image file behind a read-only file system.
  var image: String?
  /// Whether `image` alone is a proof, so that it holds across a remount or a reboot.
  var isImageConclusive = false
  /// The mtime and size of the image file, if the loop device is known to read that file.
  var imageWrite: String?

  /// Whether a restart of the server in another mount namespace will recognize the file system.
  var survivesRestart: Bool { superblock != nil || isImageConclusive }

  /// Whether the file system is proved to be the one that `earlier` describes.
  func continues(_ earlier: MountEvidence) -> Bool {
    guard volume == earlier.volume else { return false }
    if let image, let earlierImage = earlier.image {
      guard image == earlierImage else { return false }
      if isImageConclusive, earlier.isImageConclusive { return true }
    }
    return isStillMounted(since: earlier)
  }

  /// Whether the file system has stayed mounted since `earlier` was collected.
  func isStillMounted(since earlier: MountEvidence) -> Bool {
    (mount != nil && mount == earlier.mount)
      || (superblock != nil && superblock == earlier.superblock)
  }

  /// Whether the image file is known to have been written since `earlier` was collected.
  func isImageWritten(since earlier: MountEvidence) -> Bool {
    imageWrite != nil && earlier.imageWrite != nil && imageWrite != earlier.imageWrite
  }

  /// Whether the image may have changed under its loop device. The kernel may then still cache
  /// parts of the old image, so the image file does not describe what is served.
  func imageChangedWhileAttached(since earlier: MountEvidence) -> Bool {
    attachment != nil && attachment == earlier.attachment
      && (image != earlier.image || !earlier.isImageConclusive)
  }
}

/// Collects the ``MountEvidence`` of one mount. Needs no capabilities. Blocks on the disk.
package struct MountProbe {
  package let traits: FileSystemTraits
  let info: MountInfo?
  package let root: Descriptor
  package let status: FileStatus
  /// The name of the block device, such as `loop0`. For btrfs it is the first device.
  private let blockDevice: String?
  private let btrfsUUID: UUID?

  /// - Parameter root: any object of the mount, `O_PATH`.
  init(root: Descriptor, status: FileStatus, hasOtherServer: Bool = false) {
    self.root = root
    self.status = status
    let info = MountInfo.all(detailed: status.mnt_id).last { $0.kernelID == status.mnt_id }
    self.info = info
    var traits = FileSystemTraits(magic: try? Linux.fileSystemStatus(of: root).type, mount: info)
    traits.hasOtherServer = hasOtherServer
    self.traits = traits
    if traits.superblock == .sysfsByUUID, let uuid = Self.btrfsUUID(root) {
      btrfsUUID = uuid
      let devices = "/sys/fs/btrfs/\(uuid.uuidString.lowercased())/devices"
      blockDevice = (try? FileManager.default.contentsOfDirectory(atPath: devices))?.min()
    } else {
      btrfsUUID = nil
      let link = "/sys/dev/block/\(status.dev_major):\(status.dev_minor)"
      blockDevice = (try? FileManager.default.destinationOfSymbolicLink(atPath: link))?
        .split(separator: "/").last.map(String.init)
    }
  }

  /// The superblock's device number, which is unique while the file system is mounted.
  package var device: String {
    info.map { String(decoding: $0.device, as: UTF8.self) }
      ?? "\(status.dev_major):\(status.dev_minor)"
  }

  /// Whether another file system at this mount point could use the same handles for other files.
  var mayReuseHandles: Bool {
    traits.isImage || traits.hasHiddenSource || traits.isLayered || isOnReadOnlyDevice
      || blockDevice?.hasPrefix("loop") == true
  }

  /// A digest of the UUID, for file systems that do not draw inode generations at random; else 0.
  var uuidDigest: UInt64 {
    if let btrfsUUID { return stableHash(btrfsUUID.uuidString) }
    return traits.hasUUIDAsID ? UInt64(Linux.fileSystemID(of: root)) : 0
  }

  /// - Parameters:
  ///   - bootID: nil if it cannot be read.
  ///   - subvolume: the btrfs subvolume if handles do not name it, else 0.
  func evidence(bootID: String?, subvolume: UInt) -> (MountEvidence, ImageFile?) {
    func inThisBoot(_ fact: String?) -> String? {
      bootID.flatMap { boot in fact.map { "\(boot) \(device) \($0)" } }
    }
    var evidence = MountEvidence(
      volume: "\(traits.name) \(subvolume)", mount: inThisBoot(uniqueMountID),
      superblock: inThisBoot(superblock), attachment: inThisBoot(attachment))
    guard let image = imageFile else { return (evidence, nil) }
    let range = ["loop/offset", "loop/sizelimit"].compactMap(deviceAttribute)
    evidence.image = ([image.stamp] + range).joined(separator: " ")
    evidence.isImageConclusive = evidence.attachment != nil && isAttached(to: image)
    if evidence.isImageConclusive {
      evidence.imageWrite = "\(image.status.mtime.change) \(image.status.size)"
    }
    // After a power failure the same ctime could otherwise describe other contents.
    if evidence.isImageConclusive { evidence.isImageConclusive = image.synchronize() }
    return (evidence, image)
  }

  /// The random ID that the kernel draws at each boot.
  package static var bootID: String? { Linux.line(at: "/proc/sys/kernel/random/boot_id") }

  // MARK: Superblocks

  private var uniqueMountID: String? {
    var status = FileStatus()
    let mask = UInt32(CLINUX_STATX_MNT_ID_UNIQUE)
    let flags = Int32(CLINUX_AT_EMPTY_PATH) | Int32(CLINUX_AT_STATX_DONT_SYNC)
    guard clinux_statx(root.number, "", flags, mask, &status) == 0, status.mask & mask != 0 else {
      return nil
    }
    return "\(status.mnt_id)"
  }

  private var superblock: String? {
    switch traits.superblock {
    case .sysfsByDevice:
      let path = blockDevice.map { "\(traits.name)/\($0)" } ?? reportedSysfsPath
      // EROFS has such a directory since Linux 5.17.
      return path.flatMap { Self.sysfsNode("/sys/fs/" + $0) }
        ?? (traits.isImage ? attachmentOfThisMount : nil)
    case .sysfsByUUID:
      return btrfsUUID.flatMap { Self.sysfsNode("/sys/fs/btrfs/" + $0.uuidString.lowercased()) }
    case .backingDevice:
      return Self.sysfsNode("/sys/class/bdi/" + device + (blockDevice == nil ? "" : "-fuseblk"))
    case .fileSystemID:
      return "\(Linux.fileSystemID(of: root))"
    case .workDirectory:
      guard let path = info?.superblockOption("workdir"), path.hasPrefix("/"),
        let work = try? Linux.open(path: path + "/work", flags: Linux.pathFlags),
        let status = try? Linux.status(of: work), status.btime.nanoseconds != 0
      else { return nil }
      return "\(status.device) \(status.ino) \(status.btime.change)"
    case .cephClient:
      return try? ["ceph.cluster_fsid", "ceph.client_id"].map {
        String(decoding: try Linux.extendedAttribute(Array($0.utf8), of: root), as: UTF8.self)
      }.joined(separator: " ")
    case .loopAttachment:
      return attachmentOfThisMount
    }
  }

  /// Identifies a directory that the kernel creates at mount and removes at unmount. sysfs does not
  /// reuse inode numbers before a reboot, and they are the same in every mount namespace.
  private static func sysfsNode(_ path: String) -> String? {
    let sysfsMagic: UInt64 = 0x6265_6572
    guard let node = try? Linux.open(path: path, flags: Linux.pathFlag | O_CLOEXEC),
      (try? Linux.fileSystemStatus(of: node).type) == sysfsMagic,
      let status = try? Linux.status(of: node)
    else { return nil }
    return "\(path) \(status.ino)"
  }

  /// The path below `/sys/fs` of a file system without a block device, such as file-backed EROFS.
  private var reportedSysfsPath: String? {
    guard let opened = Self.openForReading(root) else { return nil }
    var path = [UInt8](repeating: 0, count: 128)
    let length = clinux_sysfs_path(opened.number, &path)
    return length > 0 ? String(decoding: path.prefix(Int(length)), as: UTF8.self) : nil
  }

  private static func btrfsUUID(_ root: Descriptor) -> UUID? {
    var bytes = [UInt8](repeating: 0, count: 16)
    guard let opened = openForReading(root), clinux_btrfs_uuid(opened.number, &bytes) == 0 else {
      return nil
    }
    return UUID(uuid: bytes.withUnsafeBytes { $0.loadUnaligned(as: uuid_t.self) })
  }

  // MARK: Block devices and image files

  private var isOnReadOnlyDevice: Bool { deviceAttribute("ro") == "1" }

  private var attachment: String? {
    guard let blockDevice, deviceAttribute("loop/autoclear") != nil else { return nil }
    // Disks have sequence numbers since Linux 5.15. The directory is new at each attachment too.
    return deviceAttribute("diskseq") ?? Self.sysfsNode("/sys/class/block/\(blockDevice)/loop")
  }

  /// With autoclear, which mount(8) sets, unmounting detaches the loop device.
  private var attachmentOfThisMount: String? {
    deviceAttribute("loop/autoclear") == "1" ? attachment : nil
  }

  private var imageFile: ImageFile? {
    guard traits.isImage || isOnReadOnlyDevice else { return nil }
    let isFileBacked = traits.mayLackDevice && blockDevice == nil
    return (isFileBacked ? info?.source : deviceAttribute("loop/backing_file"))
      .flatMap { ImageFile(path: $0) }
  }

  /// Whether the loop device reads this file. In a container its path may name another one.
  private func isAttached(to image: ImageFile) -> Bool {
    var backing = clinux_loop_backing()
    guard let blockDevice,
      let loop = try? Linux.open(path: "/dev/" + blockDevice, flags: O_RDONLY | O_CLOEXEC),
      clinux_loop_backing_file(loop.number, &backing) == 0
    else { return false }
    return backing.inode == image.status.ino && backing.device_major == image.status.dev_major
      && backing.device_minor == image.status.dev_minor
  }

  private func deviceAttribute(_ name: String) -> String? {
    blockDevice.flatMap { Linux.line(at: "/sys/class/block/\($0)/\(name)") }
  }

  fileprivate static func openForReading(_ object: Descriptor) -> Descriptor? {
    try? Linux.open(
      path: "/proc/self/fd/\(object.number)", flags: O_RDONLY | O_NONBLOCK | O_CLOEXEC)
  }
}

/// The file behind a read-only file system.
struct ImageFile: Sendable {
  let path: String
  private let descriptor: Descriptor
  private(set) var status: FileStatus

  /// Returns nil unless the file is on a local file system and was created by the kernel. Tools
  /// that build file systems offline write whole seconds, and could write the same times again.
  init?(path: String) {
    guard path.hasPrefix("/"),
      let descriptor = try? Linux.open(path: path, flags: Linux.pathFlags),
      let status = try? Linux.status(of: descriptor), status.type == .NF4REG,
      status.btime.nanoseconds != 0, status.ctime.nanoseconds != 0
    else { return nil }
    let host = FileSystemTraits(magic: try? Linux.fileSystemStatus(of: descriptor).type, mount: nil)
    guard host.vouchesForImages else { return nil }
    self.path = path
    self.descriptor = descriptor
    self.status = status
  }

  /// Changes whenever the contents do.
  var stamp: String { "\(status.ino) \(status.btime.change) \(status.change) \(status.size)" }

  /// Flushes the file to stable storage and returns whether that succeeded.
  func synchronize() -> Bool {
    MountProbe.openForReading(descriptor).map { fsync($0.number) == 0 } ?? false
  }

  /// Whether the contents may have changed since the previous call. A writer can restore the mtime,
  /// so any new ctime counts unless a rename, unlink, chmod or chown explains it.
  mutating func pollForWrites() -> Bool {
    guard let now = try? Linux.status(of: descriptor), now.change != status.change else {
      return false
    }
    defer { status = now }
    if now.mtime.change != status.mtime.change || now.size != status.size { return true }
    let atPath = try? Linux.status(of: Linux.open(path: path, flags: Linux.pathFlags))
    return atPath?.ino == now.ino && now.nlink == status.nlink && now.mode == status.mode
      && now.uid == status.uid && now.gid == status.gid
  }
}

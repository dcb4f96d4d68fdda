import Exports
import Glibc
import Linux
import Logging
import NFSv4
import Synchronization
import Telemetry

/// Finds the file systems that are mounted below exports, and releases them when they are idle or
/// have been replaced.
public final class MountTracker: Sendable {
  private let procFD: Descriptor
  private let cache: DescriptorCache
  private let removedFiles: RemovedFiles
  private let fileSystemGenerations: FileSystemGenerations
  private let options: DiskOptions
  /// Whether another MDS may take over. Nested mounts are not served then: they come and go on
  /// each machine separately, so a standby cannot verify them in advance.
  private let hasFailover: Bool
  private let problems: ProblemTracker
  private let logger: Logger
  /// Set when a mount is retired, until the state that clients hold on it has been ended.
  private let hasRetiredMounts = Atomic<Bool>(false)

  package init(
    procFD: Descriptor, cache: DescriptorCache, removedFiles: RemovedFiles,
    fileSystemGenerations: FileSystemGenerations,
    options: DiskOptions, hasFailover: Bool, problems: ProblemTracker, logger: Logger
  ) {
    self.procFD = procFD
    self.cache = cache
    self.removedFiles = removedFiles
    self.fileSystemGenerations = fileSystemGenerations
    self.options = options
    self.hasFailover = hasFailover
    self.problems = problems
    self.logger = logger
  }

  /// Returns the mount that an object is on.
  /// - Parameter near: the most likely mount.
  package func mount(
    of status: FileStatus, _ export: Export, near: FileSystemMount
  ) throws(Nfsstat4) -> FileSystemMount {
    if status.mnt_id == near.kernelID { return near }
    let found =
      if let known = export.mount(kernelID: status.mnt_id) {
        known
      } else {
        try mount(export) { $0.kernelID == status.mnt_id }
      }
    guard export.includes(found) else { throw .NFS4ERR_ACCESS }
    return found
  }

  /// The mount that a handle names.
  package func mount(id: UInt32, _ export: Export) throws(Nfsstat4) -> FileSystemMount {
    if let known = export.mount(id: id) { return known }
    return try mount(export) { mountID(of: $0, export) == id }
  }

  /// Returns an object's mount for a one-off access, without keeping the file system busy.
  package func transientMount(
    of status: FileStatus, _ export: Export
  ) throws(Nfsstat4) -> FileSystemMount {
    let found =
      if let known = export.mount(kernelID: status.mnt_id) {
        known
      } else {
        try find(export, isWritable: false) { $0.kernelID == status.mnt_id }
      }
    guard export.includes(found) else { throw .NFS4ERR_ACCESS }
    return found
  }

  /// Whether an entry of a directory is a mount that `crossmnt: false` excludes.
  func isUnexported(_ entry: FileStatus, in directory: PosixObject.File) -> Bool {
    let export = directory.export
    guard entry.mnt_id != directory.mount.kernelID, !export.definition.crossesMounts else {
      return false
    }
    guard entry.device == export.rootMount.device else { return true }
    do throws(Nfsstat4) {
      _ = try transientMount(of: entry, export)
      return false
    } catch {
      return error == .NFS4ERR_ACCESS
    }
  }

  /// Records where the mounts in use are now, and stops serving those that no export has there.
  /// - Returns: whether one has moved, so that another export may decide on it.
  func locateMounts(of export: Export) -> Bool {
    let nested = export.knownMounts.filter { $0.id != 0 }
    let table = nested.isEmpty ? [] : MountInfo.all()
    var hasMoved = false
    for mount in nested {
      if let info = table.first(where: { $0.kernelID == mount.kernelID }) {
        let path = effectivePath(of: info, among: table, export)
        if mount.path.withLock({ exchange(&$0, with: path) }) != path { hasMoved = true }
      }
      guard !export.includes(mount), !export.leavesToNestedExport(mount) else { continue }
      export.remove(mount)
      retire(mount)
    }
    return hasMoved
  }

  /// Returns the nested mounts of an export that have not been accessed, without keeping them busy.
  private func unusedMounts(of export: Export) -> [FileSystemMount] {
    MountInfo.all().filter {
      mountID(of: $0, export) != nil && export.mount(kernelID: $0.kernelID) == nil
    }.compactMap { info in
      try? find(export, isWritable: false) { $0.kernelID == info.kernelID }
    }
  }

  private func mount(
    _ export: Export, where isWanted: (MountInfo) -> Bool
  ) throws(Nfsstat4) -> FileSystemMount {
    if let info = MountInfo.all().last(where: isWanted) { reportRefusal(of: info, in: export) }
    let (mount, replaced) = export.add(
      try find(export, isWritable: export.isWritable, where: isWanted))
    if let replaced { retire(replaced) }
    logLimitations(of: mount, in: export)
    if mount.handleMount == nil, export.rootMount.handleMount != nil {
      logger.notice(
        "a nested mount cannot use kernel filehandles; using the index in state_dir instead",
        metadata: ["export": "\(export.definition.pseudo)"])
    }
    removedFiles.prepare(on: mount, of: export)
    return mount
  }

  /// Reports a mount that a request has reached, if `find` refuses it and the operator can help.
  private func reportRefusal(of listed: MountInfo, in export: Export) {
    let info = MountInfo.all(detailed: listed.kernelID).last { $0.kernelID == listed.kernelID }
    let detail: String
    if FileSystemTraits(magic: nil, mount: info).isFiler {
      let below = String(decoding: relativePath(of: listed, export) ?? [], as: UTF8.self)
      let above = export.definition.pseudo
      let entry = FilerEntry(
        info, directory: listed.point, pseudo: (above == "/" ? "" : above) + "/" + below,
        hasLocalLocks: options.hasLocalLocks)
      detail = "it is an NFS mount, so its export needs \(entry)"
    } else if hasFailover {
      detail = "it cannot fail over unless every MDS mounts and exports it"
    } else {
      return
    }
    let point = String(decoding: listed.point, as: UTF8.self)
    problems.report(Problem(.nestedMountRefused, subject: point, detail: detail))
  }

  private func find(
    _ export: Export, isWritable: Bool, where isWanted: (MountInfo) -> Bool
  ) throws(Nfsstat4) -> FileSystemMount {
    let table = MountInfo.all()
    guard let info = table.last(where: isWanted),
      let path = relativePath(of: info, export), !path.isEmpty,
      let id = mountID(of: info, export)
    else { throw .NFS4ERR_STALE }
    guard !hasFailover else { throw .NFS4ERR_ACCESS }
    let root: Descriptor
    let status: FileStatus
    do throws(Errno) {
      root = try Linux.openBeneath(path, in: export.root)
      status = try Linux.status(of: root)
      if KernelFileSystem.contains(try Linux.fileSystemStatus(of: root).type) {
        throw Errno(EACCES)
      }
    } catch {
      throw Nfsstat4(error)
    }
    guard status.mnt_id == info.kernelID else { throw .NFS4ERR_STALE }
    let probe = MountProbe(root: root, status: status, hasOtherServer: options.isTrial)
    guard !probe.traits.isFiler else { throw .NFS4ERR_ACCESS }
    let covered = coveredFileid(path, export)
    let point = effectivePath(of: info, among: table, export)
    let isSelfBound = status.device == export.rootMount.device && status.ino == covered
    // Handles from the time of `crossmnt` stay valid if the mount has got an export of its own.
    guard
      export.definition.crossesMounts || isSelfBound || export.leavesToNestedExport(mountAt: point)
    else {
      throw .NFS4ERR_ACCESS
    }
    return FileSystemMount(
      id: id, path: point, probe: probe, coveredFileid: covered, options: options,
      isWritable: isWritable, export: export.definition,
      generations: fileSystemGenerations)
  }

  /// The path of each nested mount in use, by its kernel ID. It reveals a rename above the mount.
  func places(of export: Export) -> [UInt64: [UInt8]] {
    var places: [UInt64: [UInt8]] = [:]
    for mount in export.knownMounts where mount.id != 0 {
      places[mount.kernelID] = export.relativePath(of: mount.root, procFD) ?? []
    }
    return places
  }

  private func effectivePath(of info: MountInfo, among table: [MountInfo], _ export: Export)
    -> [ArraySlice<UInt8>]
  {
    (relativePath(of: info.effective(among: table), export) ?? []).split(
      separator: UInt8(ascii: "/"))
  }

  private func relativePath(of info: MountInfo, _ export: Export) -> [UInt8]? {
    guard var top = try? Linux.linkText("\(export.root.number)", in: procFD.number) else {
      return nil
    }
    if info.point == top { return [] }
    if top.last != UInt8(ascii: "/") { top.append(UInt8(ascii: "/")) }
    return info.point.starts(with: top) ? Array(info.point.dropFirst(top.count)) : nil
  }

  package func mountID(of info: MountInfo, _ export: Export) -> UInt32? {
    guard let path = relativePath(of: info, export), !path.isEmpty else { return nil }
    return max(1, UInt32(truncatingIfNeeded: stableHash(path)))
  }

  /// The inode number that a mount point's parent directory lists.
  private func coveredFileid(_ path: [UInt8], _ export: Export) -> UInt64? {
    let slash = UInt8(ascii: "/")
    let cut = path.lastIndex(of: slash)
    let parentPath = cut.map { Array(path[..<$0]) } ?? [UInt8(ascii: ".")]
    let name = cut.map { Array(path[($0 + 1)...]) } ?? path
    guard let parent = try? Linux.openBeneath(parentPath, in: export.root) else { return nil }
    var found: UInt64?
    try? Linux.scan(parent, descriptors: procFD) { record in
      if record.nameBytes == name { found = record.ino }
      return found == nil
    }
    return found
  }

  /// Drops the cached objects of a mount that another one has replaced. A copy of a file system has
  /// the same handles, and they must resolve to the copy from now on.
  func retire(_ mount: FileSystemMount) {
    mount.isRetired.store(true, ordering: .releasing)
    let dropped = cache.evict { $0.mount === mount }
    withExtendedLifetime(dropped) {}
    hasRetiredMounts.store(true, ordering: .releasing)
  }

  /// Whether a mount was retired since the previous call. The caller must then revoke the state
  /// that clients hold on it.
  public func takeRetirement() -> Bool {
    hasRetiredMounts.exchange(false, ordering: .acquiringAndReleasing)
  }

  /// Releases nested mounts without open files, so that they can be unmounted. They are reopened on
  /// their next use.
  public func releaseIdleMounts(of export: Export) {
    let below = export.knownMounts.filter { $0.id != 0 }
    guard !below.isEmpty else { return }
    let used = cache.objects.withLock(\.pinnedMounts)
    let idle = below.filter { mount in
      // A mount that cannot be recognized after reopening would get a new cache generation each
      // time.
      let evidence = mount.generation.evidence
      return !used.contains(ObjectIdentifier(mount))
        && (evidence.survivesRestart || evidence.mount != nil)
    }
    guard !idle.isEmpty else { return }
    let dropped = cache.evict { file in idle.contains { $0 === file.mount } }
    for mount in idle { export.remove(mount) }
    withExtendedLifetime(dropped) {}
  }

  /// Deletes the files preserved by the previous run that are not open, once the grace period is
  /// over. It includes file systems that have not been accessed since. Blocks on the disk.
  public func settleRemovedFiles(of export: Export) {
    for mount in export.knownMounts + unusedMounts(of: export) {
      removedFiles.recover(on: mount, of: export)
    }
  }

  /// Logs limitations that the server cannot confirm or that do not affect most workloads.
  func logLimitations(of mount: FileSystemMount, in export: Export) {
    let metadata: Logger.Metadata = [
      "export": "\(export.definition.pseudo)", "mount": "\(mount.mountPoint ?? "?")",
      "type": "\(mount.info?.type ?? mount.traits.name)",
    ]
    if hasFailover, mount.traits.isSharedBetweenHosts {
      logger.notice(
        "with failover, clients' locks do not apply to other users of the shared file system",
        metadata: metadata)
    } else if hasFailover {
      logger.notice(
        "the export is on a local file system, so only an MDS on this machine can take over",
        metadata: metadata)
    }
    if hasFailover, MountInfo.all().contains(where: { mountID(of: $0, export) != nil }) {
      logger.warning(
        "with failover, a file system mounted below an export is served only as its own export",
        metadata: metadata)
    }
    if mount.traits.forgetsHandles {
      logger.warning(
        """
        filehandles on FUSE become stale when the kernel evicts an inode, unless the daemon \
        supports NFS export; mount it with -o noforget
        """, metadata: metadata)
    }
    if mount.traits.isLayered, export.isWritable, !mount.hasOverlayIndex {
      logger.warning(
        """
        changing a hard-linked file of a lower layer breaks the link and makes its filehandle \
        stale; mount the overlay with index=on
        """, metadata: metadata)
    }
    if !mount.traits.isSupported {
      logger.warning(
        """
        this file system type is not supported: filehandles may become stale, and peers rely on \
        its ctime; see "File systems" in docs/reference/exports.md
        """, metadata: metadata)
    }
    if !mount.generation.evidence.survivesRestart {
      logger.warning(
        """
        the file system cannot be recognized after a restart in another mount namespace, which \
        will make caches cold; see "Replacing a file system" in docs/reference/exports.md
        """, metadata: metadata)
    }
  }
}

extension Problem.Kind {
  public static let nestedMountRefused = Problem.Kind(
    "nested_mount_refused",
    summary: "a file system that is mounted below an export is not served",
    remedy: "give it an entry of its own in 'exports' and reload, or unmount it")
}

import Glibc
import Linux
import Logging
import Support
import Synchronization

/// Preserves files whose last link a client removed while they were open.
///
/// A file system deletes such a file when its last descriptor is closed, which happens when this
/// process exits. Clients that reclaim their opens after a restart would find the files gone. Each
/// file therefore gets a link in a hidden directory at the root of its mount. The link stays until
/// the last close or, after a restart, until the open can no longer be reclaimed.
///
/// Files that local processes remove are noticed too late to be preserved.
public final class RemovedFiles: Sendable {
  /// The name of the hidden directory. Clients cannot see, create or remove an entry with this
  /// name.
  package static let directoryName = Array(".p2pnfs-removed".utf8)

  /// The mount and export of a preserved file.
  package struct Location: Sendable {
    package let mount: FileSystemMount
    package let export: Export
  }

  private let files = Mutex<[InodeKey: Location]>([:])
  /// The file systems, by device, on which a file could not be preserved.
  private let failures = Mutex(BoundedCache<UInt64, Bool>(capacity: 256))
  private let count = Atomic<Int>(0)
  private let settled = Atomic<Bool>(false)
  private let procFD: Descriptor
  private let cache: DescriptorCache
  private let index: PathIndex
  private let logger: Logger

  package init(procFD: Descriptor, cache: DescriptorCache, index: PathIndex, logger: Logger) {
    self.procFD = procFD
    self.cache = cache
    self.index = index
    self.logger = logger
  }

  /// Whether a path names a file in the hidden directory.
  package static func keeps(_ path: [UInt8]) -> Bool {
    path.split(separator: UInt8(ascii: "/")).dropLast().last.map { $0.elementsEqual(directoryName) }
      ?? false
  }

  private var isEmpty: Bool { count.load(ordering: .relaxed) == 0 }

  /// Whether the grace period is over, so that files left by the previous run may be released.
  package var isSettled: Bool { settled.load(ordering: .acquiring) }

  /// Records that the grace period has ended, so that no client can reclaim a removed file.
  public func settle() { settled.store(true, ordering: .releasing) }

  /// - Returns: an object's status with the hidden link subtracted from its link count.
  package func asClientsSee(_ status: FileStatus) -> FileStatus {
    guard !isEmpty, status.nlink > 0, contains(status) else { return status }
    var status = status
    status.nlink -= 1
    return status
  }

  package func contains(_ status: FileStatus) -> Bool { location(of: status) != nil }

  private func location(of status: FileStatus) -> Location? {
    files.withLock { $0[InodeKey(status)] }
  }

  private func insert(_ status: FileStatus, _ location: Location) {
    files.withLock { files in
      files[InodeKey(status)] = location
      count.store(files.count, ordering: .relaxed)
    }
  }

  /// - Returns: the file's location; nil if it was not preserved.
  private func remove(_ status: FileStatus) -> Location? {
    files.withLock { files in
      let location = files.removeValue(forKey: InodeKey(status))
      count.store(files.count, ordering: .relaxed)
      return location
    }
  }

  private func isFirstFailure(on mount: FileSystemMount) -> Bool {
    failures.withLock { failures in
      defer { failures[mount.device] = true }
      return failures[mount.device] == nil
    }
  }

  /// Creates the hidden link of an open file and flushes it to stable storage.
  /// - Returns: whether the link exists. If it cannot be created (another btrfs subvolume, or an
  ///   NFS server that denies writing at the root), the file is lost when this process exits.
  package func preserve(
    _ descriptor: Descriptor, _ status: FileStatus, on mount: FileSystemMount, of export: Export
  ) -> Bool {
    do throws(Errno) {
      let directory = try makeHiddenDirectory(on: mount)
      do throws(Errno) {
        try Linux.link(descriptor, as: Self.hiddenName(status), in: directory, descriptors: procFD)
      } catch {
        // An existing link is left over from a removal that failed part way.
        guard error.code == EEXIST else { throw error }
      }
      insert(status, Location(mount: mount, export: export))
      try Linux.synchronize(directory)
      guard mount.handleMount == nil else { return true }
      let kept = try hiddenLocation(of: status, in: directory, on: mount)
      index.record(
        [
          PathIndex.Entry(
            identity: kept.parent,
            location: PathIndex.Location(parent: mount.rootIdentity, name: Self.directoryName)),
          PathIndex.Entry(identity: mount.identity(of: descriptor, status), location: kept),
        ], exportID: export.id)
      return true
    } catch {
      logFailure(on: mount, of: export, error)
      return false
    }
  }

  /// Removes a file's hidden link.
  package func discard(_ status: FileStatus) {
    guard let location = remove(status),
      let directory = try? openHiddenDirectory(on: location.mount)
    else { return }
    let name = Self.hiddenName(status)
    let hasOthers = ((try? Linux.status(of: name, in: directory).nlink) ?? 0) > 1
    let kept = try? hiddenLocation(of: status, in: directory, on: location.mount)
    let identity = Linux.withCString(name) {
      location.mount.identity(of: directory, name: $0, status)
    }
    try? Linux.remove(name, in: directory, isDirectory: false)
    guard location.mount.handleMount == nil else { return }
    if hasOthers, let kept {
      index.forget(identity, at: kept, exportID: location.export.id)
    } else {
      index.forget(identity, exportID: location.export.id)
    }
  }

  /// Removes a file's hidden link after its last close. During the grace period the link stays,
  /// because a client may still reclaim an open.
  package func release(_ object: PosixObject) {
    let file = object.backing
    guard !isEmpty, isSettled, let status = try? Linux.status(of: file.descriptor),
      contains(status), !cache.objects.withLock({ $0.isPinned(object.fileKey) })
    else { return }
    discard(status)
    cache.forget(object)
  }

  /// Prepares a file system that is about to be served. The hidden directory is created now,
  /// because files are often removed when the disk is already full.
  func prepare(on mount: FileSystemMount, of export: Export) {
    if export.isWritable {
      do throws(Errno) {
        _ = try makeHiddenDirectory(on: mount)
      } catch {
        // `DiskExports` logs read-only mounts. A bind-mounted file has no entries to remove.
        if error.code != EROFS, error.code != ENOTDIR { logFailure(on: mount, of: export, error) }
      }
    }
    recover(on: mount, of: export)
  }

  /// Removes the hidden directory from a directory that is about to be removed and looks empty to
  /// clients. It has one if it is or was an export's root.
  package func removeHiddenDirectory(in directory: Descriptor) {
    try? Linux.remove(Self.directoryName, in: directory, isDirectory: true)
  }

  /// Finds the files that a previous run preserved.
  func recover(on mount: FileSystemMount, of export: Export) {
    guard let directory = try? openHiddenDirectory(on: mount) else { return }
    var found: [[UInt8]] = []
    try? Linux.scan(directory, descriptors: procFD) { record in
      if !record.isHidden { found.append(record.nameBytes) }
      return true
    }
    for name in found {
      guard let status = try? Linux.status(of: name, in: directory) else { continue }
      guard name == Self.hiddenName(status) else {
        // The entry came with a copy of the export, so no client has it open.
        if isSettled { try? Linux.remove(name, in: directory, isDirectory: false) }
        continue
      }
      insert(status, Location(mount: mount, export: export))
      let identity = Linux.withCString(name) { mount.identity(of: directory, name: $0, status) }
      let key = PosixObject.File.Key(identity, mount)
      if isSettled, !cache.objects.withLock({ $0.isPinned(key) }) { discard(status) }
    }
  }

  private func logFailure(on mount: FileSystemMount, of export: Export, _ error: Errno) {
    guard isFirstFailure(on: mount) else { return }
    logger.warning(
      """
      cannot use a private directory at the root of the file system; files that are removed \
      while open will not survive a restart of the MDS
      """,
      metadata: [
        "export": "\(export.definition.pseudo)",
        "directory": "\(String(decoding: RemovedFiles.directoryName, as: UTF8.self))",
        "error": "\(error.text)",
      ])
  }

  private static func hiddenName(_ status: FileStatus) -> [UInt8] { Array("\(status.ino)".utf8) }

  private func hiddenLocation(
    of status: FileStatus, in directory: Descriptor, on mount: FileSystemMount
  ) throws(Errno) -> PathIndex.Location {
    PathIndex.Location(
      parent: mount.identity(of: directory, try Linux.status(of: directory)),
      name: Self.hiddenName(status))
  }

  private func makeHiddenDirectory(on mount: FileSystemMount) throws(Errno) -> Descriptor {
    do throws(Errno) {
      try Linux.makeDirectory(Self.directoryName, in: mount.root, mode: 0o700)
    } catch {
      guard error.code == EEXIST else { throw error }
    }
    mount.hasHiddenDirectory.store(true, ordering: .relaxed)
    return try openHiddenDirectory(on: mount)
  }

  /// - Throws: EPERM if the directory belongs to another user.
  private func openHiddenDirectory(on mount: FileSystemMount) throws(Errno) -> Descriptor {
    let directory = try Linux.open(
      Self.directoryName, in: mount.root,
      flags: O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    guard try Linux.status(of: directory).uid == geteuid() else { throw Errno(EPERM) }
    return directory
  }

  package var tableSizes: [TableSize] {
    [TableSize("removed_open_files", files.withLock { $0.count })]
  }
}

extension DirectoryRecord {
  /// Whether this is `.`, `..` or the server's hidden directory.
  package var isHidden: Bool {
    let dot = CChar(UInt8(ascii: "."))
    guard nameLength > 0, name[0] == dot else { return false }
    return nameLength == 1 || nameLength == 2 && name[1] == dot
      || nameLength == RemovedFiles.directoryName.count
        && nameBytes == RemovedFiles.directoryName
  }
}

import Dispatch
import Exports
import Glibc
import Linux
import NFSv4
import Support
import Synchronization
import Telemetry

/// Keeps a version that peers share from getting other contents without a new ctime.
///
///     cause                     file system                 defence
///     a store to a mapped page  ext4, xfs and most others   no file with a writer is hashed
///                               overlayfs, or no leases     pages are written back before hashing
///                               tmpfs, ramfs                `CloseWatch`
///                               remote                      `p2pnfs refresh`
///     a failed write-back       any on a local disk         a flush soon after hashing
///
/// Writing a page back protects it, so that the next store moves the ctime.
public final class SilentChanges: Sendable {
  private let host: HostFiles
  private let registry: DiskExports
  private let generations: FileSystemGenerations
  private let storage: StableStorage
  private let closes: CloseWatch
  private let names: NameWatch
  private let problems: ProblemTracker
  /// The value of `StableStorage.lossCount` at the last tick.
  private let knownLosses = Atomic<UInt32>(0)

  init(
    host: HostFiles, registry: DiskExports, generations: FileSystemGenerations,
    storage: StableStorage, closes: CloseWatch, names: NameWatch, problems: ProblemTracker
  ) {
    self.host = host
    self.registry = registry
    self.generations = generations
    self.storage = storage
    self.closes = closes
    self.names = names
    self.problems = problems
  }

  /// Ensures that any later change of a file's contents gives it a new version. Call it before
  /// reading data for peers, and compare the version afterwards. Blocks on the disk.
  /// - Parameter file: open for reading.
  /// - Throws: NFS4ERR_DELAY while the file has a writer; NFS4ERR_ACCESS if it cannot be shared,
  ///   which is reported as a problem; I/O errors.
  public func protect(_ file: PosixFile) throws(Nfsstat4) {
    let mount = file.backing.mount
    let ended = mount.generation.ended
    let status = try host.lastSeenStatus(of: file.descriptor)
    if mount.showsWriters {
      if !ended.table.isShared { ended.update { $0.isShared = true } }
      try protect(local: file, status)
    }
    let count = ended.count(of: status)
    let isWatched = mount.traits.hidesWrites
    if count > 0 || isWatched, !ended.isStored, !save() { throw .NFS4ERR_ACCESS }
    let mayHaveLostPages = ended.table.mayHaveLostPages(status)
    guard count > 0 || mayHaveLostPages else { return }
    // The cached pages may differ from what the disk or the server has.
    try file.backing.rereadVersion.withLock { version throws(Nfsstat4) in
      guard version != status.change &+ count else { return }
      if mayHaveLostPages { _ = try storage.writeBack(file.descriptor) }
      Linux.dropPages(of: file.descriptor)
      // Linux does not drop a page that a program has mapped.
      if mayHaveLostPages, Linux.hasPages(file.descriptor, byteCount: Int(clamping: status.size)) {
        let detail = "peers do not get a possibly damaged file while a local program has it mapped"
        problems.report(
          Problem(.writeBackFailed, subject: file.backing.export.definition.path, detail: detail))
        throw .NFS4ERR_ACCESS
      }
      version = status.change &+ count
    }
  }

  /// In a trial, ensures that a client notices any later write to a file that it is about to read.
  /// - Returns: false if that must block on the state store, and `mayBlock` forbids it.
  func watch(forClient file: PosixFile, mayBlock: Bool) -> Bool {
    let mount = file.backing.mount
    guard mount.showsWriters else { return true }
    let ended = mount.generation.ended
    // A restart loses the watches, and ends their versions only if this is stored.
    if !ended.table.isShared {
      guard mayBlock else { return false }
      ended.update { $0.isShared = true }
      save()
    }
    if closes.add(file) { return true }
    _ = refusal(of: file, "no inotify watch is left, so clients read some files again")
    closes.evictOne()
    if !closes.add(file), let status = try? host.status(of: file.descriptor) {
      ended.update { $0.end(inode: status.ino, ctime: status.change) }
    }
    return true
  }

  /// Returns the error that `protect` is expected to throw, without watching, flushing, storing or
  /// reporting anything. Failures of the disk or the state store are not predicted.
  /// - Parameter file: open for reading.
  public func obstacle(toProtecting file: PosixFile) -> Nfsstat4? {
    let mount = file.backing.mount
    guard mount.showsWriters, let status = try? host.lastSeenStatus(of: file.descriptor) else {
      return nil
    }
    if !mount.traits.hasOtherServer {
      let hasWriter = WriterWatch.hasWriter(file.descriptor)
      if hasWriter == true { return .NFS4ERR_DELAY }
      if hasWriter == nil, mount.traits.isInMemory { return .NFS4ERR_ACCESS }
    }
    let needsWatch = mount.traits.hidesWrites
    let isUndetectable =
      needsWatch && !closes.canAdd(status) || mayBeInMemoryLayer(status, of: mount)
    return isUndetectable ? .NFS4ERR_ACCESS : nil
  }

  private func mayBeInMemoryLayer(_ status: FileStatus, of mount: FileSystemMount) -> Bool {
    // A ctime without nanoseconds comes from an image in a lower layer.
    mount.mayHaveUpperLayerInMemory && status.change >= HostClock.bootChange
      && status.ctime.nanoseconds != 0
  }

  private func protect(local file: PosixFile, _ status: FileStatus) throws(Nfsstat4) {
    let mount = file.backing.mount
    let hasWriter = mount.traits.hasOtherServer ? nil : WriterWatch.hasWriter(file.descriptor)
    guard hasWriter != true else { throw .NFS4ERR_DELAY }
    if mount.traits.hidesWrites {
      guard hasWriter != nil || mount.traits.hasOtherServer else {
        throw refusal(of: file, "the kernel refuses leases")
      }
      guard closes.add(file) else { throw refusal(of: file, "no inotify watch is left") }
      if mount.traits.isInMemory { return }
    }
    let isRecent = mount.flushes.withLock { flushes in
      guard status.change >= flushes.cleanBefore else { return false }
      flushes.request()
      return true
    }
    // On overlayfs, the lease check misses a mapping whose descriptor has been closed.
    guard hasWriter == nil || mount.traits.isLayered else { return }
    do throws(Nfsstat4) {
      if try storage.writeBack(file.descriptor) { return }
      if isRecent { try storage.synchronize(file.descriptor) }
    } catch {
      endVersion(status, on: mount)
      throw error
    }
    if mayBeInMemoryLayer(status, of: mount) {
      throw refusal(of: file, "the upper layer of the overlay is on tmpfs or cannot be found")
    }
  }

  private func refusal(of file: PosixFile, _ reason: String) -> Nfsstat4 {
    let path = file.backing.export.definition.path
    problems.report(Problem(.writersUndetectable, subject: path, detail: reason), for: .seconds(60))
    return .NFS4ERR_ACCESS
  }

  /// Gives a regular file a new change attribute, because its contents may have changed. Blocks on
  /// the file system and the state store.
  /// - Throws: I/O errors, or the status that OPEN returns for another type of object.
  /// - Returns: whether the new attribute is stored. If not, that is reported and tried again.
  @discardableResult
  public func endVersion(of object: PosixObject) throws(Nfsstat4) -> Bool {
    let file = try object.regularFile()
    if let opened = try? host.reopenAsReader(file, flags: O_RDONLY | FileOpener.openFlags) {
      Linux.dropPages(of: opened)
    }
    return endVersion(try host.status(of: file.descriptor), on: file.mount)
  }

  /// Ends the version that has this status. Returns whether that is stored.
  @discardableResult
  private func endVersion(_ status: FileStatus, on mount: FileSystemMount) -> Bool {
    mount.generation.ended.update { $0.end(inode: status.ino, ctime: status.change) }
    return save()
  }

  /// Starts the flushes that are due and stores the ended versions. Call it about once a second.
  /// Blocks on the state store.
  /// - Returns: whether many versions may have ended since the last call.
  public func tick() -> Bool {
    closes.readEvents()
    names.expire()
    let losses = storage.lossCount
    let hasNewLoss = knownLosses.exchange(losses, ordering: .relaxed) != losses
    var hasNewPeriod = false
    for export in registry.exports {
      for mount in export.knownMounts {
        if mount.generation.ended.takeNewPeriod() { hasNewPeriod = true }
        let isDue = mount.flushes.withLock { flushes in
          if hasNewLoss, flushes.due != nil { flushes.due = 0 }
          guard !flushes.isRunning, flushes.due ?? .max <= HostClock.uptime else { return false }
          flushes.isRunning = true
          flushes.due = nil
          return true
        }
        if isDue { DispatchQueue(label: "p2pnfs.flush").async { self.flush(mount, of: export) } }
      }
    }
    save()
    return hasNewPeriod
  }

  /// Flushes a file system. If it has lost data, ends all versions since the previous flush.
  ///
  /// Linux reports a failed write-back to a new descriptor of the file only until some program has
  /// seen it. syncfs(2) still reports it, but does not name the file.
  func flush(_ mount: FileSystemMount, of export: Export) {
    let began = HostClock.uptime
    // A write sets the ctime before it copies its data.
    let covered = HostClock.change(secondsAgo: SettlingClock.settlingNanoseconds / 1_000_000_000)
    let root =
      mount.handleMount
      ?? mount.flushes.withLock { $0.root }
      ?? (try? host.reopen(mount.root, flags: O_RDONLY | FileOpener.openFlags, as: nil))
    do throws(Errno) {
      if let root { try Linux.synchronizeFileSystem(of: root) }
    } catch {
      storage.recordLoss()
      let start = mount.flushes.withLock { $0.cleanBefore }
      let end = max(start, HostClock.change())
      mount.generation.ended.update { table in
        table.losses = min(start, table.losses?.lowerBound ?? .max)...end
        table.end(start...end)
      }
      save()
      problems.report(
        Problem(.writeBackFailed, subject: export.definition.path, detail: error.text))
    }
    mount.flushes.withLock { flushes in
      flushes.isRunning = false
      flushes.root = root
      if root == nil { flushes.request() } else { flushes.cleanBefore = covered }
      // A slow flush is repeated less often.
      flushes.delaySeconds = min(
        60, max(FileSystemMount.flushDelaySeconds, 4 * (HostClock.uptime - began)))
      if flushes.due != nil { flushes.due = HostClock.uptime + flushes.delaySeconds }
    }
  }

  @discardableResult
  private func save() -> Bool {
    do {
      try generations.saveEndedVersions()
      return true
    } catch {
      problems.report(
        Problem(.versionsNotSaved, subject: FileSystemGenerations.document, detail: "\(error)"),
        for: Problem.recurrence)
      return false
    }
  }

  var tableSizes: [TableSize] {
    [
      TableSize("file_watches", closes.count),
      TableSize("name_watches", names.count),
      TableSize("changed_directories", names.reportedCount),
      TableSize("ended_versions", generations.endedVersionCount),
    ]
  }
}

extension Problem.Kind {
  static let writeBackFailed = Problem.Kind(
    "write_back_failed",
    summary: "an exported file system could not write data to its disk, and may have lost it",
    remedy: "check the kernel log and the volume's free space, then verify recently written files")
  static let writersUndetectable = Problem.Kind(
    "writers_undetectable",
    summary: "peers do not get some files, because a writer on the server could go unnoticed",
    remedy: """
      raise fs.inotify.max_user_watches to four times the number of files, and give the MDS \
      CAP_LEASE; or move the files from tmpfs to a disk
      """)
  static let versionsNotSaved = Problem.Kind(
    .stateNotSaved,
    summary: "the MDS cannot record changes that moved no ctime, so peers do not get those files")
}

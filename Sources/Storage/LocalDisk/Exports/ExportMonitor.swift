import Glibc
import Linux
import Synchronization
import Telemetry

/// Detects file systems that were replaced, or whose filehandles or access times are unreliable.
public final class ExportMonitor: Sendable {
  private let mountTracker: MountTracker
  private let registry: DiskExports
  private let fileSystemGenerations: FileSystemGenerations
  private let problems: ProblemTracker
  /// For `checkFileSystems`. A watch reports each change only once, so it cannot be shared.
  private let replacementWatch = MountWatch()
  private let lastPlaces = Mutex<[[UInt64: [UInt8]]]>([])
  /// The state of `takeExportsWithChangedMounts`: a watch, and each export's last known submounts.
  private let nestingWatch = MountWatch()
  private let nestedMounts = Mutex<[UInt32: [MountInfo]]>([:])

  package init(
    mountTracker: MountTracker, registry: DiskExports,
    fileSystemGenerations: FileSystemGenerations, problems: ProblemTracker
  ) {
    self.mountTracker = mountTracker
    self.registry = registry
    self.fileSystemGenerations = fileSystemGenerations
    self.problems = problems
  }

  /// Returns the problems of the file systems in use, and detects overwritten images and replaced
  /// nested mounts. May block on a local disk. Call it about once a second.
  public func checkFileSystems() -> [Problem] {
    // A client that has crossed a mount point does not look it up again, so lookups are not enough.
    // The mount table reports no change if a directory above a mount point is renamed.
    let places = registry.exports.map(mountTracker.places)
    let hasMoved = lastPlaces.withLock { exchange(&$0, with: places) } != places
    if replacementWatch.haveChanged || hasMoved {
      retireReplacedMounts()
      registry.updateAliases()
    }
    var problems: [Problem] = []
    for export in registry.exports {
      let definition = export.definition
      for mount in export.knownMounts {
        let subject = mount.id == 0 ? definition.path : mount.mountPoint ?? definition.path
        var kinds = mount.overlayProblems
        if definition.requiresAccessTimes, !mount.recordsAccessTimes {
          kinds.append(.atimeNotRecorded)
        }
        problems += kinds.map { Problem($0, subject: subject) }
        if let image = mount.generation.checkImage() {
          fileSystemGenerations.recordOverwritten(mount.generation)
          problems.append(Problem(.imageOverwritten, subject: subject, detail: image))
        }
      }
    }
    return problems
  }

  /// Returns the exports with `serve.metadata` below which a file system may have been mounted or
  /// unmounted since the last call. inotify does not report that.
  public func takeExportsWithChangedMounts() -> Set<UInt32> {
    guard nestingWatch.haveChanged else { return [] }
    let exports = registry.exports.filter(\.definition.servesMetadata)
    let mounts = exports.isEmpty ? [] : MountInfo.all()
    var current: [UInt32: [MountInfo]] = [:]
    for export in exports {
      current[export.id] = mounts.filter { mountTracker.mountID(of: $0, export) != nil }
    }
    return nestedMounts.withLock { [current] previous in
      defer { previous = current }
      return Set(current.keys.filter { previous[$0] != current[$0] })
    }
  }

  /// Reports exports whose path was mounted over, unmounted, renamed or removed. The server does
  /// not follow by itself: between an unmount and the next mount it would serve an empty directory.
  /// It also updates `Export.isResponsive`, and waits two seconds when an export stalls.
  public func checkExportPaths() {
    for export in registry.exports where export.takeProbe() && export.checkResponse() {
      let path = export.definition.path
      let detail: String
      let result = export.timedCalls.run { Result { () throws(Errno) in try export.isAtItsPath() } }
      do throws(Errno) {
        if try result?.get() != false {
          problems.resolve(.exportReplaced, subject: path)
          continue
        }
        detail = "another directory or file system is there now"
      } catch {
        guard error.code == ENOENT || error.code == ENOTDIR else { continue }
        detail = "no directory is there now"
      }
      export.recordUse()
      problems.report(
        Problem(.exportReplaced, subject: path, detail: detail), for: Problem.recurrence)
    }
  }

  /// Stops serving file systems below the exports that were unmounted, moved out or mounted over.
  public func retireReplacedMounts() {
    // Listed first, so that a mount that comes into use meanwhile does not look unmounted.
    let nested = registry.exports.flatMap { export in
      export.knownMounts.filter { $0.id != 0 }.map { (export, $0) }
    }
    let mounts = nested.isEmpty ? [] : MountInfo.all()
    guard !mounts.isEmpty else { return }
    for (export, mount) in nested {
      if let info = mounts.first(where: { $0.kernelID == mount.kernelID }),
        mountTracker.mountID(of: info, export) != nil,
        !mounts.contains(where: { $0.parentID == info.kernelID && $0.point == info.point })
      {
        continue
      }
      export.remove(mount)
      mountTracker.retire(mount)
    }
    registry.followMovedMounts()
  }
}

extension Problem.Kind {
  static let exportReplaced = Problem.Kind(
    "export_replaced",
    summary: "an export's path no longer leads to the directory that is being served",
    remedy: "check that the intended directory or file system is at the path, then reload the MDS")
  static let exportReadOnly = Problem.Kind(
    "export_read_only", summary: "an export has 'access: rw', but is read-only for the MDS",
    remedy: "mount it writable, list it in ReadWritePaths= ('p2pnfs init'), and restart the MDS")
  static let imageOverwritten = Problem.Kind(
    "image_overwritten",
    summary: "an image file was written while mounted, so peers do not serve its files",
    remedy: "stop the MDS, unmount and mount the image, and start the MDS")
  static let overlayInodesUnstable = Problem.Kind(
    .exportMountOptions,
    summary: "an overlay of several file systems needs xino=on for stable filehandles")
  static let overlayCopyUpStale = Problem.Kind(
    .exportMountOptions,
    summary: "on this kernel an overlay needs index=on,nfs_export=on for stable filehandles")
  static let atimeNotRecorded = Problem.Kind(
    .exportMountOptions,
    summary: "'atime: relatime' needs a mount with rw,relatime, and ReadWritePaths= in the unit")
}

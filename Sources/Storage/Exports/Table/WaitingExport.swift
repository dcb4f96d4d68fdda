import Dispatch
import Glibc
import Linux
import Support
import Synchronization
import Telemetry

/// A configured export that cannot be served yet. It keeps its place in the namespace.
///
/// Its calls get NFS4ERR_DELAY, unless its directory is missing. Then it is hidden and its handles
/// are stale, as with the kernel's server.
package final class WaitingExport: Sendable {
  package static let noResponse = StorageError("its file system does not respond", .outage)
  static let notMounted = "its file system is not mounted"

  package let definition: ExportDefinition
  /// Why the last attempt to open it failed.
  private let reason: Mutex<StorageError>
  private let isOpening = Atomic<Bool>(false)
  private let queue = DispatchQueue(label: "p2pnfs.WaitingExport")

  package init(_ definition: ExportDefinition, reason: StorageError) {
    self.definition = definition
    self.reason = Mutex(reason)
  }

  package var isMissing: Bool { reason.withLock { $0.cause == .missingDirectory } }

  package var isOutage: Bool { reason.withLock { $0.cause == .outage } }

  /// Whether listings show it. `ls -l` would wait for a disk that may stay unmounted for good.
  package var isListed: Bool { !isMissing && reason.withLock { $0.description != Self.notMounted } }

  package var problem: Problem {
    let reason = reason.withLock { $0 }
    guard reason.cause == .outage else {
      return Problem(.exportUnavailable, subject: definition.pseudo, detail: "\(reason)")
    }
    let detail = "\(definition.path): \(reason)"
    return Problem(.exportWaiting, subject: definition.pseudo, detail: detail)
  }

  /// Calls `open` on a thread of its own if the file system is available. At most one attempt is
  /// under way, because it can block for as long as the file system is down.
  package func attempt(_ open: @escaping @Sendable () throws(StorageError) -> Void) {
    guard !isOpening.exchange(true, ordering: .acquiringAndReleasing) else {
      return reason.withLock { $0 = Self.noResponse }
    }
    queue.async { [self] in
      defer { isOpening.store(false, ordering: .releasing) }
      do throws(StorageError) {
        if let obstacle = definition.obstacle { throw StorageError(obstacle, .outage) }
        try open()
      } catch {
        reason.withLock { $0 = error }
      }
    }
  }

  /// Returns, by export ID, why exports cannot be opened now. It checks them in parallel, and
  /// blocks for at most three seconds.
  package static func obstacles(to definitions: [ExportDefinition]) -> [UInt32: StorageError] {
    let found = TableLock([UInt32: StorageError]())
    let checks = DispatchGroup()
    for definition in definitions {
      let id = definition.exportID
      found.withLock { $0[id] = noResponse }
      DispatchQueue(label: "p2pnfs.WaitingExport").async(group: checks) {
        let obstacle = definition.obstacle.map { StorageError($0, .outage) }
        found.withLock { $0[id] = obstacle }
      }
    }
    _ = checks.wait(timeout: .now() + .seconds(3))
    return found.withLock { $0 }
  }
}

extension ExportDefinition {
  /// Why the file system is unavailable; nil if it is available or the path is simply wrong. It
  /// makes a call that no cache can answer, and may block indefinitely.
  fileprivate var obstacle: String? {
    guard filer == nil else { return nil }
    do throws(Errno) {
      let top = try Linux.open(
        path: mountPoint ?? path, flags: Linux.pathFlag | O_DIRECTORY | O_CLOEXEC)
      guard isMounted(try Linux.status(of: top)) else { return WaitingExport.notMounted }
      _ = try Linux.fileSystemStatus(of: top)
      return nil
    } catch {
      let isOutage = [EIO, ESTALE, ETIMEDOUT, ENOTCONN, EHOSTDOWN, ENODEV].contains(error.code)
      return isOutage || mountPoint != nil && error.code == ENOENT ? error.text : nil
    }
  }

  /// Whether a directory is on another mount than the parent of `mountPoint`, if that is set. It
  /// does not count if a sandbox has bound the empty directory to itself.
  package func isMounted(_ directory: FileStatus) -> Bool {
    guard let mountPoint, mountPoint != "/" else { return true }
    guard let real = realpath(mountPoint, nil) else { return false }
    defer { free(real) }
    let path = "/" + String(cString: real).split(separator: "/").dropLast().joined(separator: "/")
    guard let parent = try? Linux.open(path: path, flags: Linux.pathFlag | O_CLOEXEC),
      let status = try? Linux.status(of: parent)
    else { return false }
    if status.device != directory.device { return true }
    let mounts = MountInfo.all()
    let effective = [status.mnt_id, directory.mnt_id].map { id in
      mounts.first { $0.kernelID == id }?.effective
    }
    return !effective.contains(nil) && effective[0] != effective[1]
  }
}

extension Problem.Kind {
  package static let exportWaiting = Problem.Kind(
    "export_waiting", summary: "an export has not started, so its clients wait",
    remedy: "check its filer or disk; the export starts by itself when that is available. For an "
      + "NFS server, write 'filer: HOST:/PATH' instead of 'path' and 'mountpoint'")
  package static let exportUnavailable = Problem.Kind(
    "export_unavailable", summary: "an export cannot be served, but the others are",
    remedy: "create its directory, or correct or remove its entry in 'exports' and reload")
}

import NFSv4
import Support
import Synchronization
import Telemetry

/// Finds the files that a filer has delegated to a writer, if it delegates timestamps (RFC 9754).
///
/// Linux 7.2 shows an overwrite in no attribute until such a delegation is returned. A direct mount
/// recalls it by opening or reading the file. Before cached contents are served, the server does
/// the same with an empty READ, which takes one request for many files.
package final class FilerDelegations: Sendable {
  /// How long an unused connection is kept, and how long a failed one is not replaced.
  private static let pause = Duration.seconds(30)
  /// How long a filer that has no delegated timestamps is not asked again.
  private static let upgradeInterval = Duration.seconds(600)

  private let info: MountInfo
  /// Whether this host's own writes can happen under such a delegation.
  let coversOwnWrites: Bool
  /// It is locked during a call.
  private let link = Mutex<(connection: FilerConnection, usedAt: Instant)?>(nil)
  private let state = Mutex<(isNeeded: Bool, pausedUntil: Instant?, failure: String?)>(
    (false, nil, nil))

  /// Returns nil unless the mount is an NFS mount.
  init?(_ info: MountInfo?) {
    guard let info, ["nfs", "nfs4"].contains(info.type) else { return nil }
    self.info = info
    let statistics = (try? WholeFile.read("/proc/self/mountstats")) ?? []
    coversOwnWrites = info.getsDelegatedTimestamps(statistics: statistics)
  }

  /// Whether `recall` would ask the filer.
  var isActive: Bool { state.withLock { $0.pausedUntil == nil } }

  /// A recent sign that overwrites can be missed.
  var failure: String? { state.withLock { $0.failure } }

  /// Starts the recall of the files' write delegations, and ends the versions of those that have
  /// one. The filer delays any read of the next version until the delegation is back.
  /// - Returns: whether there was such a file.
  @discardableResult
  func recall(_ files: [PosixObject.File], as user: CallerIdentity) -> Bool {
    guard isActive, let mount = files.first?.mount else { return false }
    let known = files.compactMap { file in
      (try? FilerConnection.handle(of: file.descriptor)).map { (handle: $0, file: file) }
    }
    var isFound = false
    withConnection(to: mount) { connection in
      try connection.recallDelegations(of: known.map(\.handle), as: user) { index in
        guard let status = try? Linux.status(of: known[index].file.descriptor, asLastSeen: true)
        else { return }
        mount.generation.ended.update { $0.end(inode: status.ino, ctime: status.change) }
        isFound = true
      }
    }
    // The operator must be told, because the next delegation may end before any call finds it.
    if isFound { state.withLock { $0.failure = "the filer has delegated a cached file" } }
    return isFound
  }

  private func withConnection(
    to mount: FileSystemMount, _ body: (inout FilerConnection) throws -> Void
  ) {
    link.withLock { link in
      while isActive {
        let old = link.take()?.connection
        do {
          // The handles of a Linux server are the same in all versions of NFS.
          var connection = try old ?? FilerConnection(to: info, minorversion: 2)
          if old == nil {
            let isNeeded = try connection.delegatesTimestamps(of: mount.root)
            let end = isNeeded ? nil : MonotonicClock.now() + Self.upgradeInterval
            state.withLock { $0 = (isNeeded, end, nil) }
            guard isNeeded else { return }
          }
          try body(&connection)
          link = (connection, MonotonicClock.now())
          return
        } catch {
          // The filer may have restarted since the last call.
          guard old == nil else { continue }
          state.withLock {
            // Many filers do not speak NFSv4.2.
            let isTransient = $0.isNeeded || info.superblockOption("vers") == "4.2"
            $0.pausedUntil =
              MonotonicClock.now() + (isTransient ? Self.pause : Self.upgradeInterval)
            if $0.isNeeded { $0.failure = "\(error)" }
          }
        }
      }
    }
  }

  /// Releases what is unused. Never blocks.
  func expire() {
    let now = MonotonicClock.now()
    state.withLock { if let end = $0.pausedUntil, end < now { $0 = ($0.isNeeded, nil, nil) } }
    link.withLockIfAvailable { link in
      guard let used = link?.usedAt, used + Self.pause < now else { return }
      link = nil
      state.withLock { $0.failure = nil }
    }
  }

  /// Ends the versions of those files in a directory that may have hidden changes, because a filer
  /// has delegated them to a writer. May block.
  /// - Returns: whether there was such a file.
  package static func recall(in directory: NfsFh4, of tree: PosixTree, _ handles: () -> [NfsFh4])
    -> Bool
  {
    guard case .file(let parent) = try? tree.objectUnchecked(directory).backing,
      let delegations = parent.mount.remote?.delegations, delegations.isActive
    else { return false }
    let server = CallerMode.currentIdentity()
    var files: [CallerIdentity: [PosixObject.File]] = [:]
    for handle in handles() {
      guard let file = try? tree.objectUnchecked(handle).regularFile(),
        let status = try? tree.host.lastSeenStatus(of: file.descriptor)
      else { continue }
      // The MDS acts as the owner, because it may know no reader. An empty READ reveals nothing.
      let owner = CallerIdentity(uid: status.uid, gid: status.gid, groups: [])
      files[status.mode & 0o004 == 0 ? owner : server, default: []].append(file)
    }
    return files.map { delegations.recall($1, as: $0) }.contains(true)
  }
}

extension Problem.Kind {
  static let filerWritersUndetectable = Problem.Kind(
    "filer_writers_undetectable",
    summary: "a filer's write delegations can hide overwrites from all caches",
    remedy: "if the filer runs Linux 7.2, set fs.leases-enable=0 there")
}

import Glibc
import Linux
import NFSv4
import Support
import Synchronization
import Telemetry

/// Finds the files that a filer has delegated to a writer, if it delegates timestamps (RFC 9754).
///
/// Linux 7.2 shows an overwrite in no attribute until such a delegation is returned. A direct mount
/// recalls it by opening or reading the file. Before cached contents are served, the server does
/// the same with an empty READ, which takes one request for many files. Without a connection of its
/// own, as with Kerberos or TLS, it opens or reads each file through the mount.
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
  private let state: Mutex<(isNeeded: Bool, pausedUntil: Instant?, failure: String?)>

  /// - Parameter info: an NFS mount.
  init(_ info: MountInfo) {
    self.info = info
    let statistics = (try? WholeFile.read("/proc/self/mountstats")) ?? []
    coversOwnWrites = info.getsDelegatedTimestamps(statistics: statistics)
    // Older kernels and versions of NFS do not learn whether the filer delegates timestamps.
    let release = Self.kernelRelease.split(separator: ".").prefix(2).compactMap { Int($0) }
    let isKnown =
      info.superblockOption("vers") == "4.2" && !release.lexicographicallyPrecedes([6, 12])
    state = Mutex((coversOwnWrites || info.isProtected && !isKnown, nil, nil))
  }

  private static var kernelRelease: String {
    String(decoding: (try? WholeFile.read("/proc/sys/kernel/osrelease")) ?? [], as: UTF8.self)
  }

  /// Whether `recall` would ask the filer.
  var isActive: Bool { state.withLock { $0.isNeeded || $0.pausedUntil == nil } }

  /// Whether the filer delegates timestamps, or may do so and cannot be asked.
  var isNeeded: Bool { state.withLock { $0.isNeeded } }

  /// A recent sign that overwrites can be missed.
  var failure: String? { state.withLock { $0.failure } }

  /// Starts the recall of the files' write delegations, and ends the versions of those that have
  /// one. The filer delays any read of the next version until the delegation is back.
  /// - Returns: whether there may have been such a file.
  @discardableResult
  func recall(_ files: [PosixObject.File], as user: CallerIdentity, host: HostFiles) -> Bool {
    guard isActive, let mount = files.first?.mount else { return false }
    let known = files.compactMap { file in
      (try? FilerConnection.handle(of: file.descriptor)).map { (handle: $0, file: file) }
    }
    var isFound = false
    let hasAsked = withConnection(to: mount) { connection in
      try connection.recallDelegations(of: known.map(\.handle), as: user) { index in
        guard let status = try? Linux.status(of: known[index].file.descriptor, asLastSeen: true)
        else { return }
        mount.generation.ended.update { $0.end(inode: status.ino, ctime: status.change) }
        isFound = true
      }
    }
    // The operator must be told, because the next delegation may end before any call finds it.
    if isFound { state.withLock { $0.failure = "the filer has delegated a cached file" } }
    guard !hasAsked, isNeeded else { return isFound }
    for file in files { Self.recallThroughMount(file, as: user, host: host) }
    return true
  }

  /// Waits until a file's write delegation is back. That does not reveal whether there was one.
  private static func recallThroughMount(
    _ file: PosixObject.File, as user: CallerIdentity, host: HostFiles
  ) {
    let flags = O_RDONLY | FileOpener.openFlags
    guard
      let opened = (try? host.reopenAsReader(file, flags: flags))
        ?? (try? host.reopen(file, flags: flags, as: user)),
      file.mount.isNFSv3
    else { return }
    // NFSv3 has no OPEN.
    withUnsafeTemporaryAllocation(byteCount: 1, alignment: 1) { byte in
      _ = try? file.bypassingCache(of: opened) { () throws(Errno) in
        try Linux.read(opened, at: 0, into: byte)
      }
    }
  }

  /// - Returns: whether `body` has run to its end.
  private func withConnection(
    to mount: FileSystemMount, _ body: (inout FilerConnection) throws -> Void
  ) -> Bool {
    link.withLock { link in
      while state.withLock({ $0.pausedUntil == nil }) {
        let old = link.take()?.connection
        do {
          // The handles of a Linux server are the same in all versions of NFS.
          var connection = try old ?? FilerConnection(to: info, minorversion: 2)
          if old == nil {
            let isNeeded = try connection.delegatesTimestamps(of: mount.root)
            let end = isNeeded ? nil : MonotonicClock.now() + Self.upgradeInterval
            state.withLock { $0 = (isNeeded, end, nil) }
            guard isNeeded else { return false }
          }
          try body(&connection)
          link = (connection, MonotonicClock.now())
          return true
        } catch {
          // The filer may have restarted since the last call.
          guard old == nil else { continue }
          state.withLock {
            // Many filers do not speak NFSv4.2.
            let isTransient = $0.isNeeded || info.superblockOption("vers") == "4.2"
            $0.pausedUntil =
              MonotonicClock.now() + (isTransient ? Self.pause : Self.upgradeInterval)
            if $0.isNeeded, !info.isProtected { $0.failure = "\(error)" }
          }
        }
      }
      return false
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
  /// - Returns: whether there may have been such a file.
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
    return files.map { delegations.recall($1, as: $0, host: tree.host) }.contains(true)
  }
}

extension Problem.Kind {
  static let filerWritersUndetectable = Problem.Kind(
    "filer_writers_undetectable",
    summary: "a filer's write delegations can hide overwrites from all caches",
    remedy: "if the filer runs Linux 7.2, set fs.leases-enable=0 there")
}

import NFSv4
import Support
import VFS

/// Decides whether the reader of a file that has just been written waits until its version has
/// settled. Peers can serve it from then on, whereas each earlier reader costs the MDS a copy.
struct EarlyReaders: Sendable {
  /// The first version of each file for which a reader has waited, and when that began.
  private var files = BoundedCache<NfsFh4, (changedAt: UInt64, since: Instant)>(capacity: 1024)

  var count: Int { files.count }

  /// Returns whether a reader of an unsettled version waits, in which case it asks again shortly.
  ///
  /// A local file settles within about 20 ms. The two seconds of a network file system are spent
  /// only on a file that takes long to read. A file that keeps changing delays its readers once.
  mutating func waits(for file: NfsFh4, _ version: ContentVersion, now: Instant) -> Bool {
    files.expire(unusedFor: .seconds(10), now: now)
    let first = files.use(file) ?? (version.changedAt, now)
    files[file.detached()] = first
    let limit: Duration = version.size >= 64 << 20 ? .milliseconds(2200) : .milliseconds(50)
    return first.changedAt == version.changedAt && now - first.since < limit
  }

  mutating func settled(_ file: NfsFh4) { files[file] = nil }
}

extension MetadataOperations {
  /// Suspends a request for a layout or a grant while a large, finished file settles.
  func awaitSettling(
    of object: FileSystem.Object, _ version: ContentVersion, _ context: inout Context
  ) throws(Nfsstat4) {
    guard version.size >= ContentVersion.largeBytes else { return }
    guard !version.isSettled else { return earlyReaders.withLock { $0.settled(object.handle) } }
    guard context.mayBlock else { throw .NFS4ERR_DELAY }
    guard context.mayWait, withState({ !$0.index.files.isClosedToPeers(object.handle) }),
      (try? fileSystem.openUnchecked(object)).map(fileSystem.isBeingWritten) == false,
      earlyReaders.withLock({ $0.waits(for: object.handle, version, now: now()) })
    else { return }
    throw context.parking.park(until: .settled(object.handle))
  }
}

import Dispatch
import Exports
import Glibc
import Linux
import NFSv4
import NIOCore
import Support
import Synchronization
import Telemetry

/// The files that this server has locked on file systems that other hosts write.
///
/// Those locks end with the process, and other hosts do not wait for its grace period. The version
/// of each file is therefore stored, and a lock can be reclaimed only on that version. A missing or
/// outdated record can only cause a refusal, so no request waits for the store.
public final class RemoteLocks: Sendable {
  /// The ctime and the size. The time is from another host's clock, and is never ordered.
  struct Version: Codable, Equatable {
    let seconds: Int64
    let nanoseconds: UInt32
    let size: UInt64

    init(_ status: FileStatus) {
      seconds = status.ctime.seconds
      nanoseconds = status.ctime.nanoseconds
      size = status.size
    }
  }

  /// Versions by the bytes of their files' handles.
  private typealias Versions = [[UInt8]: Version]

  private static let document = "locked-files"
  /// The document is rewritten as a whole, and takes about 200 bytes for each file.
  private var fileLimit: Int { store.isShared ? 2048 : 16_384 }

  /// The descriptions that hold each file's locks, with one entry for each lock-owner.
  private let files = Mutex<[NfsFh4: [PosixFile]]>([:])
  /// The records of the previous run, for as long as locks may be reclaimed.
  private let reclaimable: Mutex<Versions>
  /// What the last round saw, and what the document contains. Only `queue` uses them.
  private let rounds: Mutex<(seen: Versions, stored: Versions)>
  private let queue = DispatchQueue(label: "p2pnfs.RemoteLocks")
  private let isSaving = Atomic<Bool>(false)
  private let store: any StateStore
  private let problems: ProblemTracker

  init(store: any StateStore, problems: ProblemTracker) throws(StorageError) {
    let stored = try store.readJSON(Versions.self, from: Self.document)
    reclaimable = Mutex(stored ?? [:])
    rounds = Mutex((seen: stored ?? [:], stored: stored ?? [:]))
    self.store = store
    self.problems = problems
  }

  func add(_ holder: PosixFile) {
    files.withLock { $0[holder.object.handle, default: []].append(holder) }
  }

  func remove(_ holder: PosixFile) {
    let handle = holder.object.handle
    files.withLock { files in
      guard let index = files[handle]?.firstIndex(where: { $0 === holder }) else { return }
      files[handle]?.remove(at: index)
      if files[handle]?.isEmpty == true { files[handle] = nil }
    }
  }

  /// Whether a file's oldest locks are lost; nil if it has none.
  func areLocksLost(on file: NfsFh4) -> Bool? {
    files.withLock { $0[file]?.first }?.isLockLost.load(ordering: .acquiring)
  }

  func awaitsReclaims(_ file: NfsFh4) -> Bool { record(of: file) != nil }

  private func record(of file: NfsFh4) -> Version? {
    reclaimable.withLock { $0.isEmpty ? nil : $0[Array(file.bytes.readableBytesView)] }
  }

  /// See `ByteRangeLocking.confirmReclaim`.
  func confirmReclaim(on file: PosixFile, isLocked: Bool) -> Bool {
    let reason: String
    if !isLocked {
      reason = "another program holds the lock"
    } else {
      let recorded = record(of: file.object.handle)
      let current = try? Version(Linux.revalidate(file.descriptor))
      // A lock file guards other files, so its version proves nothing. A refusal would let the next
      // client in while the holder continues, so the lock is granted and only its I/O fails.
      // That also fails a program that has locked its empty output, which looks the same.
      if current?.size == 0, recorded == nil || recorded == current {
        for holder in files.withLock({ $0[file.object.handle] ?? [] }) {
          holder.isLockLost.store(true, ordering: .releasing)
        }
        reportLoss(on: file, "another machine may have held this lock file during the restart")
        return true
      }
      if recorded != nil, recorded == current { return true }
      reason = recorded == nil ? "the file's version was not recorded" : "the file has changed"
    }
    reportLoss(on: file, reason)
    return false
  }

  private func reportLoss(on file: PosixFile, _ reason: String) {
    let subject = "\(file.backing.export.definition.pseudo), inode \(file.backing.identity.inode)"
    problems.report(Problem(.lockLost, subject: subject, detail: reason))
  }

  /// Stores the versions that this host's kernel has cached, in the background. Call it about
  /// once a second.
  /// - Parameter mayReclaim: whether a client may still reclaim a lock of the previous run.
  public func save(mayReclaim: Bool) {
    guard !isSaving.exchange(true, ordering: .acquiringAndReleasing) else { return }
    queue.async { [self] in
      defer { isSaving.store(false, ordering: .releasing) }
      // A reference to a holder itself would delay the release of its locks.
      let paths = files.withLock { $0.compactMapValues { $0.last?.backing.descriptor } }
      let current = versions(of: paths) { try Linux.status(of: $0, asLastSeen: true) }
      // A version from the current tick of the server's clock could survive another write.
      let settled = rounds.withLock { rounds in
        defer { rounds.seen = current }
        return current.filter { [seen = rounds.seen] in seen[$0.key] == $0.value }
      }
      write(settled, mayReclaim: mayReclaim)
    }
  }

  /// Flushes the files and stores their final versions. Call it after the last request. It blocks,
  /// but only for five seconds if a file system is unresponsive.
  public func stop(mayReclaim: Bool) {
    let done = DispatchSemaphore(value: 0)
    queue.async { [self] in
      defer { done.signal() }
      let current = versions(of: files.withLock { $0.compactMapValues { $0.last?.descriptor } }) {
        try Linux.synchronize($0)
        return try Linux.revalidate($0)
      }
      // Keep the locks until the server's clock has ticked. It may count in whole seconds.
      usleep(current.values.contains { $0.nanoseconds == 0 } ? 1_000_000 : 10_000)
      rounds.withLock { $0.seen = current }
      write(current, mayReclaim: mayReclaim)
    }
    if done.wait(timeout: .now() + .seconds(5)) == .timedOut {
      reportUnrecorded("a file system or the disk does not respond")
    }
  }

  private func versions(
    of files: [NfsFh4: Descriptor], _ status: (Descriptor) throws -> FileStatus
  ) -> Versions {
    if files.count > fileLimit { reportUnrecorded("more than \(fileLimit) files") }
    var versions = Versions()
    for (handle, descriptor) in files.prefix(fileLimit) {
      versions[Array(handle.bytes.readableBytesView)] = try? Version(status(descriptor))
    }
    return versions
  }

  private func write(_ current: Versions, mayReclaim: Bool) {
    let current = current.filter { areLocksLost(on: NfsFh4(ByteBuffer(bytes: $0.key))) == false }
    // A client that has yet to reclaim knows only the old version, also after another restart.
    let versions = reclaimable.withLock { reclaimable in
      if !mayReclaim { reclaimable = [:] }
      return mayReclaim ? reclaimable : current
    }
    guard rounds.withLock({ $0.stored != versions }) else { return }
    do {
      try store.writeJSON(versions, to: Self.document)
      rounds.withLock { $0.stored = versions }
    } catch {
      reportUnrecorded("\(error)")
    }
  }

  private func reportUnrecorded(_ detail: String) {
    problems.report(
      Problem(.locksUnrecorded, subject: Self.document, detail: detail), for: Problem.recurrence)
  }

  var tableSizes: [TableSize] { [TableSize("remote_locks", files.withLock { $0.count })] }
}

extension Problem.Kind {
  static let lockLost = Problem.Kind(
    "lock_lost", summary: "a client has lost a lock in a restart of the MDS",
    remedy: "check the files that the lock guards, and restart its program if that gets EIO")
  static let locksUnrecorded = Problem.Kind(
    .stateNotSaved,
    summary: "the MDS cannot record all locked remote files, so a restart would end some locks")
}

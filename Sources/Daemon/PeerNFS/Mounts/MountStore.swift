import CLinux
import Dispatch
import Glibc
import NIOCore
import Support
import Telemetry
import XDR

extension Problem.Kind {
  static let mountTableUnwritable = Problem.Kind(
    "mount_table_unwritable",
    summary: "cannot save the open files of this node's mounts, so a restart could close them",
    remedy: "check that the file's directory is writable and has free space")
}

/// The ``MountTable`` behind a lock, with a journal from which the next process restores it.
///
/// The reply to an OPEN or a CLOSE waits until its changes are written, but no thread waits for a
/// disk, and the table is not locked meanwhile. The journal needs no fsync(2), because a crash of
/// the host also ends the clients.
final class MountStore: Sendable {
  private struct Waiter: Sendable {
    let resume: @Sendable () -> Void
  }

  private struct State: Sendable {
    var table = MountTable()
    var journal: (path: String, isInRAM: Bool, problems: ProblemTracker)? {
      didSet { hasJournal = journal != nil }
    }
    /// Whether `journal` is set. Comparing that with nil would copy it, in every call.
    private(set) var hasJournal = false
    /// The replies that wait for the next write.
    var waiters: [Waiter] = []
    /// The replies that wait for the write in progress, and the time at which it began.
    var writing: (waiters: [Waiter], since: Instant)?
    /// Set while changes are missing from the journal, so that it has to be rewritten.
    var failure: Int32?
  }

  /// The journal, which only `queue` uses.
  private struct File: Sendable {
    var descriptor: Int32 = -1
    /// The number of bytes that may be appended before it is rewritten.
    var spareBytes = 0
    /// When it must be rewritten, because it has the contents of a file that is no longer pinned.
    var erasesAt: Instant?
  }

  /// The start of a journal, whose last two bytes are the version of its format.
  private static let magic: UInt64 = 0x7032_706d_6f75_0002
  /// The journal is rewritten when it has this many bytes beyond twice its initial size.
  static let slackBytes = 4 << 20
  /// How long the journal keeps the contents of a file after its pin, since they may be private. A
  /// shorter time rewrites the journal more often.
  static let erasureDelay = Duration.seconds(5)
  /// How long replies wait for a write. After that, a restart could close the mounts' files.
  private static let stallTime = Duration.seconds(1)
  private static let tmpfsMagic: UInt64 = 0x0102_1994

  private let state = TableLock(State())
  private let file = TableLock(File())
  private let queue = DispatchQueue(label: "p2pnfs.MountStore")

  deinit { file.withLock { if $0.descriptor >= 0 { close($0.descriptor) } } }

  /// Loads the journal of the previous process, and saves all further changes.
  func restore(_ name: String, in directory: String, problems: ProblemTracker) {
    let path = directory + "/" + name
    var decoder = XDRDecoder(Self.contents(of: path))
    let magic = (try? decoder.uint64()) ?? 0
    guard magic >> 16 != Self.magic >> 16 || magic <= Self.magic else {
      let detail = "a newer version of p2pnfs wrote it; remove it and restart the peer"
      return problems.report(
        Problem(.mountTableUnwritable, subject: path, detail: detail), for: .seconds(Int32.max))
    }
    var status = clinux_statfs()
    let folder = open(directory, O_RDONLY | O_CLOEXEC)
    let isInRAM = clinux_fstatfs(folder, &status) == 0 && status.type == Self.tmpfsMagic
    close(folder)
    state.withLock { state in
      state.journal = (path, isInRAM, problems)
      // The last batch is incomplete if the process was killed while it wrote that.
      while magic == Self.magic,
        let batch = try? decoder.array(limit: .max, MountTable.Change.init(from:))
      {
        for change in batch { state.table.apply(change) }
      }
      state.table.isRestored = !state.table.opens.isEmpty
      state.table.outdateUnconfirmedPins(now: .zero) { _, _ in .zero }
    }
    queue.sync { write() }
  }

  /// Calls `body` with the table locked. Its changes are saved by `whenSaved` or `maintain`.
  func withTable<Value, Failure>(_ body: (inout MountTable) throws(Failure) -> Value)
    throws(Failure) -> Value
  {
    try state.withLock { state throws(Failure) in
      defer { if state.failure != nil || !state.hasJournal { state.table.changes.removeAll() } }
      return try body(&state.table)
    }
  }

  /// Calls `resume`, on any thread, when all changes so far are saved or cannot be.
  func whenSaved(_ resume: @escaping @Sendable () -> Void) {
    let isQuick = state.withLock { state -> Bool? in
      guard state.failure == nil, !state.table.changes.isEmpty || state.writing != nil else {
        return nil
      }
      state.waiters.append(Waiter(resume: resume))
      return state.journal?.isInRAM == true && state.writing == nil
    }
    guard let isQuick else { return resume() }
    // Appending to a tmpfs takes less time than switching threads. Rewriting does not.
    if isQuick, file.withLock({ $0.spareBytes > 0 }) {
      queue.sync { write() }
    } else {
      queue.async { self.write() }
    }
  }

  /// Replaces a journal that was removed or could not be written, and reports a failure. Call it
  /// about once a second.
  func maintain(now: Instant) {
    var stalled: [Waiter] = []
    let (journal, failure, isIdle) = state.withLock { state in
      if let (waiters, since) = state.writing, now - since > Self.stallTime {
        stalled = waiters + exchange(&state.waiters, with: [])
        state.writing = ([], since)
        state.failure = ETIMEDOUT
      }
      let isUsed = !state.table.clients.isEmpty || !state.table.changes.isEmpty
      return (
        state.journal, state.failure, state.writing == nil && (isUsed || state.failure != nil)
      )
    }
    for waiter in stalled { waiter.resume() }
    if isIdle { queue.async { self.write(maintainingAt: now) } }
    guard let journal, let failure else { return }
    journal.problems.report(
      Problem(
        .mountTableUnwritable, subject: journal.path, detail: String(cString: strerror(failure))),
      for: Problem.recurrence)
  }

  /// Appends the table's changes to the journal, or replaces it, and resumes the waiting replies.
  /// - Parameter now: if given, it also erases old contents and checks that the journal exists.
  private func write(maintainingAt now: Instant? = nil) {
    var file = file.withLock { $0 }
    if let now, let due = file.erasesAt, now >= due { file.spareBytes = 0 }
    let (path, changes, whole) = state.withLock { state in
      state.writing = (exchange(&state.waiters, with: []), MonotonicClock.now())
      let isWhole =
        state.failure.take() != nil || file.spareBytes <= 0
        || state.table.clients.isEmpty
      return (
        state.journal?.path, exchange(&state.table.changes, with: []), isWhole ? state.table : nil
      )
    }
    var failure: Int32?
    if let path {
      let isSaved =
        if let whole { Self.replace(&file, at: path, with: whole.snapshot) } else {
          changes.isEmpty || Self.append(changes, to: &file)
        }
      if !isSaved { failure = errno }
      // An incomplete journal would restore wrong stateids.
      if !isSaved { _ = Self.replace(&file, at: path, with: []) }
      if now != nil, access(path, F_OK) != 0 { file.spareBytes = 0 }
    }
    self.file.withLock { [file] in $0 = file }
    let waiters = state.withLock { [failure] state in
      state.failure = failure ?? state.failure
      return state.writing.take()?.waiters ?? []
    }
    for waiter in waiters { waiter.resume() }
  }

  private static func replace(_ file: inout File, at path: String, with all: [MountTable.Change])
    -> Bool
  {
    if file.descriptor >= 0 { close(file.descriptor) }
    file = File()
    // Remove any leftover file, because another user could own it.
    unlink(path + ".new")
    guard !all.isEmpty else { return unlink(path) == 0 || errno == ENOENT }
    file.descriptor = open(path + ".new", O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    defer { file.spareBytes = slackBytes - file.spareBytes }
    return file.descriptor >= 0 && append(all, after: magic, to: &file)
      && rename(path + ".new", path) == 0
  }

  private static func append(
    _ changes: [MountTable.Change], after header: UInt64? = nil, to file: inout File
  ) -> Bool {
    var encoder = XDREncoder(capacity: 1024)
    if let header { encoder.uint64(header) }
    encoder.array(changes) { $0.encode(to: &$1) }
    file.spareBytes -= encoder.byteCount
    for case .pin(_, nil) in changes where file.erasesAt == nil {
      file.erasesAt = MonotonicClock.now() + erasureDelay
    }
    // A short write sets no errno.
    errno = ENOSPC
    return encoder.finish().allSatisfy { [descriptor = file.descriptor] in
      $0.withUnsafeReadableBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) == $0.count }
    }
  }

  /// Returns the contents of a file, or nothing if it is missing or belongs to another ordinary
  /// user.
  static func contents(of path: String) -> ByteBuffer {
    var bytes = ByteBuffer()
    let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
    guard descriptor >= 0 else { return bytes }
    defer { close(descriptor) }
    var status = stat()
    guard fstat(descriptor, &status) == 0, [0, geteuid()].contains(status.st_uid) else {
      return bytes
    }
    while bytes.writeWithUnsafeMutableBytes(
      minimumWritableBytes: 1 << 16, { max(0, read(descriptor, $0.baseAddress, $0.count)) }) > 0
    {}
    return bytes
  }
}

import NFSv4
import Support

/// All state of one file.
struct FileState<OpenFile: Sendable>: Sendable {
  var opens = FileOpens()
  var delegations = FileDelegations<OpenFile>()
  var layouts = FileLayouts()
  var grants = FileGrants()
  /// The version that data servers may serve while there are grants or pending revocations.
  fileprivate(set) var served: Changeid4?
  /// Whether a request is waiting for data servers to stop serving an outdated version.
  fileprivate(set) var isReportPending = false
  /// The number of operations that are changing the file now.
  fileprivate(set) var changeCount = 0
  /// When a change or an idle open last had to wait for conflicting state to be returned.
  fileprivate(set) var awaited: Instant? {
    didSet { if awaited == nil { isChangeAwaited = false } }
  }
  /// Whether a change is waiting, which conflicts with the state of data servers too.
  fileprivate(set) var isChangeAwaited = false

  var isEmpty: Bool {
    opens.ids.isEmpty && delegations.ids.isEmpty && layouts.ids.isEmpty && grants.ids.isEmpty
      && grants.revocations.isEmpty && changeCount == 0 && awaited == nil
  }

  /// Records the version that data servers will serve, unless they may still serve another one.
  mutating func beginServing(_ change: Changeid4) {
    if grants.ids.isEmpty, grants.revocations.isEmpty { served = change }
  }
}

/// The files that have state, and the changes to them that are running or waiting.
public struct FileTable<OpenFile: Sendable>: Sendable {
  /// How long no state is granted after an operation's conflicts have cleared, so that the client's
  /// retry succeeds. A stock client retries within 15 seconds.
  private static var awaitedMemory: Duration { .seconds(16) }

  private var files = ShardedDictionary<NfsFh4, FileState<OpenFile>>()
  /// The files with `awaited` set, so that expiring it needs no full scan.
  private var awaitedFiles: Set<NfsFh4> = []
  /// Removed files that have no opens but still have other state.
  private(set) var unlinkedFiles: Set<NfsFh4> = []

  var count: Int { files.count }
  var awaitedCount: Int { awaitedFiles.count }
  var all: some Sequence<(key: NfsFh4, value: FileState<OpenFile>)> { files }

  /// The files that have any state.
  public var heldFiles: [NfsFh4] { Array(files.keys) }

  subscript(file: NfsFh4) -> FileState<OpenFile>? {
    get { files[file] }
    _modify { yield &files[file] }
  }

  /// Accesses a file's record in place, which is cheaper than copying it out.
  /// - Returns: nil if the file has no record.
  mutating func change<Result>(
    _ file: NfsFh4, _ body: (inout FileState<OpenFile>) -> Result
  ) -> Result? {
    files.change(file, body)
  }

  /// Changes a file's record. The record is created if necessary, and removed if it becomes empty.
  mutating func update(
    _ file: NfsFh4, _ change: (inout FileState<OpenFile>) -> Void
  ) {
    let isEmpty = files.change(file) { state in
      change(&state)
      return state.isEmpty
    }
    if isEmpty == true {
      files[file] = nil
    } else if isEmpty == nil {
      var state = FileState<OpenFile>()
      change(&state)
      if !state.isEmpty { files[file] = state }
    }
  }

  // MARK: Queries

  /// Whether share reservations, including the open-owner's own, forbid an open (RFC 8881 §9.7).
  public mutating func isDenied(_ file: NfsFh4, access: UInt32, deny: UInt32) -> Bool {
    files.change(file) { $0.opens.shares.conflicts(access: access, deny: deny) } ?? false
  }

  /// - Throws: NFS4ERR_SHARE_DENIED.
  public mutating func checkShares(
    _ file: NfsFh4, access: UInt32, deny: UInt32
  ) throws(Nfsstat4) {
    if isDenied(file, access: access, deny: deny) { throw .NFS4ERR_SHARE_DENIED }
  }

  /// Whether no client may get a delegation on the file now, because it is open for writing, an
  /// open denies reading, or a change is running or pending.
  public func isClosedToReaders(_ file: NfsFh4) -> Bool {
    guard let state = files[file] else { return false }
    return state.opens.shares.writers > 0 || state.opens.shares.readDeniers > 0
      || state.delegations.recalledCount > 0
      || state.changeCount > 0 || state.awaited != nil
  }

  /// Whether peers may not start to serve the file now. Unlike `isClosedToReaders`, this disregards
  /// idle opens, and the recalls for which they wait.
  public func isClosedToPeers(_ file: NfsFh4) -> Bool {
    guard let state = files[file] else { return false }
    return state.opens.shares.writers > state.opens.idleCount || state.opens.shares.readDeniers > 0
      || state.delegations.recalledCount > 0 && state.awaited == nil
      || state.changeCount > 0 || state.isChangeAwaited
  }

  /// Whether a data server has a grant on a file, or has yet to acknowledge its revocation.
  /// - Parameter change: a version whose grants do not count.
  public func hasGrants(_ file: NfsFh4, otherThan change: Changeid4? = nil) -> Bool {
    guard let state = files[file], change == nil || state.served != change else { return false }
    return !state.grants.ids.isEmpty || !state.grants.revocations.isEmpty
  }

  /// Whether only an idle open has waited for the file, and its recalls are complete.
  public func isClearForIdleOpen(_ file: NfsFh4) -> Bool {
    guard let state = files[file], state.awaited != nil else { return false }
    return !state.isChangeAwaited && !state.isReportPending && state.delegations.recalledCount == 0
  }

  /// Whether a file is delegated but has no reference from `keep` yet.
  public func isToBeKept(_ file: NfsFh4) -> Bool {
    guard let state = files[file] else { return false }
    return !state.delegations.ids.isEmpty && state.delegations.kept == nil
  }

  /// Whether this version of the file is delegated and local writers are blocked.
  public mutating func isWatched(_ file: NfsFh4, change: Changeid4) -> Bool {
    files.change(file) { $0.delegations.change == change && $0.delegations.isWatched } ?? false
  }

  // MARK: Changes

  /// Returns the number of changes in progress on a file, summed over its filehandles.
  public func changeCount(of handles: [NfsFh4]) -> Int {
    handles.reduce(0) { $0 + (files[$1]?.changeCount ?? 0) }
  }

  /// Counts a change that nothing blocks any longer. `endChange` must follow.
  mutating func startChange(_ file: NfsFh4) {
    update(file) {
      $0.changeCount += 1
      $0.awaited = nil
    }
    awaitedFiles.remove(file)
  }

  /// Ends a change, whether or not it succeeded.
  public mutating func endChange(_ file: NfsFh4) {
    update(file) { $0.changeCount -= 1 }
  }

  /// Records that a change is waiting for state to be returned, which stops new grants on the file.
  /// - Parameter isChange: false for an idle open, which stops only clients' delegations.
  mutating func markAwaited(_ file: NfsFh4, isChange: Bool = true, now: Instant) {
    update(file) {
      $0.awaited = now
      if isChange { $0.isChangeAwaited = true }
    }
    awaitedFiles.insert(file)
  }

  /// Records that an idle open no longer waits.
  mutating func endWaitOfOpen(_ file: NfsFh4) {
    update(file) { if !$0.isChangeAwaited { $0.awaited = nil } }
  }

  /// Reopens files to readers if the client that wanted to change them did not retry. Call it about
  /// once a second.
  mutating func expireAwaited(now: Instant) {
    for file in awaitedFiles {
      guard let state = files[file], let since = state.awaited else {
        awaitedFiles.remove(file)
        continue
      }
      if !state.grants.revocations.isEmpty || state.delegations.recalledCount > 0 {
        // Conflicts remain, and the timeout starts only when they are gone.
        update(file) { $0.awaited = now }
      } else if now - since > Self.awaitedMemory {
        awaitedFiles.remove(file)
        update(file) { $0.awaited = nil }
      }
    }
  }

  /// Records whether a removed file has no opens but still has recallable state.
  mutating func setUnlinked(_ isUnlinked: Bool, _ file: NfsFh4) {
    if isUnlinked { unlinkedFiles.insert(file) } else { unlinkedFiles.remove(file) }
  }

  /// Records that a reply is waiting until data servers stop serving an old version of the file.
  mutating func deferReport(of file: NfsFh4) {
    update(file) { $0.isReportPending = true }
  }

  /// Records that data servers have acknowledged all revocations on a file, so they no longer serve
  /// an old version.
  /// - Returns: whether a reply was waiting for that.
  mutating func recordServed(_ file: NfsFh4) -> Bool {
    guard let state = files[file] else { return false }
    update(file) {
      $0.served = $0.delegations.change ?? $0.served
      $0.isReportPending = false
    }
    return state.isReportPending
  }
}

import NFSState
import NFSv4
import Support
import Synchronization
import VFS

/// The state tables of the metadata server, behind one lock.
///
/// A change to the tables can have effects that must not run under the lock: closing files,
/// releasing byte-range locks, sending callbacks and waking requests. `withState` runs them on the
/// calling thread after it has released the lock.
public final class ServerState<FileSystem: VirtualFileSystem>: Sendable {
  public typealias State = MetadataState<FileSystem.OpenFile>
  typealias Context = CompoundContext<FileSystem>

  private struct Receiver { weak var events: (any MetadataEvents)? }

  let fileSystem: FileSystem
  let capabilities: FileSystemCapabilities<FileSystem.Object, FileSystem.OpenFile>
  let servePolicy: any ServePolicy<FileSystem.Object>
  let scheduler: any ExportScheduler
  let now: @Sendable () -> Instant
  let rangeLocks = RangeLockTable()
  private let instance: UInt32
  private let state: TableLock<State>
  private let receiver = Mutex(Receiver())
  private let filerLeaseEnds = Atomic(0)

  init(
    fileSystem: FileSystem, servePolicy: any ServePolicy<FileSystem.Object>,
    policy: MetadataPolicy,
    instance: UInt32, scheduler: any ExportScheduler,
    now: @escaping @Sendable () -> Instant
  ) {
    self.fileSystem = fileSystem
    self.capabilities = fileSystem.capabilities
    self.servePolicy = servePolicy
    self.scheduler = scheduler
    self.now = now
    self.instance = instance
    var limits = StateLimits()
    limits.remembered = policy.rememberedLimit
    limits.openTimeout = max(limits.openTimeout, .seconds(2 * Int64(policy.leaseSeconds)))
    limits.delegationsPerClient = policy.delegationsPerClient
    limits.delegatedFiles = policy.delegatedFiles
    limits.scarceShare = { fileSystem.descriptorQuotaPerHost }
    self.state = TableLock(State(instance: instance, limits: limits))
  }

  /// Receives the server's events. The reference is weak, because the receiver owns the server.
  /// Set it before the first request.
  public var events: (any MetadataEvents)? {
    get { receiver.withLock { $0.events } }
    set { receiver.withLock { $0.events = newValue } }
  }

  /// Calls `body` with the state locked. The closure must neither block nor call out.
  /// - Throws: the error of `body`. Changes that it has made are kept.
  public func withState<Value: Sendable>(
    _ body: (inout State) throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    var (outcome, events) = state.withLock { state in
      let outcome = Result { () throws(Nfsstat4) in try body(&state) }
      return (outcome, state.index.takeEvents())
    }
    // Moved, not copied: `closeFiles` must hold the only references to the closed files.
    if var events = events.take() { process(&events) }
    return try outcome.get()
  }

  /// Calls a non-throwing `body` with the state locked.
  public func withState<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
    var (value, events) = state.withLock { state in (body(&state), state.index.takeEvents()) }
    if var events = events.take() { process(&events) }
    return value
  }

  /// Carries out directives. Call it with no lock held.
  func issue(_ directives: [MetadataDirective]) {
    if !directives.isEmpty { events?.send(directives) }
  }

  private func process(_ effects: inout StateEvents<FileSystem.OpenFile>) {
    unlock(effects.releasedLocks)
    if !effects.notices.isEmpty { issue(effects.notices.map { .notifyLock($0) }) }
    if !effects.forgotten.isEmpty { issue(effects.forgotten.map { .forgetDevices($0) }) }
    // Close files first, because a waiting operation may need its file to be closed.
    closeFiles(&effects.closed)
    if !effects.cleared.isEmpty { events?.filesCleared(effects.cleared) }
  }

  /// Closes files, on a worker thread if that may be slow: the last close of a removed file frees
  /// its blocks, a dropped client may have many files, and written data may need to be committed.
  private func closeFiles(_ files: inout [FileSystem.OpenFile]) {
    guard
      files.count > 16
        || !files.allSatisfy({
          fileSystem.closesWithoutBlocking($0) && !capabilities.writing.isUncommitted($0)
        })
    else {
      files = []
      return
    }
    var exports = Dictionary(grouping: files) { fileSystem.exportID(of: $0) }
    files = []
    while let export = exports.keys.first, var closed = exports.removeValue(forKey: export) {
      // Hand over the only reference, or this thread could end up closing the files.
      let held = TableLock<[FileSystem.OpenFile]>([])
      held.withLock { swap(&$0, &closed) }
      scheduler.runOnExportThread(export) { [self] in
        var last: [FileSystem.OpenFile] = []
        held.withLock { swap(&$0, &last) }
        // Commit as CLOSE does, because the kernel would not report an earlier writeback error to a
        // later COMMIT.
        for file in last where capabilities.writing.isUncommitted(file) {
          try? capabilities.writing.commit(file)
        }
        let removed = Set(last.compactMap(fileSystem.handleIfRemoved))
        last = []
        for file in removed { issue(withState { $0.recallClosed(file, now: now()) }) }
      }
    }
  }

  /// Records a file's observed change attribute. State granted on another version is recalled or
  /// revoked, even if the request that noticed the change fails.
  public func observe(_ change: Changeid4, of file: NfsFh4) {
    let now = now()
    issue(withState { $0.contentChanged(file, change: change, now: now) })
  }

  /// How often `filerLeaseEnded` has been called.
  var filerLeaseEndCount: Int { filerLeaseEnds.load(ordering: .sequentiallyConsistent) }

  /// Recalls the delegations that rest on one of a filer.
  /// - Parameter isLost: if so, they are revoked instead, so that their holders learn that the
  ///   locks which they have taken under them are lost.
  func filerLeaseEnded(of file: NfsFh4, isLost: Bool) {
    filerLeaseEnds.add(1, ordering: .sequentiallyConsistent)
    let now = now()
    issue(withState { $0.delegations.endLease(file, isLost: isLost, now: now, in: &$0.index) })
    // The lease is released with the last delegation, which may be a data server's.
    observe(.max, of: file)
  }

  /// Keeps a reference to an open object that was just delegated.
  func retainDelegated(_ object: FileSystem.Object) {
    let file = object.handle.detached()
    let kept = fileSystem.keepAlive(object)
    withState { $0.delegations.keep(file, kept, isWatched: false, in: &$0.index) }
  }

  /// Keeps an object alive for a read delegation, whose holder does not revalidate its cache.
  /// - Parameter watched: the result of `takeReadLease`. If it is nil, a writer has appeared and
  ///   the delegation is recalled.
  func retainDelegated(_ object: FileSystem.Object, _ watched: FileSystem.OpenFile?) {
    guard let watched else {
      retainDelegated(object)
      return observe(.max, of: object.handle.detached())
    }
    let file = object.handle.detached()
    withState { $0.delegations.keep(file, watched, isWatched: true, in: &$0.index) }
  }

  /// Stops blocking writers of a delegated file, and therefore recalls its delegations.
  /// - Returns: whether writers were blocked.
  func stopWatching(_ object: FileSystem.Object) -> Bool {
    let file = object.handle.detached()
    let kept = fileSystem.keepAlive(object)
    let wasWatched = withState { $0.delegations.stopWatching(file, keeping: kept, in: &$0.index) }
    if wasWatched { observe(.max, of: file) }
    return wasWatched
  }

  /// Returns an open file for operations that need no permission: committing data and testing
  /// locks.
  ///
  /// An existing open is preferred to a new one. The kernel reports a writeback error once to each
  /// existing open, but to a later open only if it has not been reported yet. Also, a remote file
  /// system may refuse an open with this process's credentials (`root_squash`).
  func anyOpenFile(
    of object: FileSystem.Object, _ context: Context
  ) throws(Nfsstat4) -> FileSystem.OpenFile {
    let file = object.handle
    let clientid = context.clientid
    if let open = withState({ $0.opens.anyOpenFile(of: file, for: clientid, in: $0.index) }) {
      return open
    }
    do throws(Nfsstat4) {
      return try fileSystem.openUnchecked(object)
    } catch {
      guard error == .NFS4ERR_ACCESS else { throw error }
      return try fileSystem.open(object, access: .read, ownerOverride: true, for: context.caller)
    }
  }

  /// The write verifier (RFC 8881 §18.32). It changes when the server starts and when uncommitted
  /// data may have been lost.
  var writeVerifier: Verifier4 {
    Verifier4(instance) << 32 | Verifier4(capabilities.writing.dataLossCount)
  }

  /// Releases the kernel locks of lock states that have ended, on a worker thread if many files are
  /// affected or ranges are still locked. That is the case when a client is dropped, which must not
  /// wait for a stalled export.
  private func unlock(_ released: [ReleasedLocks]) {
    guard !released.isEmpty else { return }
    let files = Dictionary(grouping: released, by: \.file)
    guard files.count > 64 || released.contains(where: { !$0.spans.isEmpty }) else {
      return unlock(files)
    }
    for (export, files) in Dictionary(grouping: files, by: { fileSystem.exportID(of: $0.key) }) {
      scheduler.runOnExportThread(export) { [self] in
        unlock(Dictionary(uniqueKeysWithValues: files))
      }
    }
  }

  private func unlock(_ released: [NfsFh4: [ReleasedLocks]]) {
    for (file, states) in released {
      var spans = states.flatMap(\.spans)
      if spans.count > 64, let first = spans.map(\.first).min(), let last = spans.map(\.last).max()
      {
        spans = [FileLocks.Span(first: first, last: last)]
      }
      try? rangeLocks.withFile(file) { locks in
        for state in states where locks.owners.holders[state.owner] != nil {
          locks.release([.all], of: state.owner, on: file, self)
        }
        locks.removeStates(states.count)
        if locks.stateCount > 0 { locks.release(spans, of: file, self) }
      }
    }
  }
}

/// A part of the metadata server that works on the state tables.
public protocol StateAccess: Sendable {
  associatedtype FileSystem: VirtualFileSystem
  /// The tables, which all parts share.
  var serverState: ServerState<FileSystem> { get }
}

extension StateAccess {
  public typealias State = MetadataState<FileSystem.OpenFile>
  typealias Context = CompoundContext<FileSystem>

  /// See `ServerState.withState`.
  /// - Throws: the error of `body`. Changes that it has made are kept.
  @inline(__always)
  public func withState<Value: Sendable>(
    _ body: (inout State) throws(Nfsstat4) -> Value
  ) throws(Nfsstat4) -> Value {
    try serverState.withState(body)
  }

  /// See `ServerState.withState`.
  @inline(__always)
  public func withState<Value: Sendable>(_ body: (inout State) -> Value) -> Value {
    serverState.withState(body)
  }

  @inline(__always)
  func issue(_ directives: [MetadataDirective]) { serverState.issue(directives) }

  @inline(__always)
  var now: @Sendable () -> Instant { serverState.now }
}

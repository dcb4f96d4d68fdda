import ClusterWire
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Placement
import Support
import VFS
import XDR

/// The NFS operations of the MDS. Each is implemented in its own file under `Operations`.
///
/// Thread-safe. An operation may block on the file system but not on the state, whose lock is held
/// only for table lookups.
public final class MetadataOperations<FileSystem: VirtualFileSystem>: StateAccess {
  public let fileSystem: FileSystem
  public let policy: MetadataPolicy
  /// Decides which clients may reclaim which state after a restart.
  public let recovery: Recovery
  /// Clients and sessions. A COMPOUND passes through it before `begin`.
  public let sessions: SessionService
  public let serverState: ServerState<FileSystem>
  /// Applies the rules of the grace period.
  public let admission: ReclaimAdmission<FileSystem>
  /// Chooses data servers for clients.
  public let selector: DataServerSelector<FileSystem>
  /// Refers mounts to peers.
  public let referrer: MountReferrer<FileSystem>
  /// Processes the results of callbacks.
  public let recalls: RecallTracker<FileSystem>
  /// Revokes state after a reload or on an operator's request.
  public let revoker: StateRevoker<FileSystem>
  /// Releases the state of clients that are gone.
  public let reaper: ClientReaper<FileSystem>
  /// Decides when a client whose lease has ended loses its state.
  public let courtesy: CourtesyClients<FileSystem>
  /// Detects when local processes release locks.
  public let lockWaiters: LockWaiterPoller<FileSystem>
  /// The leases of the peers that serve metadata, and the log of changed directories.
  public let directories: DirectoryLeases<FileSystem>
  /// The counters of served requests.
  public let counters = MetadataCounters()
  /// The buffer pool for large READs. Return each buffer once its reply is sent.
  public let buffers: ReplyBuffers
  let earlyReaders = TableLock(EarlyReaders())
  /// Decides which large files the MDS serves itself.
  public let loneReaders = TableLock(LoneReaders())
  public let kerberosReaders = KerberosReaders()
  /// The optional parts of the file system.
  let capabilities: FileSystemCapabilities<FileSystem.Object, FileSystem.OpenFile>
  /// Decides which files peers may cache.
  let servePolicy: any ServePolicy<FileSystem.Object>
  let cluster: any ClusterQueries
  /// Nil without failover.
  let intents: IntentJournal<FileSystem>?
  let barrier: ChangeBarrier<FileSystem>
  let permissions: PermissionChecker<FileSystem>
  let attributeProvider: AttributeProvider<FileSystem>
  let layoutMonitor: LayoutUsageMonitor<FileSystem>
  let rangeLocks: RangeLockTable
  let routing: RoutingCookie
  let listings = TableLock(ListingCache())
  let consistencyPoints = TableLock(ConsistencyPoints())

  /// Creates the server with its session layer. Set `serverState.events` before the first request.
  /// - Parameters:
  ///   - intents: where to record changes for the next leader. Checking those of the previous one
  ///     blocks on the file system.
  ///   - now: a monotonic clock.
  public init(
    fileSystem: FileSystem, servePolicy: any ServePolicy<FileSystem.Object>,
    policy: MetadataPolicy,
    identity: ServerIdentity,
    sessionLimits: SessionLimits = SessionLimits(), recovery: Recovery,
    intents: (any IntentStore)? = nil, cluster: any ClusterQueries,
    scheduler: any ExportScheduler, now: @escaping @Sendable () -> Instant
  ) {
    self.fileSystem = fileSystem
    self.policy = policy
    self.recovery = recovery
    self.servePolicy = servePolicy
    self.cluster = cluster
    serverState = ServerState(
      fileSystem: fileSystem, servePolicy: servePolicy, policy: policy,
      instance: identity.instance,
      scheduler: scheduler, now: now)
    directories = DirectoryLeases(serverState: serverState, leaseSeconds: identity.leaseSeconds)
    reaper = ClientReaper(
      serverState: serverState, recovery: recovery, directories: directories,
      lease: .seconds(Int64(identity.leaseSeconds)))
    let journal = intents.map { IntentJournal(store: $0, fileSystem: fileSystem) }
    self.intents = journal
    sessions = SessionService(
      identity: identity, limits: sessionLimits, now: now,
      hasState: { [serverState] client in
        serverState.withState { $0.index.clients.hasState(client) }
      },
      mayReclaim: { recovery.mayReclaim($0) },
      isNameTaken: { recovery.isNameTaken(from: $0) },
      awaitsPrivilegedClient: { recovery.awaitsPrivilegedClient(named: $0) },
      hasRun: { journal?.hasRun($0, fingerprint: $1, by: $2) == true },
      onUnprivileged: { [serverState] in serverState.events?.refusedUnprivileged($0) },
      onDropped: { [serverState, reaper] clients in
        serverState.events?.clientsDropped(clients)
        reaper.dropped(clients)
      })
    admission = ReclaimAdmission(
      serverState: serverState, sessions: sessions, recovery: recovery, directories: directories)
    barrier = ChangeBarrier(
      serverState: serverState, admission: admission, directories: directories)
    courtesy = CourtesyClients(
      serverState: serverState, sessions: sessions, recovery: recovery, deferred: admission.deferred
    )
    permissions = PermissionChecker(
      serverState: serverState, admission: admission, courtesy: courtesy)
    attributeProvider = AttributeProvider(
      serverState: serverState, policy: policy, cluster: cluster)
    selector = DataServerSelector(serverState: serverState, policy: policy, sessions: sessions)
    referrer = MountReferrer(
      serverState: serverState, sessions: sessions, selector: selector, directories: directories,
      recovery: recovery, cluster: cluster)
    layoutMonitor = LayoutUsageMonitor(
      serverState: serverState, policy: policy, selector: selector, counters: counters,
      kerberosReaders: kerberosReaders)
    revoker = StateRevoker(serverState: serverState, sessions: sessions)
    recalls = RecallTracker(serverState: serverState, sessions: sessions, recovery: recovery)
    lockWaiters = LockWaiterPoller(serverState: serverState, sessions: sessions)
    capabilities = serverState.capabilities
    rangeLocks = serverState.rangeLocks
    buffers = ReplyBuffers(readBytes: Int(policy.maxReadBytes))
    routing = RoutingCookie(instance: identity.instance, epoch: 1)
  }

  /// The time on the clock that the operations use.
  public var currentTime: Instant { now() }

  /// A COMPOUND that runs in a session, with its progress.
  public struct Work: Sendable {
    public internal(set) var run: CompoundRun
    var context: Context
    public var clientid: Clientid4 { context.clientid }
    /// The ID of the data server that this COMPOUND has registered, if any.
    public var registeredServer: UInt64? { context.registeredServer }
    /// Whether no operations remain.
    public var isDone: Bool { run.remainingOperations == 0 }
    /// When the COMPOUND arrived.
    public var began: Instant { context.began }
    /// The object of the current filehandle.
    public var object: FileSystem.Object? { context.current }
    /// Whether the client has been referred to its peer for that object.
    public var isReferred: Bool { context.isAbsent }
    /// Whether the client would not have sent the COMPOUND to a server without peers.
    public var isCausedByPeers: Bool {
      isReferred || context.hasLayoutOperation && stateOperation == nil
    }
    /// Whether the COMPOUND has tried to change something.
    public var isChange: Bool { context.isChange }
    /// The COMPOUND's last operation on an open, a delegation or a lock.
    public var stateOperation: NfsOpnum4? { context.stateOperation }
    /// Set if the COMPOUND of a relayed client has been granted a lock.
    public var lockPoint: RelayStatement1.LockPoint? { context.lockPoint }
    /// Whether the client is to go on reading the current file from the MDS. See `LoneReaders`.
    public var isDirect: Bool { context.isDirect }
    /// Whether `advance` is waiting for a new file to settle, or for another change of the same
    /// name. No event signals the end of that wait, so the caller must poll.
    public internal(set) var isSettling = false

    fileprivate mutating func updateMeter() {
      run.meter.exportID = context.current?.exportID ?? 0
      run.meter.readBytes = context.readBytes
      run.meter.writtenBytes = context.writtenBytes
    }
  }

  /// Prepares to run the operations that follow SEQUENCE.
  /// - Returns: nil if the COMPOUND is not in a session.
  public func begin(_ run: consuming CompoundRun) -> Work? {
    guard let ticket = run.ticket else { return nil }
    return Work(
      run: run,
      context: Context(
        clientid: ticket.clientid, caller: run.caller, ticket: ticket,
        attributes: FATTR4.all(in: run.minorversion), began: now()))
  }

  /// Ends a COMPOUND: see `SessionService.close`.
  public func close(_ work: inout Work) -> [ByteBuffer] {
    work.updateMeter()
    return sessions.close(&work.run)
  }

  /// Runs operations for as long as they find everything in memory. Safe on event loops. Each
  /// operation has the same effects and checks as on the blocking path.
  /// - Parameter readsLarge: whether a final READ of more than 64 KiB may run inline.
  /// - Returns: whether all operations are done. If not, call `advance` on a thread that may block.
  public func advanceInline(_ work: inout Work, readsLarge: Bool = false) -> Bool {
    work.context.mayBlock = false
    defer { work.context.mayBlock = true }
    while work.run.remainingOperations > 0 {
      work.context.allowsLargeRead = readsLarge && work.run.isLastOperation
      let mark = work.run.mark
      _ = step(&work)
      // The operation would block, so undo it and leave it to the blocking path.
      if work.run.status == .NFS4ERR_DELAY {
        work.run.rewind(to: mark)
        return false
      }
    }
    return true
  }

  /// Runs the remaining operations. It may block on the file system.
  /// - Parameters:
  ///   - mayWait: whether an operation that waits for a recall is suspended instead of failing with
  ///     NFS4ERR_DELAY. A client retries after 100 ms at the earliest, whereas most recalls take
  ///     one round trip.
  ///   - queue: stop before an operation that belongs on another `queue(for:)`. Nil: never stop.
  /// - Returns: the file that the COMPOUND waits for. Call this method again when
  ///   `MetadataEvents.filesCleared` names it, or after a timeout. Nil if the COMPOUND is done or
  ///   continues on another queue.
  public func advance(_ work: inout Work, mayWait: Bool, on queue: UInt64? = nil) -> NfsFh4? {
    work.isSettling = false
    while work.run.remainingOperations > 0 {
      if let queue, queue != self.queue(for: work) { return nil }
      let mark = work.run.mark
      work.context.mayWait = mayWait
      let awaited = step(&work)
      // The client will look the name up again, and must not get the same file.
      if work.run.status == .NFS4ERR_STALE { recordConsistencyPoint(work.context) }
      guard let awaited else { continue }
      if courtesy.yieldDelegations(on: awaited.file) {
        work.run.rewind(to: mark)
      } else if mayWait {
        work.run.rewind(to: mark)
        if case .settled = awaited { work.isSettling = true }
        return awaited.file
      }
    }
    return nil
  }

  /// Runs the next operation.
  /// - Returns: what it waits for, if it has parked.
  private func step(_ work: inout Work) -> Awaited? {
    work.run.step { opnum, run, encoder throws(OperationFailure) in
      try self.perform(opnum, &run, &work.context, &encoder)
    }
    return work.context.parking.end(with: work.run.status)
  }

  /// Whether a client's request may stop waiting for `awaited`, which `advance` returned.
  public func isClear(_ awaited: NfsFh4, for clientid: Clientid4) -> Bool {
    directories.isAcknowledged(awaited)
      ?? withState {
        $0.index.files.isClearForIdleOpen(awaited)
          || $0.delegations.isClear(awaited, for: clientid, in: $0.index)
      }
  }

  /// Fails the next operation with NFS4ERR_DELAY, which ends the COMPOUND.
  public func delay(_ work: inout Work) {
    work.run.step { _, _, _ throws(OperationFailure) in throw OperationFailure(.NFS4ERR_DELAY) }
  }

  /// Runs the remaining operations of a COMPOUND in a session without waiting for recalls.
  public func run(_ run: inout CompoundRun) {
    guard var work = begin(run) else { return }
    if !advanceInline(&work) { _ = advance(&work, mayWait: false) }
    work.updateMeter()
    run = work.run
  }

  /// Releases any state created by a request whose client was dropped while it ran. The client
  /// still gets the reply, so that state is honoured until the lease that the request renewed
  /// expires.
  public func dropIfGone(_ work: Work) { dropIfGone(work.context) }

  func dropIfGone(_ context: Context) {
    guard !context.ticket.isInherited, sessions.withTable({ !$0.knows(context.clientid) }) else {
      return
    }
    let end = context.began + .seconds(Int64(sessions.identity.leaseSeconds))
    let now = now()
    issue(
      withState {
        $0.drop(client: context.clientid, servesUntil: end, trustsUntil: end, now: now)
      })
  }

  /// Expires leases and runs other periodic checks. Call it about once a second.
  public func advanceTime() {
    courtesy.expire()
    completeReclaims()
    if withState({ $0.index.clients.isShortOfDescriptors }) {
      serverState.scheduler.runOnExportThread(0) { [self] in fileSystem.releaseCachedDescriptors() }
    }
    extendRecalls()
    recalls.revokeOverdue()
    directories.advanceTime()
    referrer.expire(now: currentTime)
    let now = now()
    issue(withState { $0.noticeOverload(now: now) })
    layoutMonitor.checkArrivals()
  }

  /// A client cannot return a delegation before the filer has taken its opens and locks.
  private func extendRecalls() {
    let files = withState { $0.delegations.recalledFiles }.filter {
      admission.deferred.hasClaims(on: $0) || fileSystem.isFilerUnavailable(for: $0)
    }
    let now = now()
    withState { $0.delegations.extendRecalls(of: files, now: now, in: $0.index) }
  }

  /// Releases cache entries that are no longer used. Call it about once a second.
  /// - Parameter longestRevalidateTime: the greatest `revalidate_seconds` of any export.
  public func expireCaches(longestRevalidateTime: Duration, now: Instant) {
    listings.withLock { $0.expire(now: now) }
    consistencyPoints.withLock { $0.expire(olderThan: longestRevalidateTime, now: now) }
    selector.expireRankings(now: now)
    kerberosReaders.expire(now: now)
  }

  /// The table sizes (docs/internals/code.md).
  public var tableSizes: [TableSize] {
    let local: [TableSize] = [
      TableSize("courtesy_clients", sessions.withTable { $0.courtesyCount }),
      TableSize("deferred_reclaims", admission.deferred.count),
      TableSize("intents", intents?.count ?? 0),
      TableSize("listings", listings.withLock { $0.count }),
      TableSize("rankings", selector.rankingCount),
      TableSize("referrals", referrer.count),
      TableSize("consistency_points", consistencyPoints.withLock { $0.count }),
      TableSize("early_readers", earlyReaders.withLock { $0.count }),
    ]
    let parts: [[TableSize]] = [
      withState { $0.tableSizes }, recovery.tableSizes, rangeLocks.tableSizes,
      attributeProvider.tableSizes, directories.withLog { $0.tableSizes },
      kerberosReaders.tableSizes, loneReaders.withLock { $0.tableSizes },
    ]
    return local + parts.joined()
  }

  // MARK: Checks that several operations share

  /// Requires a regular file, for operations that return one error for all other types (RFC 7862
  /// §15.1.3, §15.2.3, §15.4.3 and §15.13.3).
  func requireOrdinary(_ object: FileSystem.Object) throws(Nfsstat4) {
    guard object.type == .NF4REG else { throw .NFS4ERR_WRONG_TYPE }
  }

  /// Maps NFS4ERR_LOCKED to NFS4ERR_OPENMODE, for operations that must not return NFS4ERR_LOCKED
  /// (RFC 7862 §11.2).
  func unlocked<Value>(_ body: () throws(Nfsstat4) -> Value) throws(Nfsstat4) -> Value {
    do throws(Nfsstat4) {
      return try body()
    } catch {
      throw error == .NFS4ERR_LOCKED ? .NFS4ERR_OPENMODE : error
    }
  }

  /// Requires a regular file, with a specific error for each other type (RFC 8881 §18.22.3 and
  /// others).
  func requireRegular(_ object: FileSystem.Object) throws(Nfsstat4) {
    switch object.type {
    case .NF4REG: return
    case .NF4DIR: throw .NFS4ERR_ISDIR
    case .NF4LNK: throw .NFS4ERR_SYMLINK
    default: throw .NFS4ERR_WRONG_TYPE
    }
  }
}

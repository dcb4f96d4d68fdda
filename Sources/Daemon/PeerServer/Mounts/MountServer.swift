import ClusterWire
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import NIOPosix
import RPC
import Settings
import Support
import Synchronization
import Telemetry
import VFS
import XDR

/// Counters for the NFS calls from clients that mount this peer.
final class MountCounters: Sendable {
  /// The COMPOUNDs that mounts have sent.
  let calls = Atomic<Int>(0)
  /// The COMPOUNDs that the peer has sent to the MDS on their behalf.
  let forwarded = Atomic<Int>(0)
  /// The COMPOUNDs that were refused because they came from another node.
  let refused = Atomic<Int>(0)
  /// The directory objects that were loaded.
  let directories = Atomic<Int>(0)
  /// The bundles that were loaded.
  let bundles = Atomic<Int>(0)
  /// The locks that clients were not allowed to reclaim.
  let lostLocks = Atomic<Int>(0)
}

/// The read-only NFS server that a peer runs for mounts on its own node: the MDS's operations over
/// a ``ReplicaFileSystem``.
///
/// Linux uses one session for a mount and a data server at the same address, so ``DataServer``
/// shares `sessions` and passes on the COMPOUNDs whose filehandle has no routing cookie.
final class MountServer: Sendable {
  typealias Operations = MetadataOperations<ReplicaFileSystem>

  /// The lease time reported to clients. An idle client renews its lease, and so notices a restart
  /// of the peer, after two thirds of this time.
  static let leaseSeconds: UInt32 = 6

  let operations: Operations
  let lease: DirectoryLease
  let counters: MountCounters
  let locks: MountLocks
  private let gate: MountGate
  /// The clients that are known to have mounted this peer. Each has a record in `sessions`.
  private let mountClients = TableLock(Set<Clientid4>())
  private let startedAt = MonotonicClock.now()
  private let threads: NIOThreadPool
  private let grants: GrantStore
  private let problems: ProblemTracker

  var sessions: SessionService { operations.sessions }

  /// - Parameter threads: for calls that wait for the network or the disk.
  init(
    identity: ServerIdentity, fileSystem: ReplicaFileSystem, lease: DirectoryLease,
    counters: MountCounters, grants: GrantStore, threads: NIOThreadPool, problems: ProblemTracker,
    lockRecord: LockRecord
  ) {
    var policy = MetadataPolicy(leaseSeconds: Self.leaseSeconds) { _ in Locality() }
    policy.grantsLayouts = false
    policy.notifiesLockWaiters = false
    let reclaims = MountReclaims(record: lockRecord, counters: counters, problems: problems)
    let now: @Sendable () -> Instant = { MonotonicClock.now() }
    let ledger = ReclaimLedger(
      history: ReclaimHistory(), leaseSeconds: Self.leaseSeconds, now: now())
    operations = Operations(
      fileSystem: fileSystem, exportPolicy: fileSystem, policy: policy, identity: identity,
      recovery: Recovery(ledger: ledger, now: now, store: NoRecords(), rule: reclaims),
      cluster: NoCluster(),
      scheduler: PoolScheduler(threads: threads), now: now)
    locks = MountLocks(operations: operations, reclaims: reclaims, threads: threads)
    (self.lease, self.counters, self.grants) = (lease, counters, grants)
    (self.threads, self.problems) = (threads, problems)
    gate = MountGate(forwarder: fileSystem.forwarder)
    operations.serverState.events = self
  }

  /// Whether a COMPOUND comes from a mount, judged by the operation that follows SEQUENCE.
  func handles(_ run: CompoundRun) -> Bool {
    var decoder = run.decoder
    guard run.remainingOperations > 0, let number = try? decoder.uint32() else { return false }
    switch NfsOpnum4(rawValue: number) {
    case .OP_PUTFH:
      guard let handle = try? NfsFh4(from: &decoder) else { return false }
      return ObjectName.isFilehandle(handle.bytes) && !grants.isRoutedHere(handle)
    case .OP_PUTROOTFH, .OP_PUTPUBFH, .OP_TEST_STATEID, .OP_FREE_STATEID:
      return lease.exports?.isEmpty != true
    default: return false
    }
  }

  /// Runs a COMPOUND and replies. Call it on the event loop of the connection.
  func start(_ run: CompoundRun, xid: UInt32, on connection: RPCConnection) {
    if connection.localAddress?.hostAddress == connection.remoteHost {
      operations.fileSystem.forwarder.recordLocal(connection.remoteHost)
    }
    if let isOnNode = gate.admits(connection.remoteHost) {
      return start(run, isOnNode: isOnNode, xid: xid, on: connection)
    }
    gate.ask(about: connection.remoteHost) { isOnNode in
      connection.eventLoop.execute { self.start(run, isOnNode: isOnNode, xid: xid, on: connection) }
    }
  }

  /// - Parameter isOnNode: whether the caller is on this node; nil if that is not known.
  private func start(_ run: CompoundRun, isOnNode: Bool?, xid: UInt32, on connection: RPCConnection)
  {
    if isOnNode == true { return serve(run, xid: xid, on: connection) }
    var run = run
    if isOnNode == false {
      counters.refused.add(1, ordering: .relaxed)
      problems.logger.audit(.hostRefused, by: run.caller, object: "the mounts of this node")
    }
    let status: Nfsstat4 = isOnNode == nil ? .NFS4ERR_DELAY : .NFS4ERR_ACCESS
    run.step { _, _, _ throws(OperationFailure) in throw OperationFailure(status) }
    connection.reply(xid: xid, .success, results: sessions.close(&run))
  }

  private func serve(_ run: CompoundRun, xid: UInt32, on connection: RPCConnection) {
    var decoder = run.decoder
    if (try? decoder.uint32()) == NfsOpnum4.OP_PUTFH.rawValue, let client = run.ticket?.clientid {
      mountClients.withLock { _ = $0.insert(client) }
    }
    guard var work = operations.begin(run) else { return connection.reply(xid: xid, .systemErr) }
    counters.calls.add(1, ordering: .relaxed)
    if operations.advanceInline(&work, readsLarge: connection.isWithinTurn) {
      return finish(work, xid: xid, on: connection)
    }
    threads.submit { [work] state in
      var work = work
      if state == .active {
        _ = self.operations.advance(&work, mayWait: false)
      } else {
        self.operations.delay(&work)
      }
      connection.eventLoop.execute { [work] in self.finish(work, xid: xid, on: connection) }
    }
  }

  /// Whether there is a client that is not known to have a mount here.
  var hasLayoutClients: Bool {
    let mounting = mountClients.withLock { $0 }
    return sessions.withTable { table in table.clientCount > mounting.count(where: table.knows) }
  }

  /// Whether the peer has only just started, or any client has called recently.
  var mayBeInUse: Bool { isAwaitingClients || activeClientCount > 0 }

  /// Whether idle mounts of the previous process may not have noticed the restart yet.
  private var isAwaitingClients: Bool {
    MonotonicClock.now() - startedAt < .seconds(Self.leaseSeconds + 2)
  }

  private var activeClientCount: Int {
    let limit = MonotonicClock.now() - .seconds(3 * Self.leaseSeconds)
    return sessions.withTable { $0.confirmedClients }.count { $0.renewed > limit }
  }

  private func finish(_ work: Operations.Work, xid: UInt32, on connection: RPCConnection) {
    var work = work
    operations.dropIfGone(work)
    connection.reply(xid: xid, .success, results: operations.close(&work))
  }

  /// Loads a directory's object ahead of its first use. Not every directory has one.
  func warm(_ directory: NfsFh4) async {
    await lease.catchUp()
    let found = lease.cache.withLock { $0.directory(directory, now: MonotonicClock.now()) }
    guard case .missing(let name) = found else { return }
    let contents = operations.fileSystem.contents
    let loaded = try? await threads.runIfActive { try contents.directory(name) }
    lease.cache.withLock { $0.insert(loaded, named: name, now: MonotonicClock.now()) }
  }

  /// Removes the bundles that a directory's current object lists.
  /// - Returns: the number of bytes that were on disk.
  func evictBundles(of directory: NfsFh4) async -> Int {
    await warm(directory)
    let found = lease.cache.withLock { $0.directory(directory, now: MonotonicClock.now()) }
    guard case .found(let object) = found else { return 0 }
    return operations.fileSystem.contents.evictBundles(of: object)
  }

  /// Expires clients and cache entries. Call it about once a second.
  func expire(now: Instant) {
    locks.expire(now: now)
    operations.advanceTime()
    operations.expireCaches(now: now)
    operations.admission.forgetIdleClients()
    operations.fileSystem.contents.expire(now: now)
  }

  var tableSizes: [TableSize] {
    lease.cache.withLock { $0.tableSizes } + operations.fileSystem.contents.tableSizes
      + [
        TableSize("mount_open_files", lease.openFiles.count),
        TableSize("mount_locked_files", operations.fileSystem.locks.count),
        TableSize("mount_locking_clients", locks.reclaims.record.count),
        TableSize("mount_addresses", gate.count),
        TableSize("mount_clients", mountClients.withLock { $0.count }),
      ]
  }
}

extension MountServer: MetadataEvents {
  /// The peer grants nothing that it could recall.
  func send(_ directives: [MetadataDirective]) {}

  func clientsDropped(_ clients: [ClientRecord]) {
    mountClients.withLock { $0.subtract(clients.map(\.clientid)) }
    grants.drop(localClients: clients.map(\.clientid))
    locks.reclaims.record.remove(clients.map(\.owner.ownerid))
  }

  func mounted(export id: UInt32, named name: [UInt8]?, by caller: Caller) {
    let name = name.map { String(decoding: $0, as: UTF8.self) } ?? "/"
    problems.logger.audit(.mount, by: caller, object: "export \(name)")
  }

  func refusedOpen(of handle: NfsFh4, name: [UInt8]?, by caller: Caller) {
    problems.logger.audit(.openRefused, by: caller, handle: handle, name: name)
  }

  func refusedUnprivileged(_ caller: Caller) {
    problems.reportUnprivileged(caller, using: "another client's session")
  }
}

/// A peer has no grace period: see ``MountReclaims``.
private struct NoRecords: RecoveryStore {
  var history: ReclaimHistory { ReclaimHistory() }
  func commit(_ changes: [ReclaimChange]) -> Bool { true }
  func setLease(_ seconds: UInt32) {}
  func setSeenChanges(_ change: Changeid4) {}
}

/// No data server can register at a peer.
private struct NoCluster: ClusterQueries {
  var identity: ClusterIdentity { ClusterIdentity() }
  func member(on connection: ConnectionID) -> MemberIdentity? { nil }
  func isHeldByPeers(_ file: NfsFh4, change: Changeid4, size: UInt64) -> Bool { false }
}

private struct PoolScheduler: ExportScheduler {
  let threads: NIOThreadPool

  func runOnExportThread(_ export: UInt32, _ work: @escaping @Sendable () -> Void) {
    threads.submit { _ in work() }
  }

  func runInBackground(_ queue: UInt64, _ work: @escaping @Sendable () -> Void) {
    threads.submit { _ in work() }
  }
}

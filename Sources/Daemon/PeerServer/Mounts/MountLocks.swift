import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOPosix
import Support
import Synchronization
import Telemetry
import VFS

extension Problem.Kind {
  static let forwardedLockLost = Problem.Kind(
    "forwarded_lock_lost",
    summary: "a client on this node has lost its locks, so its programs get I/O errors",
    remedy: "restart the programs that held locks; a longer lease at the MDS allows longer outages")
}

/// Decides which locks a peer's clients may reclaim. Opens for reading conflict with nothing, so
/// they may always be reclaimed, and nothing has to wait for a grace period.
struct MountReclaims: ReclaimRule {
  let record: LockRecord
  let counters: MountCounters
  let problems: ProblemTracker

  func admit(_ request: GracePeriod.Request, by client: ReclaimKey) throws(Nfsstat4) {
    switch request {
    case .reclaim, .read, .share: return
    case .exclude: record.add(client.ownerid)
    case .reclaimExclusion, .reclaimDenial:
      if record.admitReclaim(client.ownerid) { return }
      counters.lostLocks.add(1, ordering: .relaxed)
      report(client.ownerid, "the MDS may have released the lock before it was reclaimed")
      throw .NFS4ERR_NO_GRACE
    }
  }

  func report(_ client: LockRecord.Client, _ reason: String) {
    let name = String(decoding: client.prefix(80).filter { (32..<127).contains($0) }, as: UTF8.self)
    problems.report(Problem(.forwardedLockLost, subject: name, detail: reason))
  }
}

/// Drops the clients whose locks are no longer valid. Such a client reclaims its opens, is refused
/// its locks, and reports that to the programs that held them.
struct MountLocks: Sendable {
  /// A client loses its locks if it sends nothing for this time or for the MDS's lease time,
  /// whichever is longer.
  private static let minimumLease = Duration.seconds(30)

  let operations: MountServer.Operations
  let reclaims: MountReclaims
  /// The threads on which clients are dropped, because that blocks on running lock operations.
  let threads: NIOThreadPool

  /// Holds the locks at the MDS until the task is cancelled.
  func run(client: MetadataClient) async {
    await LockSession.Context(
      locks: operations.fileSystem.locks, record: reclaims.record, client: client
    ) { file, status in
      drop("the MDS no longer has the lock (\(status))") { lock, _ in lock.file == file }
    }.run()
  }

  /// Drops the clients that are unresponsive or reclaimed too late. Call it about once a second.
  func expire(now: Instant) {
    let record = reclaims.record
    if record.hasInherited {
      let finished = operations.sessions.withTable { $0.confirmedClients }.filter(\.hasReclaimed)
      let late = record.settle(finished: Set(finished.map(\.owner.ownerid)))
      drop("the client reclaimed too late") { late.contains($1.owner.ownerid) }
    }
    let lease = max(Self.minimumLease, record.lease)
    drop("the client did not renew its lease") { now - $1.renewed > lease }
  }

  private func drop(_ reason: String, where isLost: (LockState, ClientRecord) -> Bool) {
    let sessions = operations.sessions
    let held = operations.withState { $0.locks.holding }
    for (clientid, locks) in Dictionary(grouping: held, by: \.clientid) {
      guard let client = sessions.withTable({ $0.client(clientid) }),
        locks.contains(where: { isLost($0, client) })
      else { continue }
      reclaims.record.remove([client.owner.ownerid])
      reclaims.report(client.owner.ownerid, reason)
      threads.submit { _ in sessions.cutOff(clientid) }
    }
  }
}

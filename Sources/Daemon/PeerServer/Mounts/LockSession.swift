import Logging
import NFSClient
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import RPC
import VFS
import Support

/// An NFS client that holds the ``ForwardedLocks`` at the MDS. It exists only while locks are held.
///
/// Each session has a unique client ID, so the MDS keeps the locks of a dead peer process until its
/// lease expires. The restarted peer reacquires them before then. The session makes one call at a
/// time, and each call is safe to retry.
struct LockSession {
  /// What all sessions of a process have in common.
  struct Context: Sendable {
    let locks: ForwardedLocks
    let record: LockRecord
    let client: MetadataClient
    /// Called with a file whose locks the MDS no longer has, and the reason.
    let onLoss: @Sendable (NfsFh4, String) -> Void

    /// Runs a session whenever there are locks, until the task is cancelled.
    func run() async {
      for await _ in locks.wakeUps where locks.count > 0 {
        var session = LockSession(self)
        await session.run()
      }
    }
  }

  /// A holder's state at the MDS.
  private struct Remote {
    let entry: ForwardedLocks.Entry
    let open: Stateid4
    /// The client ID under which the open and all locks were acquired; nil during a reclaim.
    var clientid: Clientid4?
    var lock: Stateid4?
    /// The bytes that may be locked, including those of a LOCK whose reply was lost.
    var locked = RangeSet<UInt64>()
  }

  /// How long the session stays open after the last unlock, for programs that lock repeatedly.
  private static let linger = Duration.seconds(3)
  /// How often the lease is renewed. A longer interval leaves a restarted peer less time to
  /// reacquire the locks.
  private static let renewalInterval = Duration.seconds(1)

  private let context: Context
  private let session: ClientSession
  private let link: Link
  private var remotes: [UInt64: Remote] = [:]
  private var clientid: Clientid4?
  private var locks: ForwardedLocks { context.locks }

  private init(_ context: Context) {
    self.context = context
    var owner = context.client.configuration.owner
    owner.ownerid += " locks \(String(UInt64.random(in: 0...(.max)), radix: 16))".utf8
    var parameters = MetadataClient.sessionParameters(owner: owner)
    parameters.sessionFlags = []
    session = ClientSession(
      parameters,
      configuration: ClientSession.Configuration(
        credential: context.client.configuration.credential, waitingLimit: 1,
        timeout: MetadataClient.requestTimeout), now: MonotonicClock.now)
    link = Link(session: session)
    session.setDelegate(link)
  }

  /// Runs until no locks are left. If the task is cancelled, the locks stay at the MDS.
  private mutating func run() async {
    let ticks = context.client.group.any().scheduleRepeatedTask(
      initialDelay: .milliseconds(250), delay: .milliseconds(250)
    ) { [wakeUp = locks.wakeUp] _ in wakeUp.yield() }
    defer {
      ticks.cancel()
      session.shutDown(.closed)
      locks.setUnreachable(false)
    }
    while !Task.isCancelled, locks.count > 0 || !remotes.isEmpty {
      do {
        return try await withTaskCancellationHandler {
          try await serveOneConnection()
        } onCancel: { [session] in
          session.shutDown(.closed)
        }
      } catch {
        locks.setUnreachable(true)
        context.client.logger.info(
          "cannot forward locks to the MDS, trying again", metadata: ["error": "\(error)"])
        try? await Task.sleep(for: .milliseconds(500))
      }
    }
  }

  private mutating func serveOneConnection() async throws {
    let connection = try await context.client.connectForLocks(service: link)
    defer {
      session.detach(connection)
      connection.close()
    }
    try await join(on: connection)
    for (id, remote) in remotes where remote.clientid != clientid { try await reclaim(id) }
    try await session.reclaimComplete()
    let lease = try await leaseTime()
    locks.setUnreachable(false)
    var (nextRenewal, lastUse) = (Instant.zero, MonotonicClock.now())
    locks.wakeUp.yield()
    for await _ in locks.wakeUps {
      let now = MonotonicClock.now()
      if now >= nextRenewal {
        nextRenewal = now + Self.renewalInterval
        try await session.call { _ in
        } read: { _ in
        }
        context.record.renewed(sentAt: now, lease: lease)
      }
      for id in locks.takeChanged(known: remotes.keys) { try await update(id) }
      if locks.count > 0 || !remotes.isEmpty { lastUse = now }
      if now - lastUse >= Self.linger {
        await session.destroy(timeout: .seconds(1))
        // This loop may have consumed the signal for a new holder.
        locks.wakeUp.yield()
        return
      }
    }
  }

  /// Attaches the connection to the existing session, or to a new one.
  private mutating func join(on connection: RPCConnection) async throws {
    if session.id != nil {
      do {
        try await session.bind(connection)
        return session.attach(connection)
      } catch ClientError.status(let status, operation: _) where status != .NFS4ERR_DELAY {
        session.end()
      }
    }
    let client = try await session.exchangeId(on: connection)
    _ = try await session.create(
      for: client.clientid, sequence: client.sequenceid, on: connection)
    clientid = client.clientid
    session.attach(connection)
  }

  private func leaseTime() async throws -> Duration {
    let mask = Bitmap4(attributes: [FATTR4.LEASE_TIME])
    let fattr = try await session.call { builder in
      builder.append(PUTROOTFH.self, Void4())
      builder.append(GETATTR.self, GETATTR4args(attrRequest: mask))
    } read: { results throws(CompoundError) in
      _ = try results.next(PUTROOTFH.self)
      return try results.next(GETATTR.self).objAttributes
    }
    return .seconds(try FileAttributes(decoding: fattr).leaseTime ?? 0)
  }

  // MARK: Holders

  /// Takes a holder's locks again after the MDS has restarted or has dropped this client.
  private mutating func reclaim(_ id: UInt64) async throws {
    guard let entry = locks[id], !entry.granted.isEmpty else { return remotes[id] = nil }
    do {
      try await open(id, entry, claim: .previous(.OPEN_DELEGATE_NONE))
      for bytes in entry.granted.ranges {
        guard try await lock(LockRange(bytes), of: id, isReclaim: true) == nil else {
          throw ClientError.status(.NFS4ERR_RECLAIM_CONFLICT, operation: "LOCK")
        }
      }
      remotes[id]?.clientid = clientid
    } catch ClientError.status(let status, operation: _) where status != .NFS4ERR_DELAY {
      try await lose(id, status)
    }
  }

  /// Releases what a holder no longer needs, and carries out its request.
  private mutating func update(_ id: UInt64) async throws {
    guard let entry = locks[id] else { return try await close(id) }
    var outcome: ForwardedLocks.Outcome
    do {
      try await unlock(id, keeping: entry.granted)
      guard let request = entry.request else { return }
      outcome = .success(try await perform(request, of: id, entry))
    } catch ClientError.status(let status, operation: _) {
      outcome = .failure(status)
      switch status {
      case .NFS4ERR_DELAY, .NFS4ERR_GRACE:
        outcome = .failure(.NFS4ERR_DELAY)
        locks.retry(id)
      case .NFS4ERR_BAD_STATEID, .NFS4ERR_EXPIRED, .NFS4ERR_ADMIN_REVOKED:
        outcome = .failure(.NFS4ERR_DELAY)
        try await lose(id, status)
      default: break
      }
    }
    if let request = entry.request { locks.complete(request, of: id, outcome) }
  }

  private mutating func perform(
    _ request: ForwardedLocks.Request, of id: UInt64, _ entry: ForwardedLocks.Entry
  ) async throws -> RangeConflict? {
    switch request.kind {
    case .unlock: return nil
    case .test(let isExclusive):
      let arguments = LOCKT4args(request.range, isExclusive: isExclusive, owner: id)
      return try await call(LOCKT.self, arguments, for: entry).conflict
    case .lock:
      if remotes[id] == nil {
        try await open(id, entry, claim: .fh)
        remotes[id]?.clientid = clientid
      }
      return try await lock(request.range, of: id, isReclaim: false)
    }
  }

  private mutating func lose(_ id: UInt64, _ status: Nfsstat4) async throws {
    if let entry = locks[id], locks.forget(id) { context.onLoss(entry.handle, "\(status)") }
    try await close(id)
  }

  // MARK: Operations

  private mutating func open(
    _ id: UInt64, _ entry: ForwardedLocks.Entry, claim: OpenClaim4
  ) async throws {
    let arguments = OPEN4args(
      seqid: 0, shareAccess: OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_NO_DELEG,
      shareDeny: OPEN4.SHARE_DENY_NONE, owner: StateOwner4(holder: id), openhow: .nocreate,
      claim: claim)
    guard var stateid = try await call(OPEN.self, arguments, for: entry).resok?.stateid else {
      throw ClientError.malformed("OPEN")
    }
    stateid.seqid = 0
    remotes[id] = Remote(entry: entry, open: stateid)
  }

  private mutating func lock(
    _ range: LockRange, of id: UInt64, isReclaim: Bool
  ) async throws -> RangeConflict? {
    guard let remote = remotes[id] else { throw ClientError.stateLost }
    // The MDS accepts `open_to_lock_owner4` even if it already knows the lock-owner.
    let owner = OpenToLockOwner4(
      openSeqid: 0, openStateid: remote.open, lockSeqid: 0, lockOwner: StateOwner4(holder: id))
    let arguments = LOCK4args(
      locktype: .READ_LT, reclaim: isReclaim, offset: range.offset, length: range.count,
      locker: .openOwner(owner))
    remotes[id]?.locked.insert(contentsOf: range.bytes)
    let (resok, conflict) = try await call(LOCK.self, arguments, for: remote.entry)
    if let resok { remotes[id]?.lock = resok.lockStateid }
    return conflict
  }

  private mutating func unlock(_ id: UInt64, keeping granted: RangeSet<UInt64>) async throws {
    guard let remote = remotes[id], var stateid = remote.lock else { return }
    stateid.seqid = 0
    for bytes in remote.locked.subtracting(granted).ranges {
      let range = LockRange(bytes)
      let arguments = LOCKU4args(
        locktype: .READ_LT, seqid: 0, lockStateid: stateid, offset: range.offset,
        length: range.count)
      _ = try await call(LOCKU.self, arguments, for: remote.entry)
      remotes[id]?.locked.remove(contentsOf: bytes)
    }
  }

  /// Closes a holder's file at the MDS, which releases its locks.
  private mutating func close(_ id: UInt64) async throws {
    guard let remote = remotes[id] else { return }
    do {
      let arguments = CLOSE4args(seqid: 0, openStateid: remote.open)
      _ = try await call(CLOSE.self, arguments, for: remote.entry)
    } catch ClientError.status(let status, operation: _) where status != .NFS4ERR_DELAY {
      // The MDS no longer has the open.
    }
    remotes[id] = nil
  }

  /// Runs an operation on a holder's file, under the identity of the user who opened it.
  private func call<Op: NfsOperation & SendableMetatype>(
    _ operation: Op.Type, _ arguments: Op.Arguments, for entry: ForwardedLocks.Entry
  ) async throws -> (resok: Op.Resok?, conflict: RangeConflict?) {
    try await session.call(as: entry.credential) { builder in
      builder.append(PROXY_AS.self, entry.proxy)
      builder.append(PUTFH.self, PUTFH4args(object: entry.handle))
      builder.append(Op.self, arguments)
    } read: { results throws(CompoundError) -> (Op.Resok?, RangeConflict?) in
      _ = try results.next(PROXY_AS.self)
      _ = try results.next(PUTFH.self)
      if let denied = results.denial { return (nil, RangeConflict(denied)) }
      return (try results.next(Op.self), nil)
    }
  }
}

/// Receives the events of a session that has no use for callbacks.
private final class Link: SessionDelegate, RPCService {
  private let session: ClientSession

  init(session: ClientSession) { self.session = session }

  func leaseRenewed(sentAt: Instant) {}
  func bindingLost(on connection: RPCConnection) {}
  func sessionRejected(_ sessionid: Sessionid4, status: Nfsstat4, on connection: RPCConnection) {
    session.end(sessionid)
  }

  func opened(_ connection: RPCConnection) {}
  func closed(_ connection: RPCConnection) {}
  func received(_ call: RPCCall, on connection: RPCConnection) {
    connection.reply(xid: call.xid, .progUnavail)
  }
}

import DequeModule
import Logging
import NFSServer
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization

/// A connection on which callbacks can be sent.
protocol CallbackPath: Sendable {
  /// Calls a procedure on the client. Thread-safe.
  func call(
    program: UInt32, version: UInt32, procedure: UInt32, credential: OpaqueAuth,
    arguments: ByteBuffer, payload: [ByteBuffer], timeout: TimeAmount
  ) -> EventLoopFuture<ByteBuffer>
}

extension RPCConnection: CallbackPath {}

/// Sends the callbacks that the state tables request to clients and data servers. Each is retried
/// until it gets a reply or a lease period has passed.
///
/// Each client has one queue, with as many callbacks in flight as its backchannel has slots.
///
/// Revocations that block no request are deferred briefly, so that they can be sent in batches.
final class CallbackSender: Sendable {
  private struct Job: Sendable {
    let directive: MetadataDirective
    let deadline: NIODeadline
    /// The slot of an attempt that got no reply. The retry must reuse it.
    var ticket: BackchannelTicket?
    var denials = RecallDenials()
    /// The revocations that `directive` combines, if there are several.
    var parts: [MetadataDirective] = []
  }

  private struct Queue {
    var waiting: Deque<Job> = []
    var isRetryScheduled = false
  }

  /// The maximum number of queued callbacks per client. Beyond it the oldest are abandoned, and
  /// their state is revoked by lease timeout instead.
  private static var waitingLimit: Int { 200_000 }
  private static var replyTimeout: TimeAmount { .seconds(10) }

  /// How long a revocation is deferred. A longer time saves callbacks, but lets a peer serve a
  /// closed file, and keeps the file's descriptor open, for longer.
  private static var deferral: TimeAmount { .milliseconds(100) }

  private let sessions: SessionService
  private let layoutType: Layouttype4
  private let loop: any EventLoop
  private let lease: TimeAmount
  private let logger: Logger
  private let now: @Sendable () -> NIODeadline
  private let retryDelay: TimeAmount
  private let connection: @Sendable (ConnectionID) -> (any CallbackPath)?
  private let settle: @Sendable (MetadataDirective, CallbackOutcome) -> Void
  private let queues = Mutex<[Clientid4: Queue]>([:])
  /// The deferred revocations of each data server.
  private let deferred = Mutex<[Clientid4: [ProxyRevocation]]>([:])

  /// - Parameters:
  ///   - now: the clock that the lease is measured on.
  ///   - retryDelay: the delay before retrying a callback that could not be sent or was deferred.
  ///   - connection: returns an open connection by its ID.
  ///   - settle: called with the outcome of each directive.
  init(
    sessions: SessionService, layoutType: Layouttype4, loop: any EventLoop, logger: Logger,
    now: @escaping @Sendable () -> NIODeadline = { .now() },
    retryDelay: TimeAmount = .milliseconds(100),
    connection: @escaping @Sendable (ConnectionID) -> (any CallbackPath)?,
    settle: @escaping @Sendable (MetadataDirective, CallbackOutcome) -> Void
  ) {
    self.sessions = sessions
    self.layoutType = layoutType
    self.loop = loop
    self.lease = .seconds(Int64(sessions.identity.leaseSeconds))
    self.logger = logger
    self.now = now
    self.retryDelay = retryDelay
    self.connection = connection
    self.settle = settle
  }

  /// Sends callbacks in order for each client, except that deferred revocations may be sent later.
  func issue(_ directives: [MetadataDirective]) {
    guard !directives.isEmpty else { return }
    let deadline = now() + lease
    var jobs: [Job] = []
    let startsTimer = deferred.withLock { deferred in
      let wasEmpty = deferred.isEmpty
      for directive in directives {
        guard case .revokeGrants(let revocation) = directive else {
          jobs.append(Job(directive: directive, deadline: deadline))
          continue
        }
        deferred[revocation.server, default: []].append(revocation)
        if !revocation.isDeferrable, let all = deferred.removeValue(forKey: revocation.server) {
          jobs += Self.jobs(combining: all, deadline: deadline)
        }
      }
      return wasEmpty && !deferred.isEmpty
    }
    if startsTimer { loop.scheduleTask(in: Self.deferral) { self.sendDeferred() } }
    enqueue(jobs)
  }

  /// Sends all deferred revocations now. Call it when a request starts to wait for a file, because
  /// it may be waiting for one of them.
  func sendDeferred() {
    let all = deferred.withLock { deferred in
      defer { deferred = [:] }
      return deferred
    }
    let deadline = now() + lease
    enqueue(all.values.flatMap { Self.jobs(combining: $0, deadline: deadline) })
  }

  /// Combines one data server's revocations into as few callbacks as possible. A callback that
  /// lists its grants can revoke those of several readers.
  private static func jobs(combining revocations: [ProxyRevocation], deadline: NIODeadline) -> [Job]
  {
    var jobs: [Job] = []
    for revocation in revocations {
      var job = Job(directive: .revokeGrants(revocation), deadline: deadline)
      if case .revokeGrants(let last)? = jobs.last?.directive, let listed = last.stateids,
        let added = revocation.stateids,
        listed.count + added.count <= ProxyRevocation.namedGrantLimit, let previous = jobs.popLast()
      {
        let parts =
          (previous.parts.isEmpty ? [previous.directive] : previous.parts) + [job.directive]
        let combined = ProxyRevocation(
          id: last.id, server: last.server, reader: last.reader, stateids: listed + added)
        job = Job(directive: .revokeGrants(combined), deadline: deadline, parts: parts)
      }
      jobs.append(job)
    }
    return jobs
  }

  private func complete(_ job: Job, _ outcome: CallbackOutcome) {
    for directive in job.parts.isEmpty ? [job.directive] : job.parts { settle(directive, outcome) }
  }

  private func enqueue(_ jobs: [Job]) {
    guard !jobs.isEmpty else { return }
    var clients: Set<Clientid4> = []
    let excess = queues.withLock { queues in
      var excess: [Job] = []
      for job in jobs {
        let client = job.directive.addressee
        clients.insert(client)
        queues[client, default: Queue()].waiting.append(job)
        if queues[client]?.waiting.count ?? 0 > Self.waitingLimit {
          if let oldest = queues[client]?.waiting.popFirst() { excess.append(oldest) }
        }
      }
      return excess
    }
    for job in excess { abandon(job) }
    for client in clients { pump(client) }
  }

  /// Discards the queued callbacks of dropped clients.
  func forget(_ clients: [Clientid4]) {
    deferred.withLock { deferred in
      for client in clients { deferred[client] = nil }
    }
    queues.withLock { queues in
      for client in clients { queues[client] = nil }
    }
  }

  /// Sends as many queued callbacks as there are free slots.
  private func pump(_ client: Clientid4) {
    while true {
      let job = queues.withLock { queues -> Job? in
        let job = queues[client]?.waiting.popFirst()
        if queues[client]?.waiting.isEmpty == true, queues[client]?.isRetryScheduled == false {
          queues[client] = nil
        }
        return job
      }
      guard let job else { return }
      guard now() < job.deadline else {
        abandon(job)
        continue
      }
      guard let ticket = ticket(for: job, client) else {
        putBack(job, client)
        return
      }
      send(job, with: ticket)
    }
  }

  private func ticket(for job: Job, _ client: Clientid4) -> BackchannelTicket? {
    sessions.withTable { table in
      guard let previous = job.ticket, table.hasSession(of: previous) else {
        return table.takeBackSlot(client)
      }
      return table.renewed(previous)
    }
  }

  private func abandon(_ job: Job) {
    if let ticket = job.ticket { sessions.withTable { $0.releaseBackSlot(ticket, .seen) } }
    complete(job, .abandoned)
  }

  private func putBack(_ job: Job, _ client: Clientid4) {
    let mustSchedule = queues.withLock { queues in
      queues[client, default: Queue()].waiting.prepend(job)
      if queues[client]?.isRetryScheduled == true { return false }
      queues[client]?.isRetryScheduled = true
      return true
    }
    guard mustSchedule else { return }
    loop.scheduleTask(in: retryDelay) {
      self.queues.withLock { $0[client]?.isRetryScheduled = false }
      self.pump(client)
    }
  }

  private func send(_ job: Job, with ticket: BackchannelTicket) {
    guard let connection = connection(ticket.connection) else {
      if job.ticket == nil { sessions.withTable { $0.releaseBackSlot(ticket, .unseen) } }
      putBack(job, ticket.clientid)
      return
    }
    var compound = CbCompoundBuilder(minorversion: ticket.minorversion)
    compound.append(
      CB_SEQUENCE.self,
      CB_SEQUENCE4args(
        sessionid: ticket.sessionid, sequenceid: ticket.sequenceid, slotid: ticket.slotid,
        highestSlotid: ticket.highestSlotid, cachethis: false, referringCallLists: []))
    job.directive.append(to: &compound, layoutType: layoutType)
    connection.call(
      program: ticket.program, version: NFS4.cbVersion, procedure: NFS4.CB_COMPOUND,
      credential: ticket.credential, arguments: compound.finish(), payload: [],
      timeout: min(Self.replyTimeout, max(.milliseconds(1), job.deadline - now()))
    ).whenComplete { result in
      self.finish(job, ticket: ticket, Self.reply(result))
    }
  }

  private enum Reply {
    /// The client ran the callback and returned this status.
    case status(Nfsstat4)
    /// CB_SEQUENCE failed.
    case refused(Nfsstat4)
    /// It is unknown whether the client executed the callback.
    case unknown
  }

  private static func reply(_ result: Result<ByteBuffer, any Error>) -> Reply {
    guard case .success(let bytes) = result, var results = try? CbCompoundResults(bytes) else {
      return .unknown
    }
    do throws(CbCompoundError) {
      _ = try results.next(CB_SEQUENCE.self)
      return .status(results.status)
    } catch {
      if case .status(let status, _) = error { return .refused(status) }
      return .unknown
    }
  }

  private func finish(_ job: Job, ticket: BackchannelTicket, _ reply: Reply) {
    var job = job
    switch reply {
    case .unknown:
      job.ticket = ticket
      return again(job, ticket.clientid)
    case .refused(let status):
      let fate: CallbackFate =
        switch status {
        // The client ran the callback but did not cache the reply.
        case .NFS4ERR_RETRY_UNCACHED_REP, .NFS4ERR_SEQ_FALSE_RETRY: .seen
        case .NFS4ERR_SEQ_MISORDERED: .misordered
        default: .unseen
        }
      sessions.withTable { $0.releaseBackSlot(ticket, fate) }
      job.ticket = nil
      return again(job, ticket.clientid)
    case .status(let status):
      sessions.withTable { $0.releaseBackSlot(ticket, .seen) }
      job.ticket = nil
      if status == .NFS4ERR_DELAY || job.denials.isTooEarly(status, to: job.directive, sessions) {
        return again(job, ticket.clientid)
      }
      complete(job, .replied(status))
      pump(ticket.clientid)
    }
  }

  /// Retries a callback after a delay, or abandons it if its deadline has passed.
  private func again(_ job: Job, _ client: Clientid4) {
    guard now() < job.deadline else {
      abandon(job)
      pump(client)
      return
    }
    putBack(job, client)
  }
}

extension MetadataDirective {
  /// The client that receives the callback.
  fileprivate var addressee: Clientid4 {
    switch self {
    case .recallLayout(let layout): layout.clientid
    case .recallDelegation(let delegation): delegation.clientid
    case .revokeGrants(let revocation): revocation.server
    case .notifyLock(let notice): notice.clientid
    case .forgetDevices(let notice): notice.clientid
    case .announceDirectories(let peer): peer
    }
  }

  fileprivate func append(to compound: inout CbCompoundBuilder, layoutType: Layouttype4) {
    switch self {
    case .recallLayout(let layout):
      compound.append(
        CB_LAYOUTRECALL.self,
        CB_LAYOUTRECALL4args(
          type: layoutType, iomode: .LAYOUTIOMODE4_ANY, changed: false,
          recall: .file(
            LayoutrecallFile4(
              fh: layout.file, offset: 0, length: NFS4.UINT64_MAX, stateid: layout.stateid))))
    case .recallDelegation(let delegation):
      compound.append(
        CB_RECALL.self,
        CB_RECALL4args(stateid: delegation.stateid, truncate: false, fh: delegation.file))
    case .revokeGrants(let revocation):
      compound.append(CB_PROXY_REVOKE.self, revocation.arguments)
    case .notifyLock(let notice):
      compound.append(
        CB_NOTIFY_LOCK.self,
        CB_NOTIFY_LOCK4args(
          fh: notice.file,
          lockOwner: StateOwner4(clientid: notice.clientid, owner: notice.owner)))
    case .announceDirectories:
      compound.append(
        CB_RECALL_ANY.self,
        CB_RECALL_ANY4args(objectsToKeep: 0, typeMask: Bitmap4(1 << UInt32(Rca4TypeMask.DIR_DLG))))
    case .forgetDevices(let notice):
      compound.append(
        CB_NOTIFY_DEVICEID.self,
        CB_NOTIFY_DEVICEID4args(
          changes: notice.deviceids.map {
            Notify4(NotifyDeviceidDelete4(layouttype: layoutType, deviceid: $0))
          }))
    }
  }
}

extension CallbackSender {
  var tableSizes: [TableSize] {
    [
      TableSize("callbacks", queues.withLock { $0.values.reduce(0) { $0 + $1.waiting.count } }),
      TableSize(
        "deferred_revocations", deferred.withLock { $0.values.reduce(0) { $0 + $1.count } }),
      TableSize("callback_queues", queues.withLock { $0.count }),
    ]
  }
}

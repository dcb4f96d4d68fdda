import ClusterControl
import ClusterWire
import Dispatch
import Exports
import NFSServer
import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import Origin
import RPC
import Support
import Synchronization
import VFS
import XDR

/// Decides on which thread each part of a COMPOUND runs, and sends the reply.
///
/// A COMPOUND starts on the event loop of its connection and stays there while its operations need
/// no disk. It continues on the threads of the export that the next operation uses. While it waits
/// for a recall it occupies no thread. COMPOUNDs without SEQUENCE run on the `clients` queue.
final class CompoundRunner: Sendable {
  /// How long a change waits for peers before it gets NFS4ERR_DELAY. A short lease is sure to end
  /// in this time, whereas a client's backoff could double the wait.
  private static let leaseTimeout = TimeAmount.seconds(Int64(PROXY_SYNC.shortLeaseSeconds) + 2)

  /// How long a retry waits for the request that it repeats, and how often it checks.
  private static let retryWait = (limit: TimeAmount.seconds(15), step: TimeAmount.milliseconds(20))

  let sharing: SharingMonitor
  /// That of the MDS's listener.
  let budget = ConnectionBudget()
  private let waiting = DelayedRequests<Job>()
  private let shares = TableLock(FilerShares<Job>())
  /// The number of clients' COMPOUNDs that have left their event loop and have no reply yet.
  private let jobCount = Atomic<Int>(0)
  private let isDraining = Atomic<Bool>(false)
  private let sessions: SessionService
  private let operations: MetadataOperations<ExportTree>
  private let directories: DirectoryExport?
  private let threads: ExportThreads
  private let connections: Connections
  private let clients: DispatchQueue
  private let callbacks: CallbackSender
  private let prober: DataServerProber
  private let diagnostics: ClientDiagnostics
  private let loop: any EventLoop
  private let clock: MonotonicClock

  /// - Parameter clients: the serial queue on which clients are created and removed.
  init(
    operations: MetadataOperations<ExportTree>, sharing: SharingMonitor, threads: ExportThreads,
    connections: Connections,
    clients: DispatchQueue, callbacks: CallbackSender, prober: DataServerProber,
    diagnostics: ClientDiagnostics, directories: DirectoryExport?,
    loop: any EventLoop, clock: MonotonicClock
  ) {
    sessions = operations.sessions
    self.sharing = sharing
    self.operations = operations
    self.directories = directories
    self.threads = threads
    self.connections = connections
    self.clients = clients
    self.callbacks = callbacks
    self.prober = prober
    self.diagnostics = diagnostics
    self.loop = loop
    self.clock = clock
  }

  /// The number of COMPOUNDs that wait for a recall.
  var waitingCount: Int { waiting.count }

  /// Delays clients' new requests that may block, which includes all changes, and waits up to
  /// a second for the running ones. A change that is cut off can leave a new object without some
  /// of its attributes.
  func drain() async {
    isDraining.store(true, ordering: .sequentiallyConsistent)
    resume(waiting.files)
    let deadline = clock.now + .seconds(1)
    while jobCount.load(ordering: .sequentiallyConsistent) > 0, clock.now < deadline {
      try? await Task.sleep(for: .milliseconds(2))
    }
    // The last replies are still queued on their event loops.
    let loops = Dictionary(grouping: connections.all.map(\.eventLoop)) { ObjectIdentifier($0) }
    for loop in loops.values.compactMap(\.first) { _ = try? await loop.submit { true }.get() }
  }

  /// Runs a COMPOUND and sends its reply. Call it on the event loop of the connection.
  func start(_ call: RPCCall, _ caller: Caller, on connection: RPCConnection) {
    guard SessionService.isOutsideSession(call.arguments) else {
      return open(call, caller, on: connection)
    }
    clients.async {
      self.checkVersion(of: call, from: caller.address)
      self.open(call, caller, on: connection)
      // The connection may have closed before it was bound to a session.
      if self.connections[connection.id] == nil {
        _ = self.sessions.connectionClosed(connection.id)
      }
    }
  }

  /// See `ClientDiagnostics.checkVersion`.
  func checkVersion(of call: RPCCall, from address: HostAddress) {
    diagnostics.checkVersion(of: call, from: address) {
      operations.fileSystem.hasExports(for: address)
    }
  }

  private func open(
    _ call: RPCCall, _ caller: Caller, on connection: RPCConnection, waited: TimeAmount = .zero
  ) {
    let (limit, step) = Self.retryWait
    // A peer retries quickly after NFS4ERR_DELAY, and would take a long wait for a dead connection.
    let mayWait = waited < limit && caller.member == nil
    var run = sessions.makeRun(for: caller, on: connection.id)
    guard run.begin(call.arguments) else { return connection.reply(to: call, .garbageArgs) }
    switch sessions.start(&run, now: operations.currentTime, mayWait: mayWait) {
    case .wait:
      connection.eventLoop.scheduleTask(in: step) {
        guard connection.channel.isActive else { return }
        self.open(call, caller, on: connection, waited: waited + step)
      }
    case .reply(var results):
      if call.proc == RelayStatement1.procedure { results.insert(statement(on: call).xdr, at: 0) }
      connection.reply(to: call, .success, results: results)
    case .run:
      guard var work = operations.begin(consume run) else {
        return connection.reply(to: call, .systemErr)
      }
      // Data read inline is sent while it is in the CPU cache, and the next READ reuses the buffer.
      // In a large batch of READs, worker threads handle the later ones in parallel.
      if operations.advanceInline(&work, readsLarge: connection.isWithinTurn) {
        return finish(&work, call, connection)
      }
      var job = Job(
        work: work, call: call, connection: connection,
        deadline: NIODeadline.now() + DelayedRequests<Job>.timeout)
      guard caller.member == nil else { return submit(job) }
      jobCount.add(1, ordering: .sequentiallyConsistent)
      guard isDraining.load(ordering: .sequentiallyConsistent) else { return submit(job) }
      operations.delay(&job.work)
      finish(&job)
    }
  }

  /// A running COMPOUND and the destination of its reply.
  private struct Job: Sendable {
    var work: MetadataOperations<ExportTree>.Work
    let call: RPCCall
    let connection: RPCConnection
    /// The time until which it may wait for recalls and leases.
    var deadline: NIODeadline
    /// Whether it has had to wait for peers' leases on directories, which extends the deadline.
    var isHeld = false
  }

  /// Continues a COMPOUND on the threads of the export that its next operation accesses.
  private func submit(_ job: Job) {
    let queue = operations.queue(for: job.work)
    let export = UInt32(truncatingIfNeeded: queue)
    guard let filer = threads.filer(of: export) else {
      return threads.submit(queue, for: job.work.clientid) { self.advance(job, on: queue, $0) }
    }
    let caller = job.work.run.caller
    // A peer's own session has half the slots of a client's.
    var limit = Int(sessions.limits.maxSlots) / (caller.member == nil ? 2 : 4)
    // The connection of a client that mounts the MDS is not read while it uses all its budget.
    let hasBudget = caller.member == nil && caller.relay == nil
    if hasBudget { limit = min(limit, max(1, budget.callsPerConnection * 3 / 4)) }
    let isLarge = !hasBudget && job.call.arguments.readableBytes >= 128 << 10
    let ticket = FilerShares<Job>.Ticket(
      .init(client: job.work.clientid, filer: filer), export: export, user: caller.principal,
      limit: limit)
    switch shares.withLock({ $0.enter(job, ticket, isLarge: isLarge, now: clock.now) }) {
    case .run(let ticket): submit(job, with: ticket)
    case .rejected: advance(job, on: queue, .silent)
    case .queued(let ticket, let time):
      loop.scheduleTask(in: TimeAmount(time)) { [self] in
        if let job = shares.withLock({ $0.cancel(ticket) }) { advance(job, on: queue, .silent) }
      }
    }
  }

  private func submit(_ job: Job, with ticket: FilerShares<Job>.Ticket) {
    let queue = operations.queue(for: job.work)
    threads.submit(queue, for: job.work.clientid) { [self] turn in
      advance(job, on: queue, turn)
      if let next = shares.withLock({ $0.finish(ticket, now: clock.now) }) {
        submit(next.call, with: next.ticket)
      }
    }
  }

  /// Runs a COMPOUND until it is done, must wait for a recall, or reaches another export.
  private func advance(_ job: Job, on queue: UInt64, _ turn: ExportThreads.Turn) {
    var job = job
    // A held change would outlast `drain`, and its reply could then be lost.
    let isAbandoned = job.isHeld && isDraining.load(ordering: .sequentiallyConsistent)
    guard case .now = turn, !isAbandoned else {
      // Reply with NFS4ERR_DELAY, even during shutdown. That frees the client's slot for other
      // exports and tells it that the COMPOUND is incomplete.
      operations.delay(&job.work)
      return finish(&job)
    }
    let mayWait = NIODeadline.now() < job.deadline
    let file = operations.advance(&job.work, mayWait: mayWait, on: queue)
    if job.work.isSettling {
      let pause = TimeAmount(max(.milliseconds(5), (operations.currentTime - job.work.began) / 8))
      job.deadline = .now() + pause + DelayedRequests<Job>.timeout
      loop.scheduleTask(in: pause) { [job] in self.submit(job) }
      return
    }
    var ticket: UInt64?
    if let file {
      adjustDeadline(of: &job, awaiting: file)
      callbacks.sendDeferred()
      ticket = waiting.enter(job, of: job.work.clientid, for: file)
      if ticket == nil { _ = operations.advance(&job.work, mayWait: false, on: queue) }
    }
    guard let file, let ticket else {
      return job.work.isDone ? finish(&job) : submit(job)
    }
    loop.scheduleTask(deadline: job.deadline) {
      if let job = self.waiting.leave(ticket) { self.submit(job) }
    }
    // The conflict may have cleared before the request was queued.
    if operations.isClear(file, for: job.work.clientid), let job = waiting.leave(ticket) {
      submit(job)
    }
  }

  /// Gives a COMPOUND more time to wait for peers' leases than for a recall.
  private func adjustDeadline(of job: inout Job, awaiting file: NfsFh4) {
    guard operations.directories.isAcknowledged(file) != nil else {
      job.deadline = min(job.deadline, .now() + DelayedRequests<Job>.timeout)
      return
    }
    // Leave half of the session's slots to the client's other calls.
    guard !job.isHeld, let slot = job.work.run.ticket?.slotid, slot < sessions.limits.maxSlots / 2
    else { return }
    job.isHeld = true
    job.deadline = .now() + Self.leaseTimeout
  }

  private func finish(_ job: inout Job) {
    finish(&job.work, job.call, job.connection)
    guard job.work.run.caller.member == nil else { return }
    jobCount.subtract(1, ordering: .sequentiallyConsistent)
  }

  private func finish(
    _ work: inout MetadataOperations<ExportTree>.Work, _ call: RPCCall, _ connection: RPCConnection
  ) {
    operations.dropIfGone(work)
    var results = operations.close(&work)
    sharing.record(work)
    if work.run.caller.relay != nil, !work.isChange, let object = work.object,
      object.type == .NF4DIR
    {
      directories?.watcher.checkRelayed(object.handle)
    }
    if call.proc == RelayStatement1.procedure { results.insert(statement(on: work).xdr, at: 0) }
    guard let server = work.registeredServer else {
      return reply(&results, to: call, on: connection)
    }
    diagnostics.peerRegistered(on: connection)
    prober.registered(server) { [results] in connection.reply(to: call, .success, results: results)
    }
  }

  /// Returns the statement on a relayed COMPOUND that has run in a session.
  private func statement(on work: MetadataOperations<ExportTree>.Work) -> RelayStatement1 {
    var statement = RelayStatement1()
    statement.hasRun = true
    statement.lock = work.lockPoint
    statement.isDirect = work.isDirect
    if let export = work.object?.exportID,
      operations.fileSystem.pseudoPath(ofExport: export, admitting: work.run.caller) != nil
    {
      statement.admitted = export
    }
    return statement
  }

  /// Returns the statement on any other relayed COMPOUND.
  private func statement(on call: RPCCall) -> RelayStatement1 {
    var statement = RelayStatement1()
    statement.hasRun = SessionService.isOutsideSession(call.arguments)
    var decoder = XDRDecoder(call.arguments)
    _ = try? CompoundArguments(from: &decoder)
    let id: Sessionid4? =
      switch try? NfsOpnum4(rawValue: decoder.uint32()) {
      case .OP_SEQUENCE: try? SEQUENCE4args(from: &decoder).sessionid
      case .OP_BIND_CONN_TO_SESSION: try? BIND_CONN_TO_SESSION4args(from: &decoder).sessid
      case .OP_DESTROY_SESSION: try? DESTROY_SESSION4args(from: &decoder).sessionid
      default: nil
      }
    if let id, sessions.withTable({ $0.clientid(of: id) == nil }) { statement.ended = id }
    return statement
  }

  /// - Parameter results: must be the only reference, so that a large READ's buffer can be reused.
  private func reply(_ results: inout [ByteBuffer], to call: RPCCall, on connection: RPCConnection)
  {
    let buffers = operations.buffers
    guard let index = results.firstIndex(where: { buffers.isOwn($0) }) else {
      return connection.reply(to: call, .success, results: results)
    }
    let loop = connection.eventLoop
    let sent = loop.makePromise(of: Void.self)
    connection.reply(to: call, .success, results: results, promise: sent)
    // With krb5i and krb5p, another thread still reads the buffer.
    let isWrapped = (call.protection?.principal.service ?? .RPC_GSS_SVC_NONE) != .RPC_GSS_SVC_NONE
    if !isWrapped, loop.inEventLoop, connection.unsentBytes == 0 {
      return buffers.takeBack(&results[index])
    }
    let held = TableLock(results.remove(at: index))
    sent.futureResult.whenComplete { _ in
      // Defer this, because the sender holds a reference until it returns.
      loop.execute { held.withLock { buffers.takeBack(&$0) } }
    }
  }

  /// Resumes the COMPOUNDs that wait for one of these files.
  func resume(_ files: [NfsFh4]) {
    for job in waiting.leave(files) { submit(job) }
  }
}

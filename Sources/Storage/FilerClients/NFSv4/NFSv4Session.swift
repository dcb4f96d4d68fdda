import Dispatch
import Exports
import NFSClient
import NFSv4
import NIOCore
import ONCRPC
import RPC
import Support
import Synchronization
import Telemetry

/// One client ID at a filer, with its session and its connection.
///
/// It connects, and renews the lease, only while there are calls or state. Calls wait while it is
/// not ready, which includes the time in which state is reclaimed.
final class NFSv4Session: SessionDelegate, RPCService {
  /// What a job must know about the session in which it is sent.
  struct View {
    /// Increases whenever the filer has forgotten the client ID, and with it all stateids.
    var epoch = 0
    var clientid: Clientid4 = 0
    var limits = ChannelAttrs4(
      requestBytes: 1_052_672, replyBytes: 1_052_672, cachedBytes: 4096, operations: 64, slots: 64)
  }

  private struct State {
    var view = View()
    var parameters: SessionParameters
    var connection: RPCConnection?
    weak var table: NFSv4StateTable?
    var isReady = false
    var isShutDown = false
    var isSessionLost = true
    var needsReclaim = true
    var isConnecting = false
    var isRenewing = false
    /// The sequence ID of the next CREATE_SESSION, if this process has sent one for the client ID.
    var sequence: UInt32?
    var callerCount = 0
    var backoff = Duration.zero
    var lease = Duration.seconds(30)
    var renewedAt = Instant.zero
    var renewalSentAt = Instant.zero
    var flags: Seq4Status = []
    var nextAudit = Instant.zero
    var nextBind = Instant.zero
    var graceSeenAt: Instant?
    var entry: NFSv4Fence.Entry?
  }

  /// The credential of the operations that manage the session. A filer may squash it.
  static let machine = AuthsysParms(machinename: Array("p2pnfs".utf8), uid: 0, gid: 0)
  /// SEQUENCE, PUTFH, SAVEFH, PUTFH and RENAME cannot be split.
  private static let minimumOperations: UInt32 = 5
  /// EXPIRED_ALL_STATE_REVOKED, EXPIRED_SOME_STATE_REVOKED and ADMIN_STATE_REVOKED.
  private static let revoked = Seq4Status(rawValue: 0x38)

  let options: FilerOptions
  let minorversion: UInt32
  let slots: ClientSession
  let bulk = NFSv4BulkLane()
  /// How often a connection has failed while the session was in use.
  let interruptions = Atomic(0)
  private let state: Mutex<State>
  /// It is entered while the session is neither ready nor shut down.
  private let gate = DispatchGroup()
  private let queue = DispatchQueue(label: "p2pnfs.filer.session")

  /// - Parameter clientid: the client ID that a previous run had with this owner, if any.
  init(_ options: FilerOptions, owner: ClientOwner4, minorversion: UInt32, clientid: Clientid4 = 0)
  {
    var parameters = SessionParameters(owner: owner, minorversion: minorversion)
    // Linux 6.1 and 7.2 may refuse the reclaims of a client whose name has fewer than 8 bytes.
    parameters.owner.ownerid = Array("p2pnfs: ".utf8) + owner.ownerid
    parameters.exchangeFlags = [.USE_NON_PNFS]
    parameters.sessionFlags = [.CONN_BACK_CHAN]
    parameters.foreChannel = View().limits
    parameters.recovery = .sameSlot
    // A filer may take away the slots above the highest one that the client claims.
    parameters.claimsAllSlots = true
    self.options = options
    self.minorversion = minorversion
    // The `ConnectionWatch` decides when a connection is dead.
    var configuration = ClientSession.Configuration(
      credential: Self.machine.credential, waitingLimit: 4096, timeout: .hours(24 * 365))
    configuration.setupTimeout = .seconds(10)
    slots = ClientSession(parameters, configuration: configuration) { MonotonicClock.now() }
    state = Mutex(State(view: View(clientid: clientid), parameters: parameters))
    gate.enter()
    slots.setDelegate(self)
  }

  deinit { state.withLock { if !$0.isReady, !$0.isShutDown { gate.leave() } } }

  var view: View { state.withLock { $0.view } }
  var verifier: Verifier4 { state.withLock { $0.parameters.owner.verifier } }
  var isShutDown: Bool { state.withLock { $0.isShutDown } }
  /// Describes the latest session that has been ready for use.
  var entry: NFSv4Fence.Entry? { state.withLock { $0.entry } }

  var hasRecentReply: Bool {
    options.meter.isMoving
      || slots.connection?.lastHeard.map { $0.at + TimeAmount(FilerMeter.stallTime) > .now() }
        == true
  }

  /// The bytes that have arrived on the current connections.
  var receivedBytes: Int {
    [state.withLock { $0.connection }, bulk.connection].reduce(0) {
      $0 + Int(clamping: $1?.lastHeard?.byteCount ?? 0)
    }
  }

  /// Whether the filer may still remember the client ID, even if it has no state.
  var wasRecentlyUsed: Bool {
    state.withLock { $0.sequence != nil && MonotonicClock.now() < $0.renewedAt + $0.lease * 2 }
  }

  /// Whether the lease is certainly valid, and the filer has reported nothing that endangers a
  /// delegation.
  var protectsDelegations: Bool {
    state.withLock {
      $0.isReady && !Self.endangersDelegations($0.flags)
        && MonotonicClock.now() < $0.renewedAt + $0.lease * 0.9
    }
  }

  /// Whether the filer has resumed the client ID of an earlier run, and has revoked nothing.
  /// - Throws: NFS4ERR_DELAY if it does not reply.
  func hasKeptEarlierState() throws(Nfsstat4) -> Bool {
    let reply = call(.query) { _ in NFSv4Job([], as: Self.machine) }
    guard reply.status == .NFS4_OK else { throw .NFS4ERR_DELAY }
    let flags = slots.statusFlags
    return reply.epoch == 0 && flags.isDisjoint(with: [Self.revoked, .RECALLABLE_STATE_REVOKED])
  }

  func recordGrace() { state.withLock { $0.graceSeenAt = MonotonicClock.now() } }

  /// Linux repeats a call that the MDS has delayed within 15 seconds.
  var isFilerInGrace: Bool {
    state.withLock { $0.graceSeenAt }.map { MonotonicClock.now() - $0 < .seconds(20) } ?? false
  }

  private static func endangersDelegations(_ flags: Seq4Status) -> Bool {
    !flags.isDisjoint(with: [revoked, .RECALLABLE_STATE_REVOKED, .CB_PATH_DOWN])
  }

  func setTable(_ table: NFSv4StateTable) { state.withLock { $0.table = table } }

  func report(_ defect: String) {
    options.problems.report(
      Problem(.filerMisbehaves, subject: "\(options.address)", detail: defect))
  }

  // MARK: Connecting

  /// Makes the first attempt to connect, and throws its error.
  func start(until deadline: DispatchTime) throws {
    try Self.wait(until: deadline) { try self.connect() }
  }

  /// Runs `body` before any further attempt to connect.
  func whileSuspended(_ body: () -> Void) { queue.sync(execute: body) }

  /// Counts a call that needs the connection from now on, or no longer.
  func addCallers(_ count: Int) { state.withLock { $0.callerCount += count } }

  /// Waits until calls may be sent.
  /// - Returns: nil if that has not happened in time.
  func ready(until deadline: DispatchTime) -> View? {
    if let view = state.withLock({ $0.isReady ? $0.view : nil }) { return view }
    reconnect()
    _ = gate.wait(timeout: deadline)
    return state.withLock { $0.isReady ? $0.view : nil }
  }

  /// Starts to connect in the background, if there is a reason.
  private func reconnect() {
    let holdsState = state.withLock { $0.table }?.holdsState ?? false
    let delay = state.withLock { state -> Duration? in
      guard !state.isReady, !state.isShutDown, !state.isConnecting, state.connection == nil,
        holdsState || state.callerCount > 0
      else { return nil }
      state.isConnecting = true
      defer { state.backoff = min(state.backoff * 2 + .milliseconds(5), .seconds(1)) }
      return state.backoff
    }
    guard let delay else { return }
    queue.asyncAfter(deadline: .now() + delay.inSeconds) { [self] in
      do {
        try connect()
      } catch ClientError.status(let status, let operation) where status != .NFS4ERR_DELAY {
        report("\(operation): \(status)")
      } catch ClientError.malformed(let defect), ClientError.unusable(let defect) {
        report(defect)
      } catch {
        // The calls that wait make the outage visible.
        options.logger.debug("cannot reach the filer; will retry", metadata: ["error": "\(error)"])
      }
      state.withLock { $0.isConnecting = false }
      reconnect()
    }
  }

  func open(to host: String, port: Int? = nil) throws -> RPCConnection {
    let connection = try Self.wait { [options] in
      try await RPCConnector.connectFromReservedPort(
        host: host, port: port ?? options.address.port ?? 2049, group: options.group,
        service: self, limits: RPCConnectionLimits(), timeout: .seconds(4),
        security: FilerTLS(options), use: .callServer, logger: options.logger)
    }
    ConnectionWatch.start(
      on: connection, program: NFS4.program, version: NFS4.version,
      limit: options.environment.silenceLimit, meter: options.meter)
    return connection
  }

  /// Opens a further connection and binds it to the session.
  func openBeside() throws -> RPCConnection {
    guard let id = slots.id, let address = slots.connection?.remoteAddress?.ipAddress else {
      throw RPCCallError.closed
    }
    let connection = try open(to: address)
    let binding = BIND_CONN_TO_SESSION4args(sessid: id, dir: .CDFC4_FORE, useConnInRdmaMode: false)
    do { _ = try send(BIND_CONN_TO_SESSION.self, binding, on: connection).wait() } catch {
      connection.close()
      throw error
    }
    return connection
  }

  private func connect() throws {
    let route = options.route
    var opened: RPCConnection?
    defer {
      if opened?.lastHeard == nil {
        route.recordFailure(givingUpAfter: options.environment.silenceLimit)
      }
    }
    let connection = try open(to: route.chosen ?? options.address.host)
    opened = connection
    do {
      try state.withLock { state in
        guard !state.isShutDown, connection.channel.isActive else { throw RPCCallError.closed }
        state.connection = connection
      }
      let address = connection.remoteAddress?.ipAddress ?? ""
      guard route.chosen ?? address == address else { throw RPCCallError.closed }
      if try !rebind(connection) { try createSession(on: connection) }
      guard route.confirm(address) else { throw RPCCallError.closed }
      slots.attach(connection)
      guard connection.channel.isActive else { throw RPCCallError.closed }
      if state.withLock({ $0.needsReclaim }) { try reclaim() }
      try state.withLock { state in
        guard state.connection === connection, !state.isSessionLost else {
          throw RPCCallError.closed
        }
        state.isReady = true
        gate.leave()
      }
    } catch {
      connection.close()
      closed(connection)
      throw error
    }
  }

  /// - Returns: whether the filer still has the session.
  private func rebind(_ connection: RPCConnection) throws -> Bool {
    guard let id = slots.id, !state.withLock({ $0.isSessionLost }) else { return false }
    do {
      _ = try send(BIND_CONN_TO_SESSION.self, Self.binding(to: id), on: connection).wait()
    } catch ClientError.status(let status, _) {
      // After another error, SEQUENCE binds the connection or shows what is wrong.
      return !status.isEndedSession
    }
    return true
  }

  private static func binding(to id: Sessionid4) -> BIND_CONN_TO_SESSION4args {
    BIND_CONN_TO_SESSION4args(sessid: id, dir: .CDFC4_FORE_OR_BOTH, useConnInRdmaMode: false)
  }

  private func createSession(on connection: RPCConnection) throws {
    let old = slots.id ?? entry?.id
    state.withLock { $0.isSessionLost = true }
    slots.end()
    try options.fence?.confirmLeadership()
    let arguments = state.withLock { $0.parameters.exchangeId }
    let client = try send(EXCHANGE_ID.self, arguments, on: connection).wait()
    let (sequence, isKnown) = state.withLock { state in
      let isKnown = client.flags.contains(.CONFIRMED_R) && client.clientid == state.view.clientid
      if !isKnown {
        state.view.epoch += 1
        state.view.clientid = client.clientid
        state.needsReclaim = true
        state.sequence = nil
      }
      return (state.sequence ?? client.sequenceid, isKnown)
    }
    if isKnown, let old, (try? destroy(old, on: connection)) != nil { options.fence?.remove(old) }
    options.meter.requests.add(1, ordering: .relaxed)
    let created: CREATE_SESSION4resok
    do {
      created = try Self.wait {
        try await self.slots.create(for: client.clientid, sequence: sequence, on: connection)
      }
    } catch ClientError.status(.NFS4ERR_SEQ_MISORDERED, let operation) {
      // The filer's sequence ID is tried next. If that fails too, only a new client ID can help.
      state.withLock { if $0.sequence.take() == nil { $0.parameters.owner.verifier &+= 1 } }
      throw ClientError.status(.NFS4ERR_DELAY, operation: operation)
    }
    state.withLock { $0.sequence = sequence &+ 1 }
    let granted = created.foreChanAttrs
    let bytes = min(granted.maxrequestsize, granted.maxresponsesize)
    guard granted.maxoperations >= Self.minimumOperations, bytes >= 2048 else {
      throw ClientError.unusable(
        "its sessions allow only \(granted.maxoperations) operations and \(bytes) bytes")
    }
    let new = NFSv4Fence.Entry(
      export: options.documentSuffix, host: options.address.host,
      address: connection.remoteAddress?.ipAddress ?? options.address.host,
      port: connection.remoteAddress?.port ?? 2049,
      owner: String(decoding: arguments.clientowner.ownerid, as: UTF8.self),
      clientid: client.clientid, minorversion: minorversion, high: created.sessionid.high,
      low: created.sessionid.low)
    try options.fence?.add(new)
    let asked = View().limits
    state.withLock {
      $0.entry = new
      $0.view.limits = granted
      $0.view.limits.maxoperations = min(granted.maxoperations, asked.maxoperations)
      $0.view.limits.maxrequestsize = min(granted.maxrequestsize, asked.maxrequestsize)
      $0.view.limits.maxresponsesize = min(granted.maxresponsesize, asked.maxresponsesize)
      $0.isSessionLost = false
    }
  }

  private func reclaim() throws {
    let table = state.withLock { $0.table }
    try table?.reclaim()
    let lease = NFSv4Operation.get(Bitmap4(attributes: [FATTR4.LEASE_TIME]))
    let job = NFSv4Job(
      [.init(RECLAIM_COMPLETE.self, .init(oneFs: false))],
      then: [.init(PUTROOTFH.self, Void4()), lease], as: Self.machine)
    let reply = call(.recovery) { _ in job }
    guard !reply.values.isEmpty || reply.status == .NFS4ERR_COMPLETE_ALREADY else {
      throw ClientError.status(reply.status, operation: "RECLAIM_COMPLETE")
    }
    if let found = try? FileAttributes(decoding: reply.result(GETATTR.self, at: 2).objAttributes) {
      setLease(seconds: found.leaseTime)
    }
    state.withLock { $0.needsReclaim = false }
    table?.audit(onlyStale: true)
  }

  func setLease(seconds: UInt32?) {
    if let seconds { state.withLock { $0.lease = .seconds(min(max(seconds, 1), 600)) } }
  }

  /// Sends an operation without SEQUENCE.
  func send<Op: NfsOperation & SendableMetatype>(
    _: Op.Type, _ arguments: Op.Arguments, on connection: RPCConnection,
    minorversion: UInt32? = nil, timeout: TimeAmount = .seconds(10)
  ) -> EventLoopFuture<Op.Resok> {
    let minorversion = minorversion ?? self.minorversion
    options.meter.requests.add(1, ordering: .relaxed)
    return connection.call(
      program: NFS4.program, version: NFS4.version, procedure: NFS4.PROC_COMPOUND,
      credential: Self.machine.credential,
      arguments: CompoundBuilder.encode(Op.self, arguments, minorversion: minorversion),
      timeout: timeout
    ).flatMapThrowing { bytes in
      guard let results = try? CompoundResults(bytes) else {
        throw ClientError.malformed("\(Op.opnum)")
      }
      return try Result.success(results).decode { results throws(CompoundError) in
        try results.next(Op.self)
      }.get()
    }
  }

  /// Runs a task on threads of its own, because callers may block those of the cooperative pool.
  private static func wait<Value: Sendable>(
    until deadline: DispatchTime = .distantFuture,
    for body: @escaping @Sendable () async throws -> Value
  ) throws -> Value {
    let outcome = Outcome<Value>()
    Task.detached(executorPreference: outcome) {
      let result: Result<Value, any Error>
      do { result = .success(try await body()) } catch { result = .failure(error) }
      outcome.result.withLock { $0 = result }
      outcome.end.signal()
    }
    _ = outcome.end.wait(timeout: deadline)
    return try outcome.result.withLock { $0 }.get()
  }

  private final class Outcome<Value: Sendable>: TaskExecutor {
    let result = Mutex(Result<Value, any Error>.failure(RPCCallError.timedOut))
    let end = DispatchSemaphore(value: 0)
    private let queue = DispatchQueue(label: "p2pnfs.filer.task")

    func enqueue(_ job: consuming ExecutorJob) {
      let job = UnownedJob(job)
      queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
  }

  // MARK: Events

  func opened(_: RPCConnection) {}

  func received(_ call: RPCCall, on connection: RPCConnection) {
    slots.execute(call, on: connection, handler: state.withLock { $0.table }?.delegations)?()
  }

  func closed(_ connection: RPCConnection) {
    slots.detach(connection)
    let (table, endsSession) = state.withLock { state -> (NFSv4StateTable?, Bool) in
      guard state.connection === connection else { return (nil, false) }
      if !state.isSessionLost { interruptions.add(1, ordering: .relaxed) }
      // The calls of a reclaim must fail, because their thread is the one that reconnects.
      let endsSession = state.needsReclaim && !state.isReady
      state.isSessionLost = state.isSessionLost || endsSession
      suspend(&state)
      return (state.table, endsSession)
    }
    if endsSession { slots.end() }
    if table != nil { bulk.close() }
    // A recall may have been lost with the connection.
    table?.delegations.returnAll()
    state.withLock { state in
      guard state.connection === connection else { return }
      state.connection = nil
      suspend(&state)
    }
    reconnect()
  }

  private func suspend(_ state: inout State) {
    if state.isReady { gate.enter() }
    state.isReady = false
  }

  /// Replaces the session after the calls in flight have got their replies, so that none of them
  /// is left in doubt.
  func sessionRejected(_: Sessionid4, status _: Nfsstat4, on connection: RPCConnection) {
    state.withLock { state in
      guard state.connection === connection else { return }
      state.isSessionLost = true
      suspend(&state)
    }
    slots.detach(connection)
    connection.closeWhenIdle()
  }

  func bindingLost(on connection: RPCConnection) {
    let now = MonotonicClock.now()
    let isDue = state.withLock { state in
      guard state.nextBind <= now else { return false }
      state.nextBind = now + state.lease / 3
      return true
    }
    guard isDue, let id = slots.id else { return }
    _ = send(BIND_CONN_TO_SESSION.self, Self.binding(to: id), on: connection)
  }

  func leaseRenewed(sentAt: Instant) {
    options.meter.setStalled(false)
    let flags = slots.statusFlags
    if Self.endangersDelegations(flags) { state.withLock { $0.table }?.delegations.returnAll() }
    let (audited, hasRestarted) = state.withLock { state -> (NFSv4StateTable?, Bool) in
      state.renewedAt = max(state.renewedAt, sentAt)
      guard state.isReady else { return (nil, false) }
      let raised = flags.subtracting(state.flags)
      state.flags = flags
      state.backoff = .zero
      if raised.contains(.RESTART_RECLAIM_NEEDED) { state.view.clientid = 0 }
      // A flag stays set while the filer has revoked state that this client does not know.
      let isDue = !(state.nextAudit <= sentAt ? flags : raised).isDisjoint(with: Self.revoked)
      if isDue { state.nextAudit = sentAt + state.lease }
      return (isDue ? state.table : nil, raised.contains(.RESTART_RECLAIM_NEEDED))
    }
    audited?.audit(onlyStale: false)
    if hasRestarted { replace() }
  }

  /// Closes the connections. The session continues on new ones.
  func disconnect() { state.withLock { $0.connection }?.close() }

  /// Gives up the session, because the filer has said that the client ID is not valid.
  func replace() {
    guard let id = slots.id, let connection = slots.connection else { return }
    sessionRejected(id, status: .NFS4ERR_STALE_CLIENTID, on: connection)
  }

  /// Renews the lease from now on, until the table holds no state.
  func keepAlive() {
    let interval = state.withLock { state -> Duration? in
      guard !state.isRenewing, !state.isShutDown else { return nil }
      state.isRenewing = true
      // The lease may turn out to be shorter than is known now.
      return min(state.lease / 6, .seconds(1))
    }
    guard let interval else { return }
    reconnect()
    queue.asyncAfter(deadline: .now() + interval.inSeconds) { [weak self] in
      guard let self else { return }
      let (table, isDue) = state.withLock { state in
        state.isRenewing = false
        let now = MonotonicClock.now()
        let isDue =
          state.isReady && max(state.renewedAt, state.renewalSentAt) + state.lease / 3 <= now
        if isDue { state.renewalSentAt = now }
        return (state.table, isDue)
      }
      guard table?.holdsState == true else { return }
      if isDue {
        options.meter.requests.add(1, ordering: .relaxed)
        slots.renewLease()
      }
      keepAlive()
    }
  }

  /// Ends all calls. Unless `keepsState`, it asks the filer to forget the client ID and its state.
  /// If that fails, they expire with the lease.
  func shutDown(keepsState: Bool) {
    var (connection, parameters, clientid) = state.withLock { state in
      if !state.isReady, !state.isShutDown { gate.leave() }
      state.isReady = false
      state.isShutDown = true
      return (state.connection.take(), state.parameters, state.view.clientid)
    }
    let id = slots.id
    if let connection { slots.detach(connection) }
    slots.shutDown(.closed)
    bulk.close()
    guard let connection else { return }
    defer { connection.close() }
    guard !keepsState, let id else { return }
    func call<Op: NfsOperation & SendableMetatype>(_: Op.Type, _ arguments: Op.Arguments)
      -> Op.Resok?
    {
      try? send(Op.self, arguments, on: connection, timeout: .seconds(1)).wait()
    }
    // If the session is gone, another MDS may have taken over the name.
    guard call(DESTROY_SESSION.self, .init(sessionid: id)) != nil else { return }
    options.fence?.remove(id)
    // nfs-ganesha 4.3 accepts DESTROY_CLIENTID for a client with locks, and then keeps them.
    let holdsState = state.withLock { $0.table }?.holdsState ?? false
    if !holdsState, call(DESTROY_CLIENTID.self, .init(clientid: clientid)) != nil { return }
    // A new verifier releases any amount of state at once (RFC 8881 §8.4.1).
    parameters.owner.verifier &+= 1
    guard let client = call(EXCHANGE_ID.self, parameters.exchangeId),
      let session = call(
        CREATE_SESSION.self, parameters.createSession(client.clientid, sequence: client.sequenceid))
    else { return }
    _ = call(DESTROY_SESSION.self, .init(sessionid: session.sessionid))
    _ = call(DESTROY_CLIENTID.self, .init(clientid: client.clientid))
  }
}
